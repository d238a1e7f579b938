import { command, CommandError, type Context, EXIT } from "../common/command.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { optional, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import {
  freePorts,
  invocation,
  type LocalNode,
  makeTemporary,
  memoryFlags,
  removeTemporary,
  settled,
  startNumbered,
  stopAll,
} from "../common/local_node.ts";
import type { Terminal } from "../common/terminal.ts";
import { letterOfMember } from "../common/member_letter.ts";
import { type Paint, paint } from "../common/paint.ts";
import { runnerEnded } from "../common/task_runners.ts";

const NODE_PORT = 3001;
/** The first port for Redis clients. Redis itself uses 6379. */
const REDIS_PORT = 6380;
const HTTP_PORT = 8080;
/** The highest value of `--port`. The Redis and HTTP ports are derived from it, and must still be valid ports. */
const HIGHEST_PORT = 60_000;
/** The system uses the ports from this number on for outgoing connections. */
const FIRST_OUTGOING_PORT = 32768;
/** Matches the lines that a node prints even at the level `warn`: its address, and audited actions such as joins. */
const ROUTINE = /│\S* (denamo: serving on |\S+ INFO )/;

export const cluster = command({
  name: "cluster",
  summary: "Start a local cluster for development; Ctrl-C stops it",
  details: "Each node runs in its own process. Without --data, Ctrl-C deletes their data.\n" +
    `The nodes also use the first free ports from ${REDIS_PORT} for Redis clients, and from ${HTTP_PORT} for HTTP.\n` +
    "--port shifts these ports too: with -p 4001 they start at 7380 and 9080.",
  examples: ["cluster", "cluster --nodes 5 --data ./denamo-data"],
  flags: {
    nodes: withDefault(kind.integer(1, 20), 3, "Number of nodes", "n"),
    port: withDefault(
      kind.integer(1, HIGHEST_PORT, "PORT"),
      NODE_PORT,
      "First port; ports that are in use are skipped",
      "p",
    ),
    data: optional(kind.directory, "Keep data here, one directory per node"),
    "log-level": withDefault(SETTINGS["log.level"].kind, "warn", "Minimum level of log messages"),
  },
  async run(flags, context) {
    const { terminal } = context;
    terminal.neverWait();
    const directory = flags.data ?? makeTemporary("denamo-");
    let isTemporary = flags.data === undefined;
    const colours = paint(terminal.coloured);
    const signalled = new Promise<void>((resolve) => terminal.onStop(resolve));
    const stopped = Promise.race([signalled, runnerEnded()]).then(() => "stopped" as const);
    const isVerbose = flags["log-level"] === "info" || flags["log-level"] === "debug";
    // Hold back the nodes' warnings until the welcome text is printed, or the startup has failed.
    const welcomed = Promise.withResolvers<void>();
    const print = (line: string) => {
      if (isVerbose) terminal.out(line);
      else if (!ROUTINE.test(line)) void welcomed.promise.then(() => terminal.out(line));
    };
    const level = ["--log-level", flags["log-level"]];
    const memory = await memoryFlags(flags.nodes, terminal.variables());
    const { machineMemoryBytes } = await import("../../storage/env/real/process.ts");
    const shortage = await memoryNote(flags.nodes, terminal, machineMemoryBytes());
    if (shortage !== null) terminal.err(`denamo cluster: ${shortage}\n`);
    const inUse: number[] = [];
    const reserved: number[] = [];
    const free = (first: number, taken: readonly number[] = []) =>
      freePorts(flags.nodes, first, taken, (port, isReserved) => (isReserved ? reserved : inUse).push(port));
    const ports = free(flags.port);
    const redisPorts = free(REDIS_PORT + flags.port - NODE_PORT, ports);
    const httpPorts = free(HTTP_PORT + flags.port - NODE_PORT, [...ports, ...redisPorts]);
    const nodes = ports.map((port, index) => {
      const others = ["--resp-port", String(redisPorts[index]), "--http-port", String(httpPorts[index])];
      const name = `127.0.0.1:${port}`; // the name shown on the dashboard and in `status`
      return startNumbered(index, ports, directory, colours, print, [...others, ...memory, ...level], name);
    });
    const bringUp = async () => {
      // If a node exits while it starts, continue without it. It may have been removed from the cluster, for example.
      await Promise.all(
        nodes.map((node) => node.ready().catch((error) => node.isRunning && Promise.reject(error))),
      );
      await settled(nodes, context);
      if (!nodes.some((node) => node.isRunning)) throw new Error("no node has started; see the log above");
      // Ignore a failure: the letters that label the nodes on the dashboard are only cosmetic.
      return await fetchLetters(nodes, context).catch(() => new Map<string, string>());
    };
    try {
      const letters = await Promise.race([stopped, bringUp()]);
      if (letters === "stopped") return EXIT.done;
      terminal.out(welcome(nodes, letters, redisPorts, httpPorts, directory, isTemporary, colours));
      for (const note of portNotes(inUse, reserved, httpPorts)) terminal.out(`${colours.yellow(note)}\n\n`);
      welcomed.resolve();
      // If a node ends, keep the other nodes running: the user may want to see how they react.
      let exitCode: number = EXIT.done;
      await Promise.all(nodes.map(async (node) => {
        const code = await Promise.race([stopped, node.ended]);
        if (code === "stopped") return;
        if (code !== EXIT.done) exitCode = EXIT.failed;
        const hasReason = code === EXIT.failed || code === EXIT.permanent;
        const why = hasReason ? `: ${node.lastMessage}` : "";
        terminal.err(`denamo cluster: ${node.name} exited with code ${code}${why}\n`);
      }));
      if (await Promise.race([stopped, "ended"]) === "stopped") return exitCode;
      isTemporary = false; // the user may have killed all nodes to see that their data survives
      const again = `${invocation()} cluster -n ${flags.nodes} -p ${ports[0]} --data ${shellWord(directory)}`;
      terminal.err(
        `denamo cluster: all its nodes have exited; their data is kept. To start them again: ${again}\n`,
      );
      return exitCode;
    } catch (error) {
      throw new CommandError(error);
    } finally {
      welcomed.resolve();
      await stopAll(nodes, context);
      if (isTemporary) await removeTemporary(directory, context);
    }
  },
});

