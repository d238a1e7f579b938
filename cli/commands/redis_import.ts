/** `denamo import --from`: copies a running Redis into the cluster. `cli/common/redis_source.ts` reads the keys. */

import type { CompareAndSetResult } from "../../net/client/results.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { shownBytes } from "../../storage/util/shown_bytes.ts";
import { CommandError, type Context, EXIT, show, warnInJson } from "../common/command.ts";
import { inOrder } from "../common/in_order.ts";
import { connectTo, isRequestFailure, type NodeClient } from "../common/node_client.ts";
import { counted, size } from "../common/paint.ts";
import { markPartial, REQUEST, TIMEOUT_MS, withRetries } from "../common/with_retries.ts";
import { Progress } from "../common/progress.ts";
import type { Evictions } from "../common/redis_memory.ts";
import { type LeftKey, type MeasuredKey, parseRedisUrl, RedisSource } from "../common/redis_source.ts";

const MAX_AT_ONCE = 64;
/**
 * For the `MAX_AT_ONCE` limit, a key counts as one extra key per this many bytes, so that few large keys are in memory
 * at once.
 */
const BYTES_PER_KEY = 256 * 1024;
/** Keys are truncated to this many bytes in the report of keys that were not copied. */
const SHOWN_KEY_BYTES = LIMITS.keyBytes + 1;

interface KeyToCopy {
  readonly database: number;
  readonly key: Uint8Array;
  readonly measured: MeasuredKey | LeftKey;
}

/** Copies the Redis at `url`; `-` reads the URL from standard input. Returns the exit code. */
export async function importFromRedis(
  url: string,
  flags: {
    readonly host: string;
    readonly port: number;
    readonly json: boolean;
    readonly "if-absent": boolean;
  },
  context: Context,
): Promise<number> {
  const { terminal } = context;
  using source = new RedisSource(
    parseRedisUrl(url === "-" ? decodeUtf8(await terminal.readInput()).trim() : url),
  );
  const databases = await source.open();
  await using client = await connectTo(flags, context);
  const environment = await context.environment();
  const progress = new Progress(terminal);
  const total = databases.reduce((sum, { keys }) => sum + keys, 0);
  const sum = { keys: 0, sizeBytes: 0, vanished: 0, notCopied: 0 };
  let skipped = 0;
  const report = (keys: number, notCopied: object) => {
    sum.notCopied += keys;
    progress.clear();
    warnInJson(context, { notCopied });
  };
  const copy = async (wanted: KeyToCopy) => ({
    key: wanted.key,
    result: await copyKey(source, client, environment, wanted, flags["if-absent"]),
  });
  try {
    for (const selected of databases) {
      const { database, keys } = selected;
      if (database >= LIMITS.databases) {
        report(keys, {
          database,
          keys,
          reason: `denamo has only the databases 0 to ${LIMITS.databases - 1}`,
        });
        continue;
      }
      const measure = async (key: Uint8Array) => ({
        database,
        key,
        measured: checkKey(key) ?? await source.measure(key),
      });
      const measured = inOrder(source.keys(selected), MAX_AT_ONCE, measure);
      for await (const { key, result } of inOrder(measured, MAX_AT_ONCE, copy, weightOf)) {
        if (result === "skipped") skipped++;
        else if ("sizeBytes" in result) {
          sum.keys++;
          sum.sizeBytes += result.sizeBytes;
        } else if (result.reason === null) sum.vanished++;
        else report(1, { database, ...shownBytes("key", key.subarray(0, SHOWN_KEY_BYTES)), ...result });
        const done = sum.keys + skipped + sum.vanished + sum.notCopied;
        progress.show(
          Math.min(1, done / total),
          `${done} of ${counted(total, "key")}, ${size(sum.sizeBytes)}`,
        );
      }
    }
    await source.memory.poll();
  } catch (error) {
    markPartial(error, sum.keys > 0);
    if (error instanceof CommandError || isRequestFailure(error)) {
      error.message += `; the import is incomplete after ${counted(sum.keys, "key")}, and may be run again`;
    }
    throw error;
  } finally {
    progress.clear();
    reportEvictions(source.memory.evictions, context);
  }
  const { keys: evicted, wasEvicting } = source.memory.evictions;
  const hasLostKeys = evicted > 0 && !wasEvicting;
  const isPartial = sum.notCopied > 0 || hasLostKeys;
  show(
    flags,
    context,
    { ...sum, ...flags["if-absent"] && { skipped }, ...evicted > 0 && { evicted } },
    ({ keys, sizeBytes, vanished, notCopied }, paint) => {
      const parts = [`imported ${counted(keys, "key")}, ${size(sizeBytes)}`];
      if (skipped > 0) parts.push(`skipped ${counted(skipped, "existing key")}`);
      if (vanished > 0) parts.push(`${counted(vanished, "key")} expired or disappeared during the import`);
      if (notCopied > 0) parts.push(`${counted(notCopied, "key")} could not be copied`);
      if (evicted > 0) parts.push(`Redis evicted ${counted(evicted, "key")}`);
      return `${isPartial ? paint.yellow("●") : paint.green("●")} ${parts.join("; ")}\n`;
    },
  );
  return isPartial ? EXIT.partial : EXIT.done;
}

