/** Runs a command line: finds the command, parses its flags, runs it, and turns errors into exit codes. */

import { didYouMean } from "../storage/util/suggest.ts";
import { type Command, CommandError, type Context, EXIT, WHERE } from "./common/command.ts";
import { version } from "./commands/version.ts";
import { asksForHelp, describeFlags, type Flags, isHelp, parseFlags } from "./common/flags.ts";
import { isRequestFailure, messageOf, type RequestFailure } from "./common/node_client.ts";
import { type Paint, paint } from "./common/paint.ts";

/** Maps command names from other tools, such as `rm`, to the denamo commands that the error message suggests. */
const SYNONYMS: ReadonlyMap<string, string> = new Map([
  ["set", "put"],
  ["delete", "del"],
  ["rm", "del"],
  ["remove", "del or force-remove"],
  ["keys", "export"],
  ["list", "export or cluster-state"],
]);

export async function run(line: readonly string[], context: Context): Promise<number> {
  const isVersion = line[0] === "version" || line[0] === "--version" || line[0] === "-V";
  if (isVersion) return await runCommand(version, line.slice(1), context); // does not load the other commands
  const { COMMANDS } = await import("./commands.ts");
  for (const words of [2, 1]) {
    const command = COMMANDS.find(({ name }) => name === line.slice(0, words).join(" "));
    if (command) return await runCommand(command, line.slice(words), context);
  }
  return runNone(line, COMMANDS, context);
}

async function runCommand(command: Command, rest: readonly string[], context: Context): Promise<number> {
  const { terminal } = context;
  if (asksForHelp(rest, command.flags)) {
    terminal.out(commandHelp(command, paint(terminal.coloured)));
    return EXIT.done;
  }
  const { flags, problems } = await withVariables(command.flags, context);
  const parsed = parseFlags(rest, flags);
  const problem = problems[0] ?? garbled(rest, command) ??
    (parsed.ok ? wordsProblem(parsed.words, command) ?? rivalry(parsed.values, command) : parsed.problem);
  if (problem !== undefined || !parsed.ok) {
    const shown = problem?.replace(/:\/\/.*@/s, "://…@"); // a URL may contain a password
    terminal.err(`denamo ${command.name}: ${shown}\ndenamo ${command.name} --help lists the flags\n`);
    return EXIT.usage;
  }
  try {
    return await command.run(parsed.values, context, parsed.words) ?? EXIT.done;
  } catch (error) {
    if (isRequestFailure(error)) return reportFailure(context, error);
    if (!(error instanceof CommandError)) throw error;
    terminal.err(error.message.replace(/^/gm, `denamo ${command.name}: `) + "\n");
    return error.exitCode;
  }
}

/**
 * Applies the `DENAMO_*` variables to a command that asks a node. `DENAMO_PORT` becomes the default of `-p`, or the
 * command would change another node than the one that the variable names. A variable is a problem if it is wrong or
 * misspelt, and concerns the port, the user or the secret. Only `denamo server` reads the others.
 */
async function withVariables(flags: Flags, { terminal }: Context) {
  if (flags["port"] !== WHERE.port) return { flags, problems: [] };
  const { values: { port }, problems } = (await import("./common/config.ts")).readVariables(
    terminal.variables(),
  );
  return {
    flags: port ? { ...flags, port: { ...WHERE.port, absent: { value: port } } } : flags,
    problems: problems.filter((problem) => /DENAMO_(USER|SECRET|PORT\b)/.test(problem)),
  };
}

const EXIT_BY_CODE: Readonly<Record<string, number>> = {
  "connect": EXIT.connect,
  "wrong-cluster": EXIT.connect,
  "unauthenticated": EXIT.connect,
  "quorum-unmet": EXIT.quorum,
  "timeout": EXIT.quorum,
  "unavailable": EXIT.quorum,
  "stopping": EXIT.quorum,
};