/** Maps each member's address to its letter on the dashboard, which depends on the order in which the nodes joined. */
async function fetchLetters(nodes: readonly LocalNode[], context: Context): Promise<Map<string, string>> {
  await using client = await context.connect(nodes.find((node) => node.isRunning)!.address);
  const { members } = await client.admin("ring", {});
  return new Map(members.map((member) => [member.address, letterOfMember(member)]));
}

/** Returns a warning if the nodes together may use more than `machineBytes`, and otherwise null. */
export async function memoryNote(
  nodes: number,
  terminal: Terminal,
  machineBytes: number | null,
): Promise<string | null> {
  if (machineBytes === null) return null;
  const { commandSettings, filePath } = await import("../common/config.ts");
  const { defaultMemoryBytes } = await import("../../actors/node/memory.ts");
  // With a configuration file, each node chooses its default as if it had the machine for itself.
  const sharers = filePath(terminal) === "" ? nodes : 1;
  const memoryMiB = commandSettings(terminal).config.memory ??
    defaultMemoryBytes(machineBytes, sharers) / 2 ** 20;
  const machineMiB = Math.floor(machineBytes / 2 ** 20);
  if (nodes * memoryMiB <= machineMiB) return null;
  return `${nodes} × ${memoryMiB} MiB exceed the ${machineMiB} MiB of this machine or container, so a node may be ` +
    "killed under load; use fewer nodes, or a lower DENAMO_MEMORY";
}

/** Says why the cluster has other ports than the user expects, or why its ports are a bad choice. */
function* portNotes(inUse: readonly number[], reserved: readonly number[], httpPorts: readonly number[]) {
  if (inUse.length > 0) {
    yield `These ports were skipped because they are in use, perhaps by another cluster: ${inUse.join(", ")}`;
  }
  if (reserved.length > 0) {
    yield `Some ports were skipped because the operating system has reserved them, such as ${reserved[0]}.`;
  }
  if (Math.max(...httpPorts) >= FIRST_OUTGOING_PORT) {
    yield `The operating system assigns ports from ${FIRST_OUTGOING_PORT} up to outgoing connections, ` +
      "so a restarted node may find its port taken. A lower --port avoids this.";
  }
}

/** The text that lists the running nodes, and suggests commands to try. */
export function welcome(
  all: readonly Pick<LocalNode, "name" | "address" | "pid" | "directory" | "isRunning">[],
  letters: ReadonlyMap<string, string>,
  allRedisPorts: readonly number[],
  allHttpPorts: readonly number[],
  directory: string,
  temporary: boolean,
  paint: Paint,
): string {
  const denamo = invocation();
  const running = <T>(list: readonly T[]) => list.filter((_, index) => all[index]!.isRunning);
  const [nodes, redisPorts, httpPorts] = [running(all), running(allRedisPorts), running(allHttpPorts)];
  const { name, pid, directory: storagePath } = nodes.at(-1)!;
  const [port, last] = [nodes[0]!, nodes.at(-1)!].map(({ address }) => address.split(":").at(-1)!);
  // The output shows a command to restart the last node. That command needs these seed addresses: without seeds, a node
  // that has no data would start a new cluster.
  const seeds = nodes.slice(0, -1).map(({ address }) => address).join();
  const lines = [
    "",
    paint.green(`${nodes.length} ${nodes.length === 1 ? "node is" : "nodes are"} ready`),
    ...nodes.map((node) =>
      `  ${letters.get(node.address) ?? " "}  ${paint.nth(all.indexOf(node), node.name)}  pid ${node.pid}`
    ).sort(),
    `  dashboard at http://127.0.0.1:${httpPorts[0]}`,
    `  ports for Redis clients: ${redisPorts.join(", ")}`,
    `  data in ${directory}${temporary ? ", removed by Ctrl-C" : ""}`,
    "",
    "Try in another terminal:",
    `  ${denamo} set -p ${port} foo bar`,
    `  ${denamo} get -p ${last} foo`,
    `  redis-cli -p ${redisPorts[0]}`,
    `  curl http://127.0.0.1:${httpPorts[0]}/v1/keys/foo`,
    `  ${denamo} ring -p ${port}`,
    `  ${denamo} watch -p ${port} foo`,
    "",
    `To kill ${name}, and to start it again:`,
    `  ${Deno.build.os === "windows" ? "taskkill /f /pid" : "kill -9"} ${pid}`,
    `  ${denamo} server -p ${last} ${seeds && `--seeds ${seeds} `}` +
    `--storage-path ${shellWord(storagePath)} ` +
    `--resp-port ${redisPorts.at(-1)} --http-port ${httpPorts.at(-1)}`,
    "",
    "Ctrl-C stops them all.",
    "",
  ];
  return lines.join("\n") + "\n";
}
