/**
 * A planted bug in prefetching, which should only load data into memory: here a write uses the prefetched record even
 * though it has since changed. `actors/replica_store/prefetcher_test.ts` plants two more such bugs.
 *
 * @module
 */

import { Records } from "../../../actors/replica_store/records.ts";
import { substituteMethod } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { inRounds } from "./script.ts";

/** Bugs that show only if disk reads are slow, so that requests wait for their records to be prefetched. */
export const PREFETCH_BUGS: readonly Bug[] = [
  {
    name: "a write merges with a record that was prefetched before another write",
    breaks: "of two writes that wait for the same block, the first one is lost",
    plan: {
      engine: "bitcask",
      reads: { ms: 20, missPercent: 100 },
      clients: inRounds({ rounds: 8, everyMs: 400 }, [["put"]], ...Array(6).fill([["put", 150]])),
    },
    plant() {
      const ofPrefetch = new WeakMap<object, ReturnType<Records["recall"]>>();
      const ofMessage = new WeakMap<Uint8Array, ReturnType<Records["recall"]>>();
      substituteMethod(
        Records.prototype,
        "wantRecall",
        (want) =>
          function (this: Records, prefetch, partition, key) {
            want.call(this, prefetch, partition, key);
            if (!prefetch.hasBegun || prefetch.wantedBytes > 0) return;
            ofPrefetch.set(prefetch, ofPrefetch.get(prefetch) ?? this.read(partition, key));
            ofMessage.set(key, ofPrefetch.get(prefetch)!);
          },
      );
      substituteMethod(
        Records.prototype,
        "recall",
        (recall) =>
          function (this: Records, partition, key, isNeededAgain) {
            return ofMessage.get(key) ?? recall.call(this, partition, key, isNeededAgain);
          },
      );
    },
  },
];
