/** Answers `top`: asks all members for a sample of their calls (`actors/kv/call_sampler.ts`), and adds these up. */

import { ifExpected } from "../../storage/util/expected.ts";
import {
  hottestRows,
  slowestCalls,
  TOP_TIMEOUT_MS,
  type TopRates,
  type TopReport,
} from "../messages/top_protocol.ts";
import type { Operator } from "./options.ts";
import { clusterState } from "./views.ts";

/**
 * The maximum number of rows in each table of the report. It leaves room for the top ten by calls and the top ten by
 * bytes.
 */
const ROWS = 20;
const ASK_MEMBER = { timeoutMs: TOP_TIMEOUT_MS / 2 };

/** The counts of a member that has not taken a sample. */
export const NO_CALLS = { total: addUp([]), keys: [], tags: [], users: [] } as const;

export async function top(self: Operator): Promise<TopReport> {
  const { members } = await clusterState(self, self.options.current().ring);
  const answers = await Promise.all(members.map(async ({ id, address, liveness }) => {
    const operator = self.context.ref({ node: id, actor: "operator" });
    if (liveness === "down") return { address, sample: null };
    return { address, sample: await operator.ask("sampleCalls", {}, ASK_MEMBER).catch(ifExpected(null)) };
  }));
  const samples = answers.flatMap(({ sample }) => sample ?? []);
  const merge = (table: "keys" | "tags" | "users") => {
    const rows = samples.flatMap((sample) => sample[table]);
    const groups = Map.groupBy(rows, ({ name, database }) => `${database} ${name}`).values();
    return hottestRows(Array.from(groups, (same) => ({ ...same[0]!, ...addUp(same) })), ROWS);
  };
  const slow = answers.flatMap(({ address, sample }) =>
    sample?.slowest.map((call) => ({ member: address, ...call })) ?? []
  );
  return {
    members: members.length,
    silent: answers.filter(({ sample }) => sample === null).map(({ address }) => address),
    total: addUp(samples.map(({ total }) => total)),
    keys: merge("keys"),
    tags: merge("tags"),
    users: merge("users"),
    slowest: slowestCalls(slow, ROWS),
  };
}

function addUp(parts: readonly TopRates[]): TopRates {
  const sum = (rate: keyof TopRates) =>
    Math.round(10 * parts.reduce((sum, part) => sum + part[rate], 0)) / 10;
  return { callsPerS: sum("callsPerS"), bytesPerS: sum("bytesPerS"), failedPerS: sum("failedPerS") };
}
