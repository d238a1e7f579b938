/**
 * The commands that read and write keys. As in the client library, `set` overwrites, and `put` keeps concurrent values.
 * `set`, `put`, `get` and `del` each have two forms, which differ only in their output: `put foo bar` prints plain
 * text, and `put -k foo -v bar`, the syntax of the key-value store RLDB, prints JSON.
 */

import { decodeLatin1, decodeUtf8Strict } from "../../storage/util/bytes.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { type GetOptions, type PutOptions, toBytes } from "../../net/client/client_options.ts";
import type { GetResult, Written } from "../../net/client/results.ts";
import { answer, command, CommandError, type Context, EXIT, given, WHERE } from "../common/command.ts";
import { booleanFlag, optional, type Values } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { connectTo, type NodeClient } from "../common/node_client.ts";
import { clip } from "../common/paint.ts";
import { TRACE, traced } from "../common/trace.ts";
import { showCollection, showValue } from "../../storage/collections/readable.ts";
import { isPrintable } from "../../storage/util/printable.ts";

const REQUEST = {
  ...WHERE,
  key: optional(kind.text("KEY"), "The key, as a flag (RLDB-compatible syntax); prints JSON", "k"),
  strict: booleanFlag("Use a strict quorum: count only the key's own replicas, not fallback nodes"),
  sloppy: booleanFlag("Use a sloppy quorum: fallback nodes stand in for replicas that are down"),
  zone: optional(kind.zone, "Use a member in this zone if one is up; -p may name any member"),
  timeout: optional(kind.integer(1, 60_000, "MS"), "Timeout in milliseconds (default 5000)"),
  ...TRACE,
};

const CONTEXT = {
  context: optional(kind.context, "Replace only the values that were read with this context", "c"),
};

const WRITE = {
  w: optional(kind.integer(1, 16), "Replicas that must acknowledge (default the cluster's W)", "w"),
  json: booleanFlag("Print JSON with the new context, which a later write can pass to -c"),
};

/** The flags of `get`, `set`, `put` and `del`. Each optional flag exists only for some of these commands. */
type RequestFlags = Values<typeof REQUEST> & {
  readonly json: boolean;
  readonly r?: number | undefined;
  readonly w?: number | undefined;
  readonly ttl?: number | undefined;
  readonly context?: Uint8Array | undefined;
  readonly linearizable?: boolean;
};

/** Send a request with the options from the flags. If the flags ask for the request's trace, print it afterwards. */
async function request<T>(
  name: string,
  flags: RequestFlags,
  context: Context,
  send: (client: NodeClient, options: GetOptions & PutOptions) => Promise<T>,
): Promise<T> {
  const { r, w, ttl, strict, sloppy, timeout } = flags;
  const options = given({
    r,
    w,
    context: flags.context,
    ttlMs: ttl && ttl * 1000,
    sloppy: strict ? false : sloppy || undefined, // by default the cluster's setting applies
    linearizable: flags.linearizable || undefined,
    timeoutMs: timeout,
  });
  await using client = await connectTo(flags, context);
  return await traced(flags, context, client, name, (trace) => send(client, { ...options, ...trace }));
}

/** Whether the command prints JSON. */
function printsJson({ key, json }: Pick<RequestFlags, "key" | "json">): boolean {
  return json || key !== undefined;
}

const VALUE = {
  value: optional(kind.text("VALUE"), "The value to write, if the key is given with -k", "v"),
  ttl: optional(kind.integer(1, LIMITS.ttlMs / 1000, "SECONDS"), "Time to live (default no expiry)"),
};

const VALUE_HELP =
  "A value of - is read from standard input. Put -- before a key or value that starts with a dash.";

/**
 * Shell arguments have no types, so values are written without a content type. A program can then read 12 as a number.
 */
const UNTYPED = { contentType: null };

async function readValue(text: string, { terminal }: Context): Promise<string | Uint8Array> {
  return text === "-" ? await terminal.readInput() : text;
}

const CONDITIONS = ["if-absent", "if-context"];

