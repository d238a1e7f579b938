/**
 * Planted bugs in `list`.
 *
 * @module
 */

import * as keyPages from "../../../actors/key_lister/key_pages.ts";
import * as cursorModule from "../../../actors/calls/list_cursor.ts";
import { Listings } from "../../../actors/replica_store/listings.ts";
import * as quorumsModule from "../../../actors/key_lister/partition_quorums.ts";
import { substitute, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { TAG } from "../plans/key_types.ts";
import type { Bug } from "./bug.ts";
import { fault, inRounds, type TimedCall, type WrittenPlan } from "./script.ts";

/** Plants a bug: if the owners have different versions of a key, a listing uses only one of them. */
export function fetchOneVersion(): void {
  substitute(keyPages, (original) => ({
    mergePages: (...given) => {
      const { keys, next } = original.mergePages(...given);
      return { keys: keys.map((entry) => ({ ...entry, objects: entry.objects.slice(0, 1) })), next };
    },
  }));
}

const KEYS = 4;

/**
 * Plans clients that repeat their scripts on four keys with the same tag. The storage engines scan only two keys at a
 * time, so that a listing needs several pages.
 */
function onTag(...scripts: readonly (readonly TimedCall[])[]): WrittenPlan {
  const clients = inRounds({ rounds: 20, everyMs: 500, keys: KEYS }, ...scripts);
  return { clients, isTagged: true, pageKeys: 2, replaces: true, timeoutMs: 5_000 };
}

/** Two clients list the keys repeatedly, and the first of them also overwrites the keys. */
const LISTING = onTag([["put", 0], ["list", 300]], [["list", 50], ["list", 300]]);

/** Each node in turn is down for a while. As soon as it returns, clients list keys whose writes it has missed. */
const AWAY: WrittenPlan = {
  ...LISTING,
  faults: [0, 1, 2].map((node) => fault("kill", node, 1_000 + 3_000 * node, 1_500)),
};

/** Like {@link LISTING}, but on twelve keys without a tag in four partitions. */
const SPREAD: WrittenPlan = {
  clients: inRounds({ rounds: 24, everyMs: 400, keys: 12 }, [["put", 0]], [["list", 100], ["list", 300]]),
  ...{ isSpread: true, partitions: 4, replaces: true, timeoutMs: 5_000 },
};

/** Bugs in pages, cursors and quorums of listings. */
export const LISTING_BUGS: readonly Bug[] = [
  {
    name: "a listing skips the key at the end of each page",
    breaks: "a key that was there all the time is missing",
    plan: onTag([["put", 0], ["list", 300, { query: { prefix: TAG, limit: 2 } }]]),
    plant: () =>
      substitute(keyPages, (original) => ({
        keepExisting: (...given) => {
          const { keys, next } = original.keepExisting(...given);
          return { keys: next === null ? keys : keys.slice(0, -1), next };
        },
      })),
  },
  {
    name: "a listing's cursor loses its last byte",
    breaks: "the client that continues the listing gets keys again",
    plan: onTag(
      [["put", 0], ["list", 100, { query: { prefix: TAG, limit: 1 } }]],
      [["list", 300, { continues: true }]],
    ),
    plant: () =>
      substitute(
        cursorModule,
        ({ decodeCursor }) => ({ decodeCursor: (text) => decodeCursor(text)?.slice(0, -1) }),
      ),
  },
  {
    name: "a listing uses the answer of one owner, instead of R",
    breaks: "it misses acknowledged writes if this owner was away",
    plan: AWAY,
    isUnmended: true,
    plant: () =>
      substitute(keyPages, (original) => ({ mergePages: ([first]) => original.mergePages([first!]) })),
  },
  {
    name: "a listing shows the version of any owner, instead of merging them",
    breaks: "replaced and deleted values are shown",
    plan: AWAY,
    isUnmended: true,
    plant: fetchOneVersion,
  },
  {
    name: "a listing without a tag skips a partition",
    breaks: "the keys of this partition are missing",
    plan: SPREAD,
    plant: () =>
      substituteMethod(Listings.prototype, "list", (original) =>
        function (this: Listings, request) {
          const page = original.call(this, request);
          return request.partition === 3 ? { ...page, keys: [], next: null } : page;
        }),
  },
  {
    name: "a listing without a tag skips the partitions of a node that is down",
    breaks: "during an outage, it returns a short list instead of asking another owner",
    plan: {
      ...SPREAD,
      nodes: 5,
      faults: [1, 3].map((node) => fault("kill", node, 1_000 + 1_500 * node, 2_500)),
    },
    plant: () =>
      substitute(quorumsModule, (original) => ({
        countAnswer(assignment, page) {
          for (const quorum of page === null ? assignment.keys() : []) {
            quorum.answers.splice(0, Infinity, ...Array(quorum.needed).fill({ parts: [], refused: [] }));
          }
          return original.countAnswer(assignment, page);
        },
      })),
  },
];
