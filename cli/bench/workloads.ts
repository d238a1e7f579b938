/**
 * The workloads of the Yahoo! Cloud Serving Benchmark, with which many stores are compared (B. F. Cooper et al.,
 * "Benchmarking cloud serving systems with YCSB", SoCC 2010). Workload F came later, with the YCSB program.
 */

import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import type { Random } from "../../storage/env/environment.ts";
import { isRequestFailure, type NodeClient } from "../common/node_client.ts";
import type { WorkloadRecords } from "./workload_records.ts";
import type { Send } from "./streams.ts";

export type Letter = "a" | "b" | "c" | "d" | "e" | "f";

export type BenchOperation = "read" | "read latest" | "update" | "insert" | "modify" | "scan";

export interface Workload {
  readonly name: string;
  /** The kinds of requests, each with its share in percent. */
  readonly mix: readonly (readonly [BenchOperation, number])[];
}

export const WORKLOADS: Readonly<Record<Letter, Workload>> = {
  a: { name: "A update heavy", mix: [["read", 50], ["update", 50]] },
  b: { name: "B read mostly", mix: [["read", 95], ["update", 5]] },
  c: { name: "C read only", mix: [["read", 100]] },
  d: { name: "D read latest", mix: [["read latest", 95], ["insert", 5]] },
  e: { name: "E short ranges", mix: [["scan", 95], ["insert", 5]] },
  f: { name: "F read-modify-write", mix: [["read", 50], ["modify", 50]] },
};

const MAX_SCANNED = 100;
const SCAN_MS = 4_000;

export interface BenchContext {
  /** A client that uses all members. */
  readonly client: NodeClient;
  /** A client for each member, for requests that only a certain member can answer. */
  readonly members: readonly NodeClient[];
  readonly partitions: number;
  readonly records: WorkloadRecords;
  readonly random: Random;
  readonly concurrency: number;
}

type BenchOutcome = { readonly ok: true } | { readonly ok: false; readonly code: string };

const SEND: Readonly<
  Record<BenchOperation, (stage: BenchContext, done: (outcome: BenchOutcome) => void) => void>
> = {
  read: ({ client, records }, done) => client.submitGet(records.any(), {}, done),
  "read latest": ({ client, records, concurrency }, done) =>
    client.submitGet(records.latest(concurrency), {}, done),
  // Overwrites a key without reading it first.
  update: ({ client, records }, done) =>
    client.submitPut(records.any(), records.value(), { replace: true }, done),
  insert: ({ client, records }, done) => client.submitPut(records.add(), records.value(), {}, done),
  // Reads a key and writes it back. The latency includes the read and the write.
  modify({ client, records }, done) {
    const key = records.any();
    client.submitGet(key, {}, (found) => {
      if (!found.ok) return done(found);
      client.submitPut(key, records.value(), { context: found.context }, done);
    });
  },
  // Lists the keys that follow a key, in the order in which the cluster keeps them, and reads them.
  scan(stage, done) {
    scan(stage).then(done, (error) => {
      if (!isRequestFailure(error)) throw error;
      done({ ok: false, code: error.code });
    });
  },
};

async function scan({ client, members, partitions, records, random }: BenchContext): Promise<BenchOutcome> {
  const after = records.any();
  const listed = await members[random.integer(members.length)]!.admin("keys", {
    place: { partition: partitionOf(after, partitions), after },
    prefix: new TextEncoder().encode(records.prefix),
    limit: 1 + random.integer(MAX_SCANNED),
    timeoutMs: SCAN_MS,
  });
  if (listed.ok) await Promise.all(listed.keys.map(({ key }) => client.get(key)));
  return listed;
}

export function createSender({ mix }: Workload, stage: BenchContext): Send {
  return (ended) => {
    let drawn = stage.random.integer(100);
    const [operation] = mix.find(([, share]) => {
      drawn -= share;
      return drawn < 0;
    })!;
    SEND[operation](stage, (outcome) => ended(operation, outcome.ok ? null : outcome.code));
  };
}