export const set = command({
  name: "set",
  summary: "Write a key, overwriting its value",
  details: "Replaces all values of the key. To keep concurrent values, use put.\n" +
    `${VALUE_HELP}\n` +
    "--if-absent and --if-context are atomic: they need a majority of the key's replicas. At most one of several\n" +
    "competing writes succeeds. The others exit 7; with --json or -k, they print the key as get does.",
  examples: [
    "set foo bar",
    "set session:7 ann --ttl 3600",
    "set name:ann user7 --if-absent",
    "set photo - < photo.jpg",
    "set options -- --verbose",
  ],
  words: ["KEY", "VALUE"],
  wordFlags: ["key", "value"],
  flags: {
    ...REQUEST,
    ...VALUE,
    "if-absent": booleanFlag("Write only if the key has no value"),
    "if-context": optional(kind.context, "Write only if the key is unchanged since this context was printed"),
    ...WRITE,
  },
  rivals: [["strict", "sloppy"], ...["w", "strict", "sloppy"].map((flag) => [...CONDITIONS, flag])],
  refuses: {
    flags: ["-c", "--context"],
    advice:
      "use put -c to replace only the values that you have read, or set --if-context for compare-and-set",
  },
  async run(flags, context, [key = flags.key!, text = flags.value!]) {
    const value = await readValue(text, context);
    const expected = flags["if-absent"] ? null : flags["if-context"];
    const isWritten = await request("set", flags, context, async (client, options) => {
      const how = { ...options, ...UNTYPED };
      if (expected === undefined) {
        printWritten(flags, context, await client.set(key, value, how));
        return true;
      }
      const result = await client.compareAndSet(key, value, { ...how, context: expected });
      if (result.isWritten) printWritten(flags, context, result);
      else if (printsJson(flags)) answer(context, shownFound(result.current));
      return result.isWritten;
    });
    if (isWritten) return;
    const reason = expected === null
      ? "the key already has a value"
      : "the key has changed since the context was printed";
    throw new CommandError(`${reason}, so nothing was written`, EXIT.condition);
  },
});

export const put = command({
  name: "put",
  summary: "Write a key, keeping concurrent values as siblings",
  details:
    "With -c, it replaces the values that get --json printed with that context. Without -c, it replaces nothing:\n" +
    "the value becomes a sibling of the existing ones. To overwrite a key or to write conditionally, use set.\n" +
    VALUE_HELP,
  examples: ["put cart book", "put cart book,pen -c CONTEXT", "put -p 3001 -k foo -v resolved -c CONTEXT"],
  words: ["KEY", "VALUE"],
  wordFlags: ["key", "value"],
  flags: { ...REQUEST, ...VALUE, ...CONTEXT, ...WRITE },
  rivals: [["strict", "sloppy"]],
  refuses: { flags: CONDITIONS.map((name) => `--${name}`), advice: "use set for a conditional write" },
  async run(flags, context, [key = flags.key!, text = flags.value!]) {
    const value = await readValue(text, context);
    await request("put", flags, context, async (client, options) => {
      printWritten(flags, context, await client.put(key, value, { ...options, ...UNTYPED }));
    });
  },
});

/**
 * Print the result of a write, noting if it was sloppy (acknowledged without a quorum of the key's owners). With
 * `--json`, the output includes the key's new causal context in hex.
 */
function printWritten(
  flags: RequestFlags,
  context: Context,
  written: Pick<Written, "context"> & Partial<Written>,
): void {
  const { sloppy } = written;
  if (printsJson(flags)) {
    const hex = flags.json && { context: written.context.toHex() };
    answer(context, { message: "Ok", ...(sloppy && { sloppy }), ...hex });
  } else context.terminal.out(sloppy ? `OK, but with a sloppy quorum: ${SLOPPY}\n` : "OK\n");
}

const SLOPPY = "too few owners of the key are up, so reads may show the old value until they are back";

export const get = command({
  name: "get",
  summary: "Read a key",
  details:
    "get KEY prints the value: byte for byte into a pipe or a file, and on a terminal as a line, in quotes if it is\n" +
    "not text. It exits 3 if the key has no value. If the key has several values (siblings), it lists them on\n" +
    "standard error, and exits 4. A Redis collection is printed as JSON: a hash, set, zset or list.\n" +
    "With --json or -k it prints all values and their context. A value that is not UTF-8 is shown as value_base64.",
  examples: ["get foo", "get photo > photo.jpg", "get foo --json", "get -p 3001 -k foo"],
  words: ["KEY"],
  wordFlags: ["key"],
  flags: {
    ...REQUEST,
    r: optional(kind.integer(1, 16), "Replicas that must respond (default the cluster's R)", "r"),
    linearizable: booleanFlag(
      "Read from a majority of the replicas, and see every completed atomic operation",
    ),
    json: booleanFlag("Print all values, and the context that put -c needs to replace them"),
  },
  rivals: [["strict", "sloppy", "linearizable"], ["r", "linearizable"]],
  async run(flags, context, [key = flags.key!]) {
    const found = await request("get", flags, context, async (client, how) => {
      const found = await client.get(key, how);
      if (printsJson(flags)) answer(context, shownFound(found));
      else if (found.sloppy) context.terminal.err(`denamo get: read with a sloppy quorum: ${SLOPPY}\n`);
      return found;
    });
    // Print a plain value after the request's trace, because the value may not end with a line break.
    if (!printsJson(flags)) printValue(found, context);
    return found.exists ? EXIT.done : EXIT.notFound;
  },
});

