/**
 * Planted bugs of the store: it acknowledges writes that are not durable, or serves data after a loss.
 *
 * @module
 */

import { type Engine, EngineError, type EngineErrorCode } from "../../../storage/engine/engine.ts";
import {
  decodeRecordHeader,
  putRecordHeader,
  RECORD_HEADER_BYTES,
  recordBytes,
  SEGMENT_HEADER_BYTES,
} from "../../../storage/journal/format.ts";
import { listSegments, readHeader, segmentPath } from "../../../storage/journal/segments.ts";
import { withChanges } from "../../../storage/testing/with_changes.ts";
import { preferenceList } from "../../../actors/dynamo/ring/ring.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import type { DiskFile } from "../../../storage/env/environment.ts";
import { ALL_WRITE, type Bug, ONE_OF_TWO, type Plant, SHORT_MS, TWO_OF_THREE } from "./bug.ts";
import { rotten, wipedAlone, wipedBesideStale } from "./timetable.ts";
import { openEngine } from "../../../storage/open.ts";
import { opening } from "../engines.ts";
import * as trustModule from "../../../actors/dynamo/recovery/trust.ts";
import * as objectModule from "../../../actors/dynamo/object/object.ts";
import * as refillerModule from "../../../actors/repair/refiller.ts";
import { substitute, substituteIn } from "../../../storage/util/testing/substitute.ts";

/** From this size on, a record is written without copying it first. */
const LARGE_BYTES = 32 * 1024;

/** Lets every node open the store for its own data with `open`. */
function openingData(open: typeof openEngine): Plant {
  return { internals: opening("data", open) };
}

/** Lets every node judge its store by wrong facts. */
function believing(wrong: Partial<trustModule.StoreFacts>): void {
  substitute(
    trustModule,
    (honest) => ({ mayHaveLost: (facts) => honest.mayHaveLost({ ...facts, ...wrong }) }),
  );
}

/** Replaces methods of the engine of every node. */
function engine(change: (engine: Engine) => Partial<Engine>): Plant {
  return openingData(async (name, options) => {
    const honest = await openEngine(name, options);
    return withChanges(honest, change(honest));
  });
}

/** Acknowledges the writes that an engine refuses for this reason. */
function acknowledging(reason: EngineErrorCode): Plant {
  const pretend = (error: unknown) => {
    if (!(error instanceof EngineError && error.code === reason)) throw error;
  };
  return engine((honest) => ({
    write: (changes) => {
      try {
        return honest.write(changes).catch(pretend);
      } catch (error) {
        pretend(error);
        return Promise.resolve();
      }
    },
  }));
}

/** Replace the checksum of every record by the one that fits its present payload. */
function forgeChecksums(file: DiskFile): void {
  const header = readHeader(file);
  if (header === null) return;
  const bytes = new Uint8Array(file.size());
  file.read(bytes, 0);
  for (let at = SEGMENT_HEADER_BYTES; at + RECORD_HEADER_BYTES <= bytes.length;) {
    const record = decodeRecordHeader(header.seed, at, bytes, at);
    if (record === null) return;
    const payload = bytes.subarray(at + RECORD_HEADER_BYTES, at + RECORD_HEADER_BYTES + record.payloadBytes);
    putRecordHeader(header.seed, at, bytes, at, { ...record, payloadCrc: crc32c(payload) });
    if (payload.length === record.payloadBytes) file.write(bytes.subarray(at, at + RECORD_HEADER_BYTES), at);
    at += recordBytes(record.payloadBytes);
  }
}

/** Opens a journal as if payloads had no checksums. */
const openUnverified: typeof openEngine = (name, options) => {
  const { disk, directory } = options;
  if (disk.exists(directory)) {
    for (const number of listSegments(disk, directory).numbers) {
      const file = disk.open(segmentPath(directory, number), { write: true });
      forgeChecksums(file);
      file.close();
    }
  }
  return openEngine(name, options);
};

