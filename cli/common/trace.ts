import { printableData } from "../../storage/util/printable.ts";
import { sleep } from "../../storage/env/sleep.ts";
import type { Span } from "../../actors/runtime/tracing.ts";
import { type Context, reasonOf } from "./command.ts";
import { booleanFlag } from "./flags.ts";
import { isRequestFailure, type NodeClient } from "./node_client.ts";
import { bar, type Paint, paint, table, wrap } from "./paint.ts";

export const TRACE = {
  trace: booleanFlag("Show on standard error what each node did, and how long it took"),
};

/** How long to wait for the spans of replicas that answer after the request is finished, in milliseconds. */
const LATE_MS = 100;
/** How long to wait for the members to send their spans, so that a member that hangs delays the command little. */
const COLLECT_MS = 1_000;
const BAR_COLUMNS = 20;
/** The width at which the attributes and the error of a span are wrapped. */
const ATTRIBUTE_COLUMNS = 80;

/** Send a request. With the flag `--trace`, also show the trace of the request, even if the request fails. */
export async function traced<T>(
  { trace: isWanted }: { readonly trace: boolean },
  context: Context,
  client: NodeClient,
  name: string,
  request: (options: { readonly trace?: string }) => Promise<T>,
): Promise<T> {
  if (!isWanted) return await request({});
  const { random, clock } = await context.environment();
  const [traceId, id] = [random.bytes(16).toHex(), random.bytes(8).toHex()];
  const [startMs, beganAt] = [clock.wall(), clock.now()];
  let error: string | null = null;
  try {
    return await request({ trace: `00-${traceId}-${id}-01` });
  } catch (failure) {
    error = reasonOf(failure);
    throw failure;
  } finally {
    const durationMs = clock.now() - beganAt;
    const own = { traceId, id, parentId: null, name, node: "this client", startMs, durationMs };
    await sleep(clock, LATE_MS);
    const { spans, silent } = await spansFrom(context, client, traceId);
    const all = [{ ...own, attributes: {}, error }, ...spans];
    context.terminal.err(waterfall(paint(context.terminal.coloured), printableData(all)));
    for (const address of silent) {
      context.terminal.err(`${address} does not answer: the trace lacks its steps\n`);
    }
  }
}

/** Collect the spans of a trace from all members. Also returns the addresses of members that do not answer. */
async function spansFrom(context: Context, client: NodeClient, id: string) {
  const { clock } = await context.environment();
  const { members } = await client.admin("ring", {}, { timeoutMs: COLLECT_MS }).catch(() => ({
    members: [],
  }));
  const late = sleep(clock, COLLECT_MS).then(() => null);
  const ask = async (address: string) => {
    try {
      await using member = await context.connect(address, { clusterId: client.clusterId });
      return await member.admin("trace", { id });
    } catch (error) {
      if (!isRequestFailure(error)) throw error;
      return null;
    }
  };
  const answers = await Promise.all(members.map(({ address }) => Promise.race([ask(address), late])));
  const silent = members.filter((_, at) => answers[at] === null).map(({ address }) => address);
  return { spans: answers.flatMap((spans) => spans ?? []), silent };
}

/** The spans as a table. Each span is below its parent, and a bar shows when it ran. */
export function waterfall(paint: Paint, spans: readonly Span[]): string {
  const ids = new Set(spans.map(({ id }) => id));
  const roots = spans.filter(({ parentId }) => parentId === null || !ids.has(parentId));
  const first = Math.min(...roots.map(({ startMs }) => startMs));
  const comparedMs = Math.max(...roots.map(({ startMs, durationMs }) => startMs + durationMs)) - first;
  const scale = BAR_COLUMNS / Math.max(comparedMs, 0.001);
  const rows: string[][] = [];
  /** For each table row, the lines with its span's attributes and error. As cells, they would widen the table. */
  const below: string[][] = [];
  /** Add table rows for a span and its children. `clockMs` shifts the span's start to correct for clock skew. */
  const add = (span: Span, depth: number, parent: Span | null, clockMs: number) => {
    const { id, name, node, durationMs, attributes, error } = span;
    const startMs = withinParent({ ...span, startMs: span.startMs + clockMs }, parent);
    const at = Math.max(0, startMs - first);
    const length = Math.max(durationMs, 1 / (8 * scale));
    const indent = "  ".repeat(depth);
    const colour = error === null ? paint.green : paint.red;
    const gap = " ".repeat(Math.min(BAR_COLUMNS - 1, Math.floor(at * scale)));
    const room = BAR_COLUMNS - gap.length;
    const drawn = gap + colour(bar(length * scale / room, room));
    rows.push([`${indent}${name}`, node, at.toFixed(2), durationMs.toFixed(2), drawn]);
    const details = Object.entries(attributes).map(([key, value]) =>
      `${key.replace("_", " ")}: ${Array.isArray(value) ? value.join(", ") : value}`
    );
    const lines = (text: string, style: Paint["dim"]) =>
      wrap(text, ATTRIBUTE_COLUMNS - indent.length - 4).map((line, at) =>
        `${indent}${at ? "    " : "  "}${style(line)}\n`
      );
    below.push([
      ...details.flatMap((detail) => lines(detail, paint.dim)),
      ...error ? lines(error, paint.red) : [],
    ]);
    const parts = spans.filter(({ parentId }) => parentId === id).sort((a, b) => a.startMs - b.startMs);
    for (const part of parts) {
      add(part, depth + 1, { ...span, startMs }, part.node === node ? startMs - span.startMs : 0);
    }
  };
  for (const root of roots) add(root, 0, null, 0);
  const [heading, ...steps] = table(paint, ["step", "node", ">start ms", ">took ms", ""], rows).split(
    /(?<=\n)/,
  );
  return heading + steps.map((step, at) => step + below[at]!.join("")).join("");
}

/** The start time at which to draw a span. If clock skew puts it outside its parent span, it is moved inside. */
function withinParent({ startMs, durationMs }: Span, parent: Span | null): number {
  if (parent === null) return startMs;
  if (startMs <= parent.startMs + parent.durationMs) return Math.max(startMs, parent.startMs);
  return parent.startMs + Math.max(0, parent.durationMs - durationMs);
}
