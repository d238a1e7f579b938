import { JAEGER } from "../../net/http/trace_export.ts";
import type { NodeOptions } from "../../net/server/node.ts";
import { hostProblem, respProblem, secretProblem } from "../../actors/node/settings.ts";
import { pathProblem } from "../../storage/util/leftovers.ts";
import { printable } from "../../storage/util/printable.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { command, CommandError, type Context, EXIT, type RunningNode } from "../common/command.ts";
import * as settings from "../common/config.ts";
import { booleanFlag, optional } from "../common/flags.ts";
import { followKeys, secretsFrom } from "../common/keys.ts";
import * as kind from "../common/kinds.ts";
import { typed } from "../common/local_node.ts";
import { NODE_NUMBER, numberedConfig } from "../common/node_number.ts";

export const server = command({
  name: "server",
  summary: "Run a node; without a configuration it forms a single-node cluster",
  details:
    "Every field of the configuration file is also a flag and a DENAMO_* environment variable: quorum.n is\n" +
    "--quorum-n and DENAMO_QUORUM_N. The order of precedence is flags, variables, the file, and defaults.\n" +
    "Always start the nodes of a cluster with --seeds, including on restarts. Otherwise a node that has lost its\n" +
    "data may accept writes that never reach its cluster.\n" +
    "The nodes of a machine can share one file, which describes node 0. A node with a higher --node-number adds it\n" +
    "to all ports, appends it to the data directory, requires zone and memory, and never bootstraps a cluster.\n" +
    "On SIGTERM or SIGINT the node finishes its in-flight requests and exits 0. A second signal terminates it\n" +
    "immediately. A node that has left its cluster also shuts down and exits 0. A node that was removed or\n" +
    "replaced, or must not use its data directory, exits 9. Do not restart it automatically after code 2 or 9.",
  examples: ["server", "server --config-path cli/conf/node_1.json", "server -p 3002 --seeds 127.0.0.1:3001"],
  flags: {
    "config-path": optional(kind.name("FILE"), "JSON configuration file (DENAMO_CONFIG_PATH)"),
    "node-number": optional(NODE_NUMBER, "Which of this machine's nodes to run (DENAMO_NODE_NUMBER)"),
    ...settings.configFlags(),
    "tracing-jaeger": booleanFlag(`Send traces to Jaeger on this machine: ${JAEGER}`),
    "stop-with-input": booleanFlag("Also stop when standard input is closed; for programs that spawn nodes"),
  },
  async run(flags, context) {
    const { terminal } = context;
    terminal.neverWait();
    const signalled = untilSignalled(context); // before anything is awaited, so that no signal is lost
    const say = (line: string) => terminal.err(`denamo server: ${printable(line)}\n`);
    const { config, path, warnings } = configure(flags, context);
    warnings.forEach(say);
    const readOptions = () => ({
      secrets: secretsFrom(terminal, config["secret.path"]),
      ...settings.nodeOptions(config, terminal),
    });
    let options: NodeOptions;
    try {
      options = readOptions();
    } catch (error) {
      throw new CommandError(error, EXIT.usage);
    }
    const hasSecret = options.secrets!.length > 0;
    const problem = secretProblem(options.secrets!) ??
      hostProblem(config.host, config.advertise, hasSecret) ??
      respProblem(options) ??
      await wrongDirectory(flags, config, context);
    if (problem !== null) throw new CommandError(problem, EXIT.usage);
    const founds = config.mayBootstrap && config.seeds.length === 0 && await isNew(config, context);
    // Warn that this node has founded a new cluster, even if the start fails or is interrupted. Later starts find an
    // existing data directory, and do not warn.
    const warnIfFounded = async () => {
      if (founds && !await isNew(config, context)) say(FOUNDS);
    };

    const { absolutePath } = await import("../../storage/env/real/process.ts");
    const changed = settings.changedFlags(config, absolutePath);
    if (path !== "") changed["config-path"] = absolutePath(path);
    const input = flags["stop-with-input"] === true ? [terminal.readInput()] : [];
    const stopped = Promise.race([signalled, ...input]).then(() => {});
    const started = context.startNode({ ...options, flags: changed }).catch(async (error) => {
      await warnIfFounded();
      const { asRefusal } = await import("../../actors/node/offline/directory.ts");
      const { isPermanent } = await import("../../actors/node/data_directory.ts");
      const exitCode = isPermanent(error) ? EXIT.permanent : EXIT.failed;
      throw new CommandError(asRefusal(settings.dataDirectory(config), error), exitCode);
    });
    const node = await Promise.race([started, signalled]);
    // A stop signal arrived during startup. Exit at once; this is safe, because the next start runs crash recovery.
    if (!node) return await warnIfFounded();
    if (founds) say(FOUNDS);
    terminal.out(`denamo: serving on ${formatAddress(node.endpoint)}\n`);
    const unfollow = followKeys(node, options, readOptions, (await context.environment()).log);
    const end = await Promise.race([stopped, node.terminated]);
    unfollow();
    if (!end) return await stopInTime(node, context);
    const { LEFT, REMOVED } = await import("../../net/server/node.ts");
    if (end.reason === REMOVED) throw new CommandError(REMOVED, EXIT.permanent);
    if (end.reason !== LEFT) throw new CommandError(`the node has stopped: ${end.reason}`);
    say(LEFT);
  },
});