/** The list of siblings shows at most this many characters of each one. */
const SIBLING_COLUMNS = 100;

/** Returns the bytes to print for each value. A Redis collection becomes JSON. */
function printableValues(found: GetResult): Uint8Array[] {
  return found.values.map((bytes, at) => {
    const collection = showCollection(bytes, found.contentTypes[at]);
    return collection === null ? bytes : new TextEncoder().encode(JSON.stringify(collection));
  });
}

/** Returns the key's single value, or an error if the key has no value or has siblings. */
function onlyValue(found: GetResult): Uint8Array | CommandError {
  if (!found.exists) return new CommandError("the key has no value", EXIT.notFound);
  const values = printableValues(found);
  // Equal siblings are a conflict, too: two clients that add 1 to 5 both write 6.
  if (values.length > 1) {
    const lines = [
      `the key has ${values.length} values (siblings), because their writes did not see each other:`,
      ...values.map((bytes) => `  ${clip(asLine(bytes), SIBLING_COLUMNS)}`),
      "get KEY --json prints them in full with their context, and put KEY VALUE -c CONTEXT replaces them",
    ];
    return new CommandError(lines, EXIT.siblings);
  }
  return values[0]!;
}

function printValue(found: GetResult, { terminal }: Context): void {
  const value = onlyValue(found);
  if (value instanceof CommandError) throw value;
  if (!terminal.interactive) return terminal.outBytes(value);
  const text = decodeUtf8Strict(value);
  const isText = text !== null && isPrintable(text.replace(/\t|\r?\n/g, ""));
  terminal.out((isText ? text.replace(/\n$/, "") : asLine(value)) + "\n");
}

/**
 * Formats bytes as one line without terminal control characters. Plain text stays as it is. Other bytes, and text that
 * begins with a quote, are put in quotes with escapes, as redis-cli does: `"a\x00\xff"`.
 */
function asLine(bytes: Uint8Array): string {
  const text = decodeUtf8Strict(bytes);
  if (text !== null && isPrintable(text) && !/^"|^$/.test(text)) return text;
  const escape = (character: string) =>
    /["\\\t\n\r]/.test(character)
      ? JSON.stringify(character).slice(1, -1)
      : `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return `"${decodeLatin1(bytes).replace(/["\\]|[^ -~]/g, escape)}"`;
}

export function shownFound({ values, checksums, contentTypes, context, sloppy }: GetResult) {
  const shown = values.map((bytes, at) => ({
    ...showValue(bytes, contentTypes[at]),
    crc32c: checksums[at]!,
  }));
  return { values: shown, context: context.toHex(), ...(sloppy && { sloppy }) };
}

export const watch = command({
  name: "watch",
  summary: "Watch a key: print its value now and after each change, until Ctrl-C",
  details:
    "Prints one value per line, quoted if it is not plain text. If the key has no value or has siblings, this is\n" +
    "reported on standard error, and a pipe or file receives an empty line. A watch may skip values, but never goes\n" +
    "back to an older one. It fails over to other members if the node at -p dies, and waits while a majority of the\n" +
    "key's replicas is down.",
  examples: ["watch foo", "watch foo --json"],
  words: ["KEY"],
  wordFlags: ["key"],
  flags: {
    ...WHERE,
    key: optional(kind.text("KEY"), "The key, given as a flag; the output is then JSON", "k"),
    zone: REQUEST.zone,
    json: booleanFlag("Print a line of JSON each time, with all values and their context"),
  },
  async run(flags, context, [key = flags.key!]) {
    // Do not install a Ctrl-C handler: it could not run while the output is blocked on a full pipe.
    await using client = await connectTo({ ...flags, discover: true }, context);
    for await (const found of client.watch(key)) {
      if (printsJson(flags)) answer(context, shownFound(found));
      else printLine(found, context);
      if (context.terminal.abandoned) break;
    }
  },
});

function printLine(found: GetResult, { terminal }: Context): void {
  const value = onlyValue(found);
  if (value instanceof Uint8Array) return terminal.out(`${asLine(value)}\n`);
  terminal.err(value.message.replace(/^/gm, "denamo watch: ") + "\n");
  if (!terminal.interactive) terminal.out("\n"); // an empty line tells a script that the old value is gone
}