function reportEvictions({ keys, wasEvicting }: Evictions, { terminal }: Context): void {
  if (keys === 0) return;
  const reason = wasEvicting
    ? "Redis evicted keys during the import, as it did before; they may be missing from the copy"
    : "Redis began to evict keys during the import; they may be missing from both stores, so raise its maxmemory";
  terminal.err(`${JSON.stringify({ evicted: { keys, reason } })}\n`);
}

function checkKey({ length }: Uint8Array): LeftKey | null {
  if (length > 0 && length <= LIMITS.keyBytes) return null;
  return { reason: `the key has ${length} bytes, but denamo allows only 1 to ${LIMITS.keyBytes}` };
}

function weightOf({ measured }: KeyToCopy): number {
  return "reason" in measured ? 1 : 1 + Math.floor(measured.memoryBytes / BYTES_PER_KEY);
}

/** Returns the option with which a value expires in `ttlMs`. Only a time to live that is too long becomes a time. */
function expiryAfter(ttlMs: number, nowMs: number): { ttlMs: number } | { expiresAtMs: number } {
  if (ttlMs <= LIMITS.ttlMs) return { ttlMs };
  return { expiresAtMs: Math.min(Math.ceil(nowMs + ttlMs), LIMITS.expiresMs) };
}

/** Reads a key, and writes it to the cluster. Returns the size of its value, or why it is not copied. */
async function copyKey(
  source: RedisSource,
  client: NodeClient,
  environment: Environment,
  { database, key, measured }: KeyToCopy,
  ifAbsent: boolean,
): Promise<{ readonly sizeBytes: number } | LeftKey | "skipped"> {
  const { clock } = environment;
  const fetched = await source.fetch(key, measured);
  if ("reason" in fetched) return fetched;
  const { value, ttlMs, ...typed } = fetched;
  // The time to live is copied, and not the time of expiry, because the two stores may have different clocks.
  const endMs = clock.now() + (ttlMs ?? Infinity);
  try {
    return await withRetries(environment, async () => {
      const deadline = clock.now() + TIMEOUT_MS;
      // Use compare-and-set, because keys that Redis clients use should only be written atomically. A plain
      // write that has failed could still take effect later.
      for (let context: Uint8Array | null = null;;) {
        const remainingMs = Math.ceil(endMs - clock.now());
        if (remainingMs <= 0) return { reason: null };
        const options = {
          ...REQUEST,
          contentType: null,
          ...typed,
          database,
          ...(ttlMs !== null && expiryAfter(remainingMs, clock.wall())),
        };
        const result: CompareAndSetResult = await client.compareAndSet(key, value, { ...options, context });
        if (result.isWritten) return { sizeBytes: value.length };
        if (ifAbsent) return "skipped";
        if (clock.now() >= deadline) return { reason: "other clients keep writing this key in denamo" };
        context = result.current.context;
      }
    });
  } catch (error) {
    if (!isRequestFailure(error) || error.code !== "forbidden") throw error;
    return { reason: "the denamo user may not write this key" };
  }
}
