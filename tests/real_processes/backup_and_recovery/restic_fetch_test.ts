/**
 * Runs `denamo-backup fetch` on real restic repositories in the states that a disaster leaves behind. The nodes are
 * stand-ins that copy a recorded backup; `night/restic_test.ts` uses real ones.
 */

import { fileURLToPath } from "node:url";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { isInstalled, ROOT, Running, runs, Scratch } from "../helpers/harness.ts";

const SCRIPT = Deno.readTextFileSync(new URL("cli/conf/denamo-backup", ROOT))
  .replace("account=denamo", "account=root");
const BACKUP = fileURLToPath(new URL("tests/fixtures/0.1.0/backup", ROOT));
const TABLE = "0/lsm/0000000004.sst";
const FETCH = "denamo-backup fetch $NIGHT $PWD/fetched";
/** Succeeds if both nodes were fetched with all their files. */
const IS_COMPLETE = `diff -r "${BACKUP}" fetched/0 && diff -r "${BACKUP}" fetched/1`;

/** A machine named node1, with two nodes, whose files are all in a temporary directory. */
class FetchingMachine implements Disposable {
  readonly #scratch = new Scratch();
  /** Every backup gets the same date, also if the test runs at midnight. */
  readonly #night = new Date().toISOString().slice(0, 10);

  constructor() {
    const { path } = this.#scratch;
    for (const directory of ["bin", "etc/denamo-backup", "var/lib/denamo/data", "var/lib/denamo/data-1"]) {
      Deno.mkdirSync(`${path}/${directory}`, { recursive: true, mode: 0o700 });
    }
    const programs = {
      "denamo-backup": SCRIPT.replace(/\/(etc|var\/lib)\/denamo/g, `${path}$&`),
      "denamo": `#!/bin/sh\nexec cp -r "${BACKUP}" "$2"`,
      "date": `#!/bin/sh\necho ${this.#night},${this.#night}T03`,
      // Root can read every file, so for an unreadable one, restic is told to omit it, and the exit code is imitated.
      "restic": `#!/bin/sh
        PATH=\${PATH#*:}
        [ "$1" = backup ] && [ -n "$UNREADABLE" ] || exec restic "$@"
        restic "$@" --exclude "$PWD/$UNREADABLE" && exit 3`,
    };
    for (const [name, text] of Object.entries(programs)) {
      Deno.writeTextFileSync(`${path}/bin/${name}`, text, { mode: 0o700 });
    }
    this.configure(`${path}/remote/node1`);
  }

  configure(repository: string): void {
    const text = `RESTIC_REPOSITORY=${repository}\nRESTIC_PASSWORD=password\n`;
    Deno.writeTextFileSync(`${this.#scratch.path}/etc/denamo-backup/backup.env`, text);
  }

  /** Runs a script after removing the previous download, and returns its standard error. */
  async run(script: string, code = 0): Promise<string> {
    const { path } = this.#scratch;
    const variables = {
      PATH: `${path}/bin:${Deno.env.get("PATH")}`,
      RESTIC_CACHE_DIR: `${path}/cache`,
      NIGHT: this.#night,
      HERE: path,
    };
    const args = ["-ec", `rm -rf fetched\n${script}`];
    const shell = new Running({ program: "bash", args, variables, cwd: path });
    assertEquals(await shell.ended, code, [script, ...shell.out, ...shell.err].join("\n"));
    return shell.err.join("\n");
  }

  [Symbol.dispose](): void {
    this.#scratch[Symbol.dispose]();
  }
}

function test(name: string, play: (machine: FetchingMachine) => Promise<void>): void {
  Deno.test({
    name,
    ignore: !isInstalled("restic") || !runs("unshare", ["--mount", "true"]),
    async fn() {
      using machine = new FetchingMachine();
      await play(machine);
    },
  });
}

test("fetch finds the other machines if the repository's address ends with a slash, and names a missing one", async (machine) => {
  machine.configure("$HERE/remote/node1/");
  await machine.run("denamo-backup run; cp -r remote/node1 remote/node2");
  await machine.run(`${FETCH} node2; cmp fetched/node2-1-backup.json fetched/1/backup.json; ${IS_COMPLETE}`);
  assertMatch(await machine.run(`${FETCH} node3`, 2), /cannot read the repository of node3/);
});

test("fetch works behind the lock of a killed prune", async (machine) => {
  // A named pipe among the index files holds up the prune after it has taken its lock.
  await machine.run(`
    denamo-backup run
    pipe=remote/node1/index/$(printf %064d 0)
    mkfifo $pipe
    RESTIC_PASSWORD=password restic -r remote/node1 prune &
    exec 3> $pipe
    kill -KILL $!
    wait $! || rm $pipe
    cp -r remote/node1 remote/node2`);
  assertMatch(await machine.run("! denamo-backup restic check"), /already locked exclusively/);
  await machine.run(`${FETCH} node2; ${IS_COMPLETE}`);
});

test("fetch prefers a complete snapshot to later incomplete ones, and exits 8 if it has no choice", async (machine) => {
  await machine.run(`UNREADABLE=${TABLE} denamo-backup run`, 3);
  const said = await machine.run(`${FETCH} || { code=$?; test -e fetched/0/backup.json; exit $code; }`, 8);
  assertMatch(said, /node1 has no complete backup/);
  await machine.run("denamo-backup run");
  await machine.run("UNREADABLE=1 denamo-backup run", 3);
  // This upload was not tagged as incomplete, as after a crash.
  await machine.run(`cp -r "${BACKUP}" 0; rm ${TABLE}; denamo-backup restic backup --tag $NIGHT 0`);
  const skipped = await machine.run(`${FETCH}; ${IS_COMPLETE}`);
  assertEquals(skipped.match(/snapshot \w+ of node1 is incomplete/g)?.length, 2);
});