/** Acknowledges a write that arrives during a sync as soon as that sync is done. */
function acknowledgingTogether(honest: Engine): Partial<Engine> {
  let underWay: Promise<void> | null = null;
  return {
    write(changes) {
      const durable = honest.write(changes);
      const acknowledged = underWay ?? durable;
      underWay = durable;
      const end = () => {
        if (underWay === durable) underWay = null;
      };
      durable.then(end, end);
      return acknowledged;
    },
  };
}

/** Bugs in engines, and in recovery after a loss of data. */
export const STORE_BUGS: readonly Bug[] = [
  {
    name: "a write is acknowledged before the sync",
    breaks: "a power cut takes acknowledged writes",
    plan: { faults: ["power", "all-power"], forMs: SHORT_MS, from: 5 },
    plant: () =>
      openingData((name, options) => openEngine(name, { ...options, sync: { intervalMs: 1_000 } })),
  },
  {
    name: "a large record is acknowledged before the sync",
    breaks: "a power cut within the next millisecond takes an acknowledged write",
    plan: { kind: "large" },
    plant: () =>
      engine((honest) => ({
        write: (changes) => {
          const durable = honest.write(changes);
          return changes.some(({ record }) => (record?.length ?? 0) > LARGE_BYTES)
            ? Promise.resolve()
            : durable;
        },
      })),
  },
  {
    name: "a write is acknowledged although the sync failed",
    breaks: "a replica that can no longer store anything counts towards W (PostgreSQL's fsyncgate)",
    plan: { faults: ["sync-error"], quorum: ONE_OF_TWO, forMs: SHORT_MS },
    plant: () => acknowledging("poisoned"),
  },
  {
    name: "a write is acknowledged although the disk is full",
    breaks: "a replica that did not store the write counts towards W",
    plan: { faults: ["no-space"], quorum: ALL_WRITE, forMs: SHORT_MS },
    hasNoReserve: true,
    plant: () => acknowledging("full"),
  },
  {
    name: "a sync also acknowledges writes that arrived after it began",
    breaks: "the second of two groups of writes is acknowledged too early; mixed histories do not show it",
    plan: { kind: "bursts" },
    plant: () => engine(acknowledgingTogether),
  },
  {
    name: "checksums are not verified when a store is opened",
    breaks: "a flipped bit becomes a value, a version or a key (bitcask)",
    plan: { faults: [], ops: 60, adjust: rotten },
    plant: () => {
      substituteIn("replica_store/records.ts", objectModule, { verifyValues: () => true });
      return openingData(openUnverified);
    },
  },
  {
    name: "a wiped store is taken for a complete one",
    breaks: "the store answers that its keys do not exist (FAULTS 51)",
    plan: { faults: ["wipe"], quorum: ONE_OF_TWO, forMs: SHORT_MS },
    plant: () => believing({ isTheSame: true }),
  },
  {
    name: "a restarted store forgets that it has not fetched all lost data yet",
    breaks: "a store with half of its data counts as complete",
    plan: { faults: [], quorum: ONE_OF_TWO, adjust: wipedAlone },
    plant: () => believing({ wasIncomplete: false }),
  },
  {
    name: "reading through a partition ends after the first page",
    breaks: "the keys after it are neither copied nor compared",
    plan: { kind: "pages", faults: ["wipe"], quorum: ONE_OF_TWO },
    plant: () =>
      engine((honest) => ({ scan: async (options) => ({ ...await honest.scan(options), done: true }) })),
  },
  {
    name: "a store fetches lost data from only one of the other owners",
    breaks: "an acknowledged write may be on another owner only",
    plan: { faults: [], quorum: TWO_OF_THREE, adjust: wipedBesideStale, from: 14 },
    plant: () =>
      substitute(refillerModule, () => ({
        chooseSources: (ring, losses, node) =>
          losses.map(({ partition }) =>
            preferenceList(ring, partition).map(({ id }) => id).filter((id) => id !== node).slice(0, 1)
          ),
      })),
  },
];
