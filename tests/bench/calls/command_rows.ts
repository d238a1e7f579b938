/** The commands of the command line that touch data. `ping` shows how long the program takes to start. */

import { denoRun, outputOf, Running } from "../../real_processes/helpers/harness.ts";
import { type Row, type Rows, type RowScene, someKey, somePrefix, TAG, VALUE } from "./rows.ts";

export interface CommandLine {
  /** The checkout whose program runs. */
  readonly root: URL;
  /** The native port of a node. */
  readonly port: number;
  /** The working directory, which is empty at first. */
  readonly directory: string;
}

function argumentsOf({ root, port }: CommandLine, line: string): string[] {
  const isOffline = /^(storage|restore) /.test(line);
  return [...denoRun("cli/main.ts", root), ...line.split(" "), ...isOffline ? [] : ["-p", `${port}`]];
}

function denamo(cli: CommandLine, line: string): Promise<string> {
  return outputOf(cli.directory, Deno.execPath(), ...argumentsOf(cli, line));
}

function command(line: (scene: RowScene) => string): Row<CommandLine>["measure"] {
  return (cli, scene) => denamo(cli, line(scene));
}

/** Runs a command that creates the file or directory `name`, unless an earlier row has done so. */
async function ensure(cli: CommandLine, name: string, line: string): Promise<void> {
  const exists = Deno.readDirSync(cli.directory).some((entry) => entry.name === name);
  if (!exists) await denamo(cli, line);
}

function ensureBackup(cli: CommandLine, { keys }: RowScene): Promise<void> {
  return ensure(cli, `backup-${keys}`, `backup --alone ${cli.directory}/backup-${keys}`);
}

/** Makes the row of a command that needs the directory of a stopped node. It gets a restored backup. */
function offline(name: string): Row<CommandLine> {
  return {
    async begin(cli, scene) {
      await ensureBackup(cli, scene);
      await ensure(cli, `data-${scene.keys}`, `restore backup-${scene.keys} data-${scene.keys}`);
    },
    measure: command(({ keys }) => `storage ${name} data-${keys}`),
  };
}

export const COMMAND_ROWS: Rows<CommandLine> = {
  "ping": command(() => "ping"),
  "get": command((scene) => `get ${someKey(scene)}`),
  "explain": command((scene) => `explain ${someKey(scene)}`),
  "list, the whole tag": command(() => `list ${TAG}`),
  "list, 10 without a tag": command((scene) => `list ${somePrefix(scene)}`),
  "keys, all": command(() => "keys"),
  "watch, first state": async (cli, scene) => {
    await using watch = new Running({ args: argumentsOf(cli, `watch ${someKey(scene)}`) });
    await watch.said(/x/);
  },
  "set": command((scene) => `set ${someKey(scene)} ${VALUE}`),
  "put": command(() => `put new:${crypto.randomUUID()} ${VALUE}`),
  "del": command(({ n }) => `del absent:${n}`),
  "export": command(({ keys, n }) => `export --prefix user: keys-${keys}-${n}`),
  "import": {
    begin: (cli, { keys }) => ensure(cli, `keys-${keys}-0`, `export --prefix user: keys-${keys}-0`),
    measure: command(({ keys }) => `import keys-${keys}-0`),
  },
  "backup": (cli) => denamo(cli, `backup --alone ${cli.directory}/${crypto.randomUUID()}`),
  "restore": {
    begin: ensureBackup,
    measure: command(({ keys }) => `restore backup-${keys} ${crypto.randomUUID()}`),
  },
  "storage verify": offline("verify"),
  "storage stats": offline("stats"),
  "storage dump": offline("dump"),
  "storage compact": offline("compact"),
};
