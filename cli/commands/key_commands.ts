import { LIMITS } from "../../storage/util/limits.ts";
import type { GetOptions, PutOptions } from "../../net/client/client_options.ts";
import type { GetResult, Written } from "../../net/client/found.ts";
import { answer, command, CommandError, type Context, EXIT, given, WHERE } from "../common/command.ts";
import { optional, required, toggled, type Values } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { connectTo, type NodeClient } from "../common/node_client.ts";
import { TRACE, traced } from "../common/trace.ts";
import { redisTypeOf } from "../../actors/datatypes/key_value.ts";
import { showValue } from "../../actors/datatypes/readable.ts";

const REQUEST = {
  ...WHERE,
  key: required(kind.text("KEY"), "The key", "k"),
  strict: toggled("Count only the key's own replicas, no stand-ins"),
  sloppy: toggled("If replicas are down, count other nodes that stand in for them"),
  zone: optional(kind.label("ZONE"), "Ask a member in this zone if one is up; -p may name any member"),
  timeout: optional(kind.integer(1, 60_000, "MS"), "Milliseconds to wait (default 5000)"),
  ...TRACE,
};

const WRITE = {
  context: optional(kind.context, "The context that get printed", "c"),
  w: optional(kind.integer(1, 16), "Replicas that must acknowledge (default the cluster's W)", "w"),
  json: toggled("Also print the new context; a later write with it replaces this one"),
};

/** The flags of `get`, `put` and `del`. Each optional flag exists only for some of these commands. */
type RequestFlags = Values<typeof REQUEST> & {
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

const CONDITIONS = ["if-absent", "if-context"];

export const put = command({
  name: "put",
  summary: "Write a key",
  details:
    "With the context of a get, the value replaces the values that this get returned. With --replace it replaces\n" +
    "all values of the key. With neither, it becomes a sibling of the present values.\n" +
    "--if-absent and --if-context are atomic: they need a majority of the key's owners, and of several such writes\n" +
    "at most one succeeds. If the condition does not hold, put prints the key as get does, and exits 7.",
  examples: [
    "put -p 3001 -k foo -v bar",
    "put -k foo -v bar --replace",
    "put -k foo -v resolved -c CONTEXT",
    "put -k name:ann -v user7 --if-absent",
    "put -k photo -v - < photo.jpg",
  ],
  flags: {
    ...REQUEST,
    value: required(kind.text("VALUE"), "The value; - reads it from standard input", "v"),
    replace: toggled("Replace every value of the key"),
    "if-absent": toggled("Write only if the key has no value"),
    "if-context": optional(kind.context, "Write only if the key is unchanged since this context was printed"),
    ttl: optional(kind.integer(1, LIMITS.ttlMs / 1000, "SECONDS"), "Seconds to live (default never)"),
    ...WRITE,
  },
  rivals: [
    ["strict", "sloppy"],
    ["context", "replace", ...CONDITIONS],
    ...["w", "strict", "sloppy"].map((flag) => [...CONDITIONS, flag]),
  ],
  async run(flags, context) {
    const value = flags.value === "-" ? await context.terminal.readInput() : flags.value;
    const expected = flags["if-absent"] ? null : flags["if-context"];
    const isWritten = await request("put", flags, context, async (client, how) => {
      if (expected === undefined) {
        answer(
          context,
          shownWritten(flags, await client[flags.replace ? "set" : "put"](flags.key, value, how)),
        );
        return true;
      }
      const result = await client.compareAndSet(flags.key, value, { ...how, context: expected });
      answer(context, result.isWritten ? shownWritten(flags, result) : shownFound(result.current));
      return result.isWritten;
    });
    if (isWritten) return;
    const reason = expected === null
      ? "the key has a value"
      : "the key has changed since the context was printed";
    throw new CommandError(`${reason}, so nothing was written`, EXIT.condition);
  },
});

/**
 * The result that `put` and `del` print. It says if the write went on without a quorum of the key's owners. With
 * `--json`, it includes the key's new causal context in hex.
 */
function shownWritten(
  { json }: { readonly json: boolean },
  { context, sloppy }: Pick<Written, "context"> & Partial<Written>,
): object {
  return { message: "Ok", ...(sloppy && { sloppy }), ...(json && { context: context.toHex() }) };
}

export const get = command({
  name: "get",
  summary: "Read a key: its values and the context to write it back with",
  details:
    "Prints JSON. A value that is not UTF-8 is shown as value_base64. Exits 3 if the list of values is empty.\n" +
    "A Redis collection is shown as hash, set, zset or list, and cannot be read with --raw.\n" +
    "--raw prints a single value, byte for byte. If there are several, it prints none of them, and exits 4.",
  examples: ["get -p 3001 -k foo", "get -k photo --raw > photo.jpg"],
  flags: {
    ...REQUEST,
    r: optional(kind.integer(1, 16), "Replicas that must answer (default the cluster's R)", "r"),
    linearizable: toggled("Read a majority of the owners, and see every atomic change that has ended"),
    raw: toggled("Print the bytes of the single value"),
  },
  rivals: [["strict", "sloppy", "linearizable"], ["r", "linearizable"]],
  async run(flags, context) {
    const { values, contentTypes } = await request("get", flags, context, async (client, how) => {
      const found = await client.get(flags.key, how);
      if (!flags.raw) answer(context, shownFound(found));
      return found;
    });
    const type = redisTypeOf({ contentType: contentTypes[0] ?? "" });
    // `put` would write the bytes of a collection back as a string.
    if (flags.raw && values.length === 1 && type !== "string") {
      throw new CommandError(`the key holds a Redis ${type}: read it without --raw, or copy it with export`);
    }
    // Print a raw value last, after the request's trace, because the value may not end with a line break.
    if (flags.raw && values.length === 1) context.terminal.outBytes(values[0]!);
    else if (flags.raw && values.length > 1) {
      const advice = "read them without --raw, then put one value with the context";
      throw new CommandError(`the key has ${values.length} siblings: ${advice}`, EXIT.siblings);
    }
    return values.length === 0 ? EXIT.notFound : EXIT.done;
  },
});

export function shownFound({ values, checksums, contentTypes, context }: GetResult) {
  const shown = values.map((bytes, at) => ({
    ...showValue(bytes, contentTypes[at]),
    crc32c: checksums[at]!,
  }));
  return { values: shown, context: context.toHex() };
}

export const del = command({
  name: "del",
  summary: "Delete a key",
  details: "With the context of a get, it deletes only the values that this get returned.",
  examples: ["del -p 3001 -k foo", "del -k foo -c CONTEXT"],
  flags: { ...REQUEST, ...WRITE },
  rivals: [["strict", "sloppy"]],
  async run(flags, context) {
    await request("del", flags, context, async (client, how) => {
      answer(context, shownWritten(flags, await client.delete(flags.key, how)));
    });
  },
});

export const ping = command({
  name: "ping",
  summary: "Ask whether a node answers at all; health asks whether it serves",
  details:
    "PONG means only that the process runs and reads its port. Use it to decide whether to restart a node.\n" +
    "denamo health tells whether requests are served.",
  examples: ["ping -p 3001"],
  flags: WHERE,
  async run(flags, context) {
    await using client = await connectTo(flags, context);
    await client.ping();
    answer(context, { message: "PONG" });
  },
});
