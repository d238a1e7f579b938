/**
 * Shows that the assertions of the product can fail, and what happens then. Each test plants a bug, or calls a function
 * as no correct caller would.
 */

import { encodeObject } from "../../../actors/dynamo/object/codec.ts";
import { merge } from "../../../actors/dynamo/object/merge.ts";
import { createVersion, type StoredObject } from "../../../actors/dynamo/object/object.ts";
import * as vectors from "../../../actors/dynamo/object/version_vector.ts";
import { GcRounds, NO_ROUNDS, type Rounds } from "../../../actors/dynamo/recovery/gc_rounds.ts";
import * as trust from "../../../actors/dynamo/recovery/trust.ts";
import { beginChange, nextRing } from "../../../actors/dynamo/ring/moves.ts";
import { assertVoteKept, createAcceptor, unchanged } from "../../../actors/dynamo/ring/paxos.ts";
import { Proposal } from "../../../actors/dynamo/ring/proposal.ts";
import { id, ringOf } from "../../../actors/dynamo/ring/testing/rings.ts";
import { testTrust } from "../../../actors/node/testing/trust.ts";
import { CRASHED } from "../../../actors/runtime/cell.ts";
import type { LogLine } from "../../../storage/env/simulated/simulation.ts";
import { EngineError } from "../../../storage/engine/engine.ts";
import * as files from "../../../storage/engine/files.ts";
import { openJournal } from "../../../storage/journal/journal.ts";
import { simulatedWorld } from "../../../storage/testing/worlds.ts";
import { ASSERTION_FAILED, isFailedAssertion } from "../../../storage/util/assert.ts";
import { assert, assertEquals, assertRejects, assertThrows } from "../../../storage/util/testing/assert.ts";
import {
  removeSubstitutes,
  substitute,
  testWithSubstitutes,
} from "../../../storage/util/testing/substitute.ts";
import { completePlan } from "../planted/script.ts";
import { APART } from "../planted/timetable.ts";
import { simulate } from "../simulate.ts";

const KEEP = { keepsAssertions: true };
const RING = ringOf(3);
const BALLOT = { round: 2, proposal: id(1) };

function fails(task: () => unknown, message: string): void {
  assert(isFailedAssertion(assertThrows(task, Error, message)));
}

/** Returns the object `local` after a writer has added its first version, without a context. */
function written(local: StoredObject | null, writer: number): StoredObject {
  const dot = { writerId: id(writer), counter: 1 };
  const write = { context: [], value: null, crc32c: 0, requestId: id(10 + writer), wallMs: 0, dot };
  const outcome = createVersion(local, write);
  assert(outcome.ok);
  return outcome.object;
}

testWithSubstitutes("assertions: a write or a merge must not forget versions", () => {
  const [first, second] = [written(null, 1), written(null, 2)];
  substitute(vectors, () => ({ join: (_, b) => b }), KEEP);
  fails(() => written(first, 2), "a write makes the object forget versions");
  fails(() => merge(first, second), "a merge forgets versions");
});

testWithSubstitutes("assertions: they are off while a bug is planted, unless the test keeps them", () => {
  const [first, second] = [written(null, 1), written(null, 2)];
  substitute(vectors, () => ({ join: (_, b) => b }));
  assertEquals(merge(first, second).vector, second.vector);
  removeSubstitutes();
  fails(() => encodeObject({ ...first, vector: [] }), "does not cover");
});

Deno.test("assertions: an object that could not be decoded again is not encoded", () => {
  const { vector, siblings: [sibling] } = written(null, 1);
  fails(() => encodeObject({ vector, siblings: [sibling!, sibling!] }), "two have the same dot");
  const ahead = { ...sibling!, dot: { ...sibling!.dot, counter: 2 } };
  fails(() => encodeObject({ vector, siblings: [ahead] }), "does not cover a sibling");
});