export const del = command({
  name: "del",
  summary: "Delete a key",
  details:
    "Exits 0 even if the key had no value. With -c, deletes only the values that were read with that context.",
  examples: ["del foo", "del -p 3001 -k foo -c CONTEXT"],
  words: ["KEY"],
  wordFlags: ["key"],
  flags: { ...REQUEST, ...CONTEXT, ...WRITE },
  rivals: [["strict", "sloppy"]],
  async run(flags, context, [key = flags.key!]) {
    await request("del", flags, context, async (client, how) => {
      printWritten(flags, context, await client.delete(key, how));
    });
  },
});

const NO_PATTERN = "no key begins with this prefix; PREFIX is not a pattern, so omit the *";

export const keys = command({
  name: "keys",
  summary: "List the keys that begin with a prefix, or all keys",
  details: "Prints one key per line in no particular order, quoted if it is not plain text.\n" +
    "A key may appear twice during a membership change. PREFIX is not a pattern: * matches only itself.",
  examples: ["keys user:", "keys | sort"],
  words: ["[PREFIX]"],
  flags: { ...WHERE, json: booleanFlag("Print a line of JSON for each key, with key or key_base64") },
  async run(flags, context, [prefix = ""]) {
    const { terminal } = context;
    await using client = await connectTo(flags, context);
    let isEmpty = true;
    for await (const { key } of client.listed({ prefix })) {
      isEmpty = false;
      if (flags.json) answer(context, shownBytes("key", key));
      else terminal.out(`${asLine(key)}\n`);
      if (terminal.abandoned) break;
    }
    if (isEmpty && prefix.includes("*")) terminal.err(`denamo keys: ${NO_PATTERN}\n`);
  },
});

export const list = command({
  name: "list",
  summary: "List the keys with a prefix in order, with their values",
  details:
    "PREFIX is not a pattern. With a hash tag, as in task:{ann}:, only one partition is read, which is cheaper.\n" +
    "Each line has a key, a tab and a value, quoted if they are not plain text. A key with siblings has one line\n" +
    "per sibling (exit code 4).\n" +
    "If more keys may follow after --limit, it prints a cursor on standard error, or with --json as the last line.",
  examples: [
    "list user:",
    "list 'task:{ann}:'",
    "list 'log:{web}:' --from 'log:{web}:2026-01' --to 'log:{web}:2026-02'",
    "list 'log:{web}:' --reverse --limit 20 --json",
  ],
  words: ["PREFIX"],
  flags: {
    ...WHERE,
    from: optional(kind.text("KEY"), "Lower bound (inclusive); must start with PREFIX"),
    to: optional(kind.text("KEY"), "Upper bound (exclusive); must start with PREFIX"),
    reverse: booleanFlag("List the same keys in descending order"),
    limit: optional(kind.integer(1, 1_000_000_000), "Maximum number of keys to list (default all)"),
    cursor: optional(
      kind.text("CURSOR"),
      "Resume the listing that printed this cursor; repeat its other flags",
    ),
    zone: REQUEST.zone,
    timeout: optional(kind.integer(1, 60_000, "MS"), "Timeout per page in milliseconds (default 5000)"),
    json: booleanFlag("Print a line of JSON for each key, with all values and their context"),
  },
  async run(flags, context, [prefix = ""]) {
    const { terminal } = context;
    const { from, to, reverse, limit, cursor, timeout } = flags;
    await using client = await connectTo(flags, context);
    const entries = client.list(given({ prefix, from, to, reverse, limit, cursor, timeoutMs: timeout }));
    let [isEmpty, hasSiblings] = [true, false];
    for await (const entry of entries) {
      isEmpty = false;
      const key = toBytes(entry.key);
      if (flags.json) answer(context, { ...shownBytes("key", key), ...shownFound(entry) });
      else {
        const values = printableValues(entry).map(asLine);
        for (const value of values) terminal.out(`${asLine(key)}\t${value}\n`);
        hasSiblings ||= values.length > 1;
      }
      if (terminal.abandoned) return;
    }
    if (isEmpty && prefix.includes("*")) terminal.err(`denamo list: ${NO_PATTERN}\n`);
    if (entries.cursor !== undefined) {
      if (flags.json) answer(context, { cursor: entries.cursor });
      else terminal.err(`denamo list: more keys may follow; continue with --cursor=${entries.cursor}\n`);
    }
    if (hasSiblings) {
      throw new CommandError(
        "some keys have several values (siblings), each listed on its own line",
        EXIT.siblings,
      );
    }
  },
});

export const ping = command({
  name: "ping",
  summary: "Check whether a node responds at all (liveness); see also health",
  details:
    "PONG means only that the process is running and reading its port. Use it to decide whether to restart a node.\n" +
    "denamo health checks whether requests are being served.",
  examples: ["ping -p 3001"],
  flags: WHERE,
  async run(flags, context) {
    await using client = await connectTo(flags, context);
    await client.ping();
    answer(context, { message: "PONG" });
  },
});