/**
 * The time limit for shutting down, including closing the stores; after it, the command exits with an error. It is
 * below the 30 seconds after which Kubernetes kills a process.
 */
const STOP_TIMEOUT_MS = 25_000;

/**
 * Stops the node, or throws after `STOP_TIMEOUT_MS`, because a store cannot close while its disk hangs. Exiting at that
 * point is like being killed: the next start runs crash recovery.
 */
async function stopInTime(node: RunningNode, context: Context): Promise<void> {
  const stopped = node.stop();
  const { clock } = await context.environment();
  const { promise: overdue, reject } = Promise.withResolvers<void>();
  const message = `the node has not closed its files within ${STOP_TIMEOUT_MS / 1_000} s; check its disk`;
  const timer = clock.after(STOP_TIMEOUT_MS, () => reject(new CommandError(message)));
  await Promise.race([stopped, overdue]).finally(() => timer.cancel());
}

const FOUNDS =
  "this node has no data and no seeds, so it bootstraps a new cluster; if it belongs to a cluster already, " +
  "stop it, and start it with --seeds HOST:PORT";

/** Whether the node has no data yet. Returns false for an unreadable directory; `Node.start` reports that error. */
async function isNew(config: settings.Config, context: Context): Promise<boolean> {
  const { isEmpty } = await import("../../actors/node/directories.ts");
  const { journalDirectory } = await import("../../actors/node/data_directory.ts");
  const { disk } = await context.environment();
  try {
    return isEmpty(disk, journalDirectory(settings.dataDirectory(config)));
  } catch {
    return false;
  }
}

/** Merge the settings from flags, environment variables and the config file. Throws if a setting is invalid. */
function configure(flags: Readonly<Record<string, unknown>>, { terminal }: Context) {
  const environment = terminal.variables(settings.VARIABLES);
  const variables = settings.readVariables(environment);
  const path = settings.filePath(terminal, flags["config-path"] as string | undefined);
  const file = settings.loadFile(terminal, path);
  const selected = settings.readNodeNumber(environment);
  const problems = [...variables.problems, ...selected.problems, ...file.problems];
  if (flags["tracing-jaeger"] === true && flags["tracing-endpoint"] !== undefined) {
    problems.push("give only one of --tracing-jaeger and --tracing-endpoint");
  }
  if (problems.length > 0) throw new CommandError(problems, EXIT.usage);
  const jaeger = flags["tracing-jaeger"] === true ? { "tracing.endpoint": JAEGER } : {};
  const resolved = settings.resolve(
    { ...jaeger, ...settings.readFlags(flags) },
    variables.values,
    file.values,
  );
  const number = flags["node-number"] as number | undefined ?? selected.number;
  const numbered = numberedConfig(resolved.config, number);
  problems.push(...resolved.problems, ...numbered.problems, ...settings.idleFields(resolved.config));
  problems.push(...settings.emptyVariables(environment, resolved.config, path));
  // Judge the path as it was written, because the suffix of a numbered node would hide a mistake at its end.
  const mistake = pathProblem(settings.dataDirectory(resolved.config), (path) => terminal.hasFile(path));
  if (mistake !== null && !terminal.hasFile(settings.dataDirectory(numbered.config))) {
    problems.push(`storage.path: ${mistake}`);
  }
  const hasSecret = settings.bareText(environment[settings.SECRET_VARIABLE] ?? "") !== "";
  if (hasSecret && resolved.config["secret.path"] !== undefined) {
    problems.push(
      `secret.path: has no effect while ${settings.SECRET_VARIABLE} is set; give only one of them`,
    );
  }
  if (problems.length > 0) throw new CommandError(problems, EXIT.usage);
  return { config: numbered.config, path, warnings: variables.ignored };
}

/**
 * The default data directory is named after the port, so a node restarted on another port would start empty. Returns an
 * error message if the default directory does not exist, but a stopped node's directory exists next to it.
 */
async function wrongDirectory(
  flags: Readonly<Record<string, unknown>>,
  config: settings.Config,
  context: Context,
): Promise<string[] | null> {
  if (config["storage.path"] !== undefined || !config["storage.persist"]) return null;
  const directory = settings.dataDirectory(config);
  const { stoppedBeside } = await import("../common/stopped_nodes.ts");
  const stopped = stoppedBeside(directory, (await context.environment()).disk);
  const [first] = stopped;
  if (first === undefined) return null;
  const start = (path: string) =>
    typed(`denamo server${settings.asTyped(flags)} --storage-path ${shellWord(path)}`);
  const whose = stopped.length === 1 ? "a stopped node" : "stopped nodes";
  return [
    `${directory} does not exist, but there is data from ${whose}: ${stopped.join(", ")}`,
    `to start ${stopped.length === 1 ? "that node" : "the first of them"} at this port: ${start(first)}`,
    `to start a new, empty node: ${start(directory)}`,
  ];
}

/** Resolves at the first signal to stop. A second signal ends the process at once. */
function untilSignalled(context: Context): Promise<void> {
  return new Promise((resolve) => {
    let signals = 0;
    context.terminal.onStop(() => {
      if (++signals > 1) {
        context.terminal.err("denamo server: terminated by a second signal\n");
        context.terminal.exit(EXIT.failed);
      }
      resolve();
    });
  });
}