/** Report a failed request on standard error, as one line of JSON. Returns the exit code. */
function reportFailure({ terminal }: Context, failure: RequestFailure): number {
  const { code, definite, answered, needed } = failure;
  const error = { code, message: messageOf(failure), definite, answered, needed }; // JSON leaves out undefined
  terminal.err(JSON.stringify({ error }) + "\n");
  return EXIT_BY_CODE[code] ?? EXIT.failed;
}

/**
 * Handle a command line that matches no command. If it is empty or names a group such as `storage`, list the available
 * commands. Otherwise report an unknown command.
 */
function runNone(line: readonly string[], commands: readonly Command[], { terminal }: Context): number {
  const helpAt = line.findIndex(isHelp);
  const [first, second] = helpAt < 0 ? line : line.slice(0, helpAt);
  const group = commands.filter(({ name }) => first === undefined || name.startsWith(`${first} `));
  if (first !== undefined && (group.length === 0 || second !== undefined)) {
    const name = group.length === 0 ? first : `${first} ${second}`;
    const synonym = SYNONYMS.get(name.toLowerCase());
    const hint = synonym === undefined
      ? didYouMean(name, commands.map((command) => command.name))
      : `; did you mean ${synonym}?`;
    terminal.err(`denamo: unknown command ${name}${hint}\ndenamo help lists the commands\n`);
    return EXIT.usage;
  }
  const text = overview(group, paint(terminal.coloured));
  if (helpAt < 0) terminal.err(text);
  else terminal.out(text);
  return helpAt < 0 ? EXIT.usage : EXIT.done;
}

/**
 * Returns an error message if an argument is not valid UTF-8. Deno replaces invalid bytes by U+FFFD, so two different
 * keys could otherwise turn into the same key.
 */
function garbled(line: readonly string[], command: Command): string | undefined {
  const argument = line.find((argument) => argument.includes("\ufffd") || !argument.isWellFormed());
  if (argument === undefined) return undefined;
  const way = "value" in command.flags ? "; -v - reads a value of any bytes from standard input" : "";
  return `"${argument}" is not valid UTF-8 on the command line${way}`;
}

/** Returns an error message if a command got too few or too many arguments besides its flags. */
function wordsProblem(given: readonly string[], { words = [] }: Command): string | undefined {
  const missing = words.find((word, index) => index >= given.length && !word.startsWith("["));
  if (missing !== undefined) return `${missing} is missing`;
  return given.length > words.length ? `unexpected argument "${given[words.length]}"` : undefined;
}

/** Returns an error message if flags were given that cannot be used together. */
function rivalry(values: Readonly<Record<string, unknown>>, { rivals = [] }: Command): string | undefined {
  for (const names of rivals) {
    const [one, other] = names.filter((name) => values[name] !== undefined && values[name] !== false);
    if (other !== undefined) return `--${one} and --${other} cannot be used together`;
  }
  return undefined;
}

/** The text that `denamo` shows without a command. */
function overview(commands: readonly Command[], paint: Paint): string {
  const width = Math.max(...commands.map(({ name }) => name.length));
  const lines = commands.map(({ name, summary }) => `  ${paint.green(name.padEnd(width))}  ${summary}`);
  return `${paint.bold("denamo")}: a leaderless, replicated key-value store that is always writeable

${paint.bold("Usage:")} denamo COMMAND [FLAGS]

${lines.join("\n")}

denamo COMMAND --help tells more. Exit codes:
0 done, 1 failed, 2 usage, 3 not found, 4 siblings where one value was asked for,
5 quorum unmet or timed out; from health, status and cluster-state: requests fail, 6 cannot connect,
7 the condition of put --if-absent or --if-context did not hold, 8 import --from has left keys out
`;
}

function commandHelp(command: Command, paint: Paint): string {
  const { name, summary, details, examples, flags, words = [] } = command;
  const described = describeFlags(flags);
  return [
    summary,
    ...details === undefined ? [] : ["", details],
    "",
    `${paint.bold("Usage:")} denamo ${[name, ...words].join(" ")} [FLAGS]`,
    ...described === "" ? [] : ["", described],
    "",
    paint.bold("Examples:"),
    ...examples.map((example) => `  denamo ${example}`),
    "",
  ].join("\n");
}