Deno.test("assertions: a member keeps its word in a vote, and a proposer votes on the next epoch", () => {
  const accepted = { ballot: BALLOT, ring: unchanged(RING) };
  const voted = { ring: RING, promised: BALLOT, accepted, fenced: BALLOT };
  fails(() => assertVoteKept(voted, { ...voted, promised: { ...BALLOT, round: 1 } }), "takes back a promise");
  fails(() => assertVoteKept(voted, { ...voted, accepted: null }), "discarded the proposed ring");
  fails(() => assertVoteKept(voted, { ...voted, fenced: null }), "unblocks writes");
  fails(() => assertVoteKept(createAcceptor(accepted.ring), voted), "older ring");
  assertVoteKept(voted, createAcceptor(accepted.ring));
  fails(() => new Proposal({ ring: RING, next: RING, fence: false, ballot: BALLOT }), "next epoch");
});

Deno.test("assertions: membership changes do not overlap, and remove no owner", () => {
  const transition = { joining: [], leaving: [id(1)], gone: [id(1)] };
  const changing = { ...RING, change: { ...transition, since: RING.epoch, moves: [] } };
  fails(() => beginChange(changing, unchanged(RING), transition), "another one is under way");
  fails(() => nextRing(changing, new Map()), "removed while it owns a partition");
});

Deno.test("assertions: a GC round is closed only after it was announced, but numbers from a disk or a peer fail none", async () => {
  const create = (known: Rounds, rounds: trust.SavedTrust["rounds"] = "sure") => {
    const options = { node: id(1), known, trust: testTrust({ rounds }), members: () => [id(1), id(2)] };
    return new GcRounds({ ...options, save: () => Promise.resolve() });
  };
  const buggy = Object.defineProperty(create(NO_ROUNDS), "announced", { value: 5 });
  assert(isFailedAssertion(await assertRejects(() => buggy.close(5), Error, "out of order")));
  const disordered = { announced: 1, closed: 2, sealed: 9 };
  assert(await create(disordered).announce(3));
  create(NO_ROUNDS, "new").hear(id(2), { ...disordered, isSure: true });
});

testWithSubstitutes("assertions: a doubt about the data directory ends only by its own event", () => {
  const forget = (known: trust.TrustEvidence) => ({ ...known, ...trust.FULL_TRUST });
  substitute(trust, () => ({ after: forget }), KEEP);
  const note = (doubt: Partial<trust.SavedTrust>) => () => testTrust(doubt).note({ kind: "comparedRounds" });
  fails(note({ remembersVotes: false }), "votes again");
  fails(note({ rounds: "doubted" }), "has not learned");
  fails(note({ missing: "last" }), "without a backfill");
  fails(note({ outdated: "all" }), "older copy");
});

testWithSubstitutes(
  "assertions: a journal that has lost its place in the file acknowledges nothing more",
  async () => {
    const world = simulatedWorld(1);
    const journal = await world.settle(openJournal({ ...world.place(), sync: "always" }, () => true));
    substitute(files, (original) => ({ writeAll: (...all) => original.writeAll(...all) - 8 }), KEEP);
    const append = () => world.settle(journal.append(1, [Uint8Array.of(1)]));
    const error = await assertRejects(append, EngineError, "acknowledged before it is durable");
    assert(error.code === "poisoned" && isFailedAssertion(error));
    assertEquals(journal.refusal, error);
  },
);

testWithSubstitutes(
  "assertions: a failed one restarts its actor, and fails the history with a finding of its own",
  async () => {
    let hasStruck = false;
    substitute(vectors, (original) => ({
      join(a, b) {
        if (hasStruck || original.descends(b, a)) return original.join(a, b);
        // Trigger the bug only in a merge, where a failed assertion crashes the actor. While a new version is being
        // created, it would fail just that write.
        if (!new Error().stack!.includes("merge.ts")) return original.join(a, b);
        hasStruck = true;
        return b;
      },
    }), KEEP);
    const lines: LogLine[] = [];
    const { violations } = await simulate(completePlan(APART, 1), { onLog: (line) => lines.push(line) });
    assertEquals(violations.map(({ checker }) => checker), [ASSERTION_FAILED]);
    const crash = lines.find(({ message }) => message === CRASHED)!;
    const restart = lines.find(({ message, node }) => message === "restarted" && node === crash.node);
    assert(String(restart?.fields["children"]).includes(String(crash.fields["actor"])));
  },
);
