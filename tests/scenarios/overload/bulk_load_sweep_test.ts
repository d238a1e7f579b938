/**
 * Bulk loads write faster than the disks can sustain. The stores must throttle the writers instead of failing their
 * writes, and the data must be readable afterwards.
 *
 * The tests run a list of fixed cases, and then randomly generated ones. `BULK_CASES=200` runs more random cases, and
 * `BULK_SEED` sets their first seed.
 */

import { assert } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { type BulkCase, drawCase, playCase, PORTS } from "../helpers/bulk_load_sweep.ts";

const CASES = Number(Deno.env.get("BULK_CASES") ?? (IS_DAY ? 4 : 30));
const FIRST_SEED = Number(Deno.env.get("BULK_SEED") ?? Math.floor(Math.random() * 1e9));

// deno-fmt-ignore
const KNOWN_CASES: Record<string, BulkCase> = {
  "a setMany on five nodes is not sloppy": {
    seed: 1, nodes: 5, engine: "lsm", port: "native", valueBytes: 5_000,
    memtableBytes: 300_000, diskBytesPerS: 2_500_000, fastNodes: 0, loaders: 1, depth: 128,
  },
  "16 pipelines of 2,000 bytes get no error": {
    seed: 1, nodes: 1, engine: "lsm", port: "redis", valueBytes: 2_000,
    memtableBytes: 1_600_000, diskBytesPerS: 3_000_000, fastNodes: 0, loaders: 16, depth: 32,
  },
  "a bystander takes terms beside a load of values as small as its own": {
    seed: 1, nodes: 1, engine: "lsm", port: "native", valueBytes: 100,
    memtableBytes: 20_000, diskBytesPerS: 190_000, fastNodes: 0, loaders: 2, depth: 128,
  },
  "the one slow node of five fails no SET while the others repair it": {
    seed: 648315731, nodes: 5, engine: "lsm", port: "redis", valueBytes: 371,
    memtableBytes: 39_075, diskBytesPerS: 100_000, fastNodes: 4, loaders: 8, depth: 8,
  },
};

for (let seed = 1; seed <= 6; seed++) {
  // deno-fmt-ignore
  KNOWN_CASES[`a leader whose log falls far behind the others fails no SET (seed ${seed})`] = {
    seed, nodes: 3, engine: "bitcask", port: "redis", valueBytes: 5_600,
    memtableBytes: 640_000, diskBytesPerS: 1_740_000, fastNodes: 2, loaders: 14, depth: 8,
  };
}

for (const seed of [1, 220329275]) {
  // deno-fmt-ignore
  KNOWN_CASES[`a write is not passed on to the fallbacks while all its owners compact (seed ${seed})`] = {
    seed, nodes: 5, engine: "lsm", port: "native", valueBytes: 1_345,
    memtableBytes: 65_780, diskBytesPerS: 100_000, fastNodes: 0, loaders: 15, depth: 1,
  };
}

for (const seed of [28, 43, 531198061]) {
  // deno-fmt-ignore
  KNOWN_CASES[`fresh writes do not starve older ones in the burst after a compaction (seed ${seed})`] = {
    seed, nodes: 1, engine: "lsm", port: "redis", valueBytes: 123,
    memtableBytes: 12_831, diskBytesPerS: 100_000, fastNodes: 0, loaders: 4, depth: 32,
  };
}

for (const port of PORTS) {
  // deno-fmt-ignore
  KNOWN_CASES[`eight ${port} clients share a key beside a load, and no write fails`] = {
    seed: 1, nodes: 3, engine: "lsm", port: "native", valueBytes: 5_000, memtableBytes: 200_000,
    diskBytesPerS: 1_800_000, fastNodes: 0, loaders: 1, depth: 128, sharedKey: { port, clients: 8 },
  };
  for (const engine of ["bitcask", "memory"] as const) {
    // deno-fmt-ignore
    KNOWN_CASES[`16 ${port} clients each overwrite their own key in ${engine}, and no write fails`] = {
      seed: 1, nodes: 1, engine, port, valueBytes: 20_000, memtableBytes: 400_000,
      diskBytesPerS: 500_000, fastNodes: 0, loaders: 16, depth: 1, keysPerLoader: 1,
    };
  }
}

for (const engine of ["lsm", "bitcask", "memory"] as const) {
  for (const timeoutMs of [1_000, 2_000, 3_000]) {
    // deno-fmt-ignore
    KNOWN_CASES[`a load with a timeout of ${timeoutMs} ms fails no write of other clients in ${engine}`] = {
      seed: 1, nodes: 3, engine, port: "native", valueBytes: 5_000, memtableBytes: 200_000, timeoutMs,
      diskBytesPerS: 1_000_000, fastNodes: 0, loaders: 4, depth: 10, sharedKey: { port: "native", clients: 2 },
    };
  }
}

for (const seed of IS_DAY ? [] : [1, 408815034]) {
  // deno-fmt-ignore
  KNOWN_CASES[`the backlog of groups that were too slow fails no SET (seed ${seed})`] = {
    seed, nodes: 5, engine: "lsm", port: "redis", valueBytes: 169,
    memtableBytes: 28_072, diskBytesPerS: 369_368, fastNodes: 0, loaders: 9, depth: 32,
  };
}

for (const [title, bulkCase] of Object.entries(KNOWN_CASES)) {
  Deno.test(`bulk load: ${title}`, async () => {
    const { refused } = await playCase(bulkCase);
    assert(refused > 0, "the load has not reached the throttle");
  });
}

Deno.test("fresh bulk loads get no error, are not sloppy, and are read back", async (test) => {
  let throttled = 0;
  for (let seed = FIRST_SEED; seed < FIRST_SEED + CASES; seed++) {
    const bulkCase = drawCase(seed);
    await test.step(JSON.stringify(bulkCase), async () => {
      const { refused } = await playCase(bulkCase);
      if (refused > 0) throttled++;
    });
  }
  const summary = `${throttled} of ${CASES} cases have reached the throttle`;
  // deno-lint-ignore no-console
  if (Deno.env.has("BULK_CASES")) console.log(summary);
  // A few cases may all be light ones by chance.
  assert(CASES < 20 || throttled >= CASES / 2, summary);
});
