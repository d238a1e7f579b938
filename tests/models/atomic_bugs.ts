/**
 * Deliberate bugs that the model of atomic changes must detect, which shows that its checker is effective. Each bug is
 * planted by replacing a function of the product or of the model's nodes.
 */

import * as batchModule from "../../actors/dynamo/atomic/batch.ts";
import * as changeModule from "../../actors/dynamo/atomic/change.ts";
import * as draftModule from "../../actors/dynamo/atomic/draft.ts";
import * as leaderModule from "../../actors/dynamo/atomic/leader.ts";
import * as readingModule from "../../actors/dynamo/atomic/reading.ts";
import * as unseenModule from "../../actors/dynamo/atomic/unseen.ts";
import * as conflictsModule from "../../actors/dynamo/object/conflicts.ts";
import { encodeContext } from "../../actors/dynamo/object/context.ts";
import * as mergeModule from "../../actors/dynamo/object/merge.ts";
import * as objectModule from "../../actors/dynamo/object/object.ts";
import * as winnerModule from "../../actors/dynamo/object/winner.ts";
import { substitute, substituteMethod } from "../../storage/util/testing/substitute.ts";
import { giveChangesOwnTime } from "../sim/planted/write_times.ts";
import { watchOnlyExistence, watchOnlyTheRead } from "../sim/planted/watch.ts";
import { AtomicNode, ModelHost, ModelLeader } from "./atomic_node.ts";
import { isSameObject, ModelStore, TERM_KEY } from "./atomic_store.ts";
import type { FaultMixName } from "./atomic_fault_mix.ts";

/** A planted bug, with the fault mix and seed of a history that exposes it. */
export interface ModelBug {
  readonly title: string;
  readonly faultMix: FaultMixName;
  readonly seed: number;
  /** The violation that the checker must report. The default is "not linearizable". */
  readonly rule?: string;
  plant(): void;
}

type Sibling = objectModule.Sibling;
type Reading = readingModule.MajorityReading;
const { NO_TERM, chooseWinner } = winnerModule;
const VANISHES = "an acknowledged value vanishes";

/** Plants a bug that alters the result of each quorum read by a leader, or by a client's linearizable read. */
function misread(who: "leader" | "reader", falsify: (reading: Reading) => Partial<Reading>): void {
  substituteMethod(AtomicNode.prototype, "read", (original) =>
    function* (this: AtomicNode, key, term) {
      const reading = yield* original.call(this, key, term);
      const isMeant = term !== "plain" && (term === null) === (who === "reader");
      return reading.ok && isMeant ? { ...reading, ...falsify(reading) } : reading;
    });
}

const trustPlainValue = ({ object, isEqual }: Reading) => ({
  isEqual: isEqual || chooseWinner(object?.siblings ?? [])?.ballot === undefined,
});

/** Plants a bug that alters the requests that nodes send to replicas. */
function misask(change: (request: Parameters<AtomicNode["ask"]>[0]) => object): void {
  substituteMethod(AtomicNode.prototype, "ask", (original) =>
    function (this: AtomicNode, request) {
      return original.call(this, { ...request, ...change(request) });
    });
}

/** Plants a bug that alters each version that a leader creates. */
function mischange(change: (version: Sibling, draft: draftModule.ChangeDraft) => Sibling): void {
  substitute(draftModule, (original) => ({
    createChange(held, draft, dot, wallMs) {
      const created = original.createChange(held, draft, dot, wallMs);
      if (!created.ok) return created;
      const siblings = created.object.siblings.map((sibling) =>
        sibling.dot === dot ? change(sibling, draft) : sibling
      );
      return { ...created, object: { ...created.object, siblings } };
    },
  }));
}

const bug = (
  title: string,
  faultMix: FaultMixName,
  seed: number,
  plant: () => void,
  rule?: string,
): ModelBug => ({
  title,
  faultMix,
  seed,
  plant,
  ...rule && { rule },
});

// deno-fmt-ignore
export const MODEL_BUGS: readonly ModelBug[] = [
  // Bugs in the handling of leaders' terms
  bug("a leader counts every answer, whatever term it names", "rivals", 1, () =>
    substitute(readingModule, () => ({ countsForRead: ({ ok }) => ok, countsForWrite: ({ ok }) => ok }))),
  bug("an acknowledgement counts although the replica knows a later term", "rivals", 2, () =>
    substitute(readingModule, () => ({ countsForWrite: ({ ok }) => ok }))),
  bug("the leader's read counts replicas that do not hold its term", "rivals", 19, () =>
    substitute(readingModule, () => ({ countsForRead: ({ ok }) => ok }))),
  bug("a replica that has lost its disk acknowledges before it is backfilled", "wipes", 326, () =>
    substituteMethod(ModelStore.prototype, "remembersTerm", () => () => true)),
  bug("a disk is set back, and nobody notices", "wipes", 1, () =>
    substituteMethod(ModelStore.prototype, "loseDisk", () => function (this: ModelStore) {
      this.restart(this.backup);
    })),
  bug("backfills and moves do not copy the term", "backfills", 1681, () =>
    substituteMethod(ModelStore.prototype, "copyFrom", (original) => function (this: ModelStore, records) {
      original.call(this, records.with(TERM_KEY, null));
    })),
  bug("during a move, a term goes only to the owners that serve reads", "fastMoves", 841, () =>
    misask(({ key, lists }) => key === TERM_KEY ? { lists: lists.slice(0, 1) } : {})),
  bug("a store goes on with its term after a restart", "restarts", 0, () => {
    const creators = new Map<string, ModelStore>();
    substituteMethod(ModelStore.prototype, "ownsTerm", (original) => function (this: ModelStore) {
      if (original.call(this)) creators.set(this.term, this);
      return creators.get(this.term) === this;
    });
  }),

  // Bugs in how a leader runs a batch of changes
  bug("after a batch was in doubt, the changes that wrote are tried again too", "reads", 1, () =>
    substituteMethod(batchModule.ChangeBatch.prototype, "hasWritten", () => () => false)),
  bug("the leader repeats a change after it has created its version", "reads", 1, () =>
    substitute(leaderModule, (original) => ({
      *commit(host, draft, ...rest) {
        const result = yield* original.commit(host, draft, ...rest);
        return result.ok ? result : { ...result, definite: true, otherTerm: draft.term };
      },
    }))),
  bug("a change joins a batch whose read has begun", "slowReads", 3, () =>
    substituteMethod(ModelLeader.prototype, "decide", (original) => function* (this: ModelLeader, host, queue) {
      const { term } = this.leadership;
      const early = term === null ? [] : [yield* host.read(term)];
      host.read = function* (now) {
        return now === term && early.pop() || (yield* ModelHost.prototype.read.call(host, now));
      };
      yield* original.call(this, host, queue);
    }), VANISHES),
  bug("the leader's read may leave out its own store", "oneLeader", 6, () => misask(() => ({ needsSelf: false }))),
  bug("the leader builds on a plain value that only one replica holds", "puts", 14, () =>
    misread("leader", trustPlainValue), VANISHES),

  // Bugs in blind changes, which overwrite a key without reading it first
  bug("every batch skips the read, and builds on the leader's own copy", "blindSets", 1, () =>
    substituteMethod(ModelHost.prototype, "read", () => function* (this: ModelHost, term) {
      const { store, world } = this.node;
      yield* world.sleep(1);
      const object = store.memory[this.index]!;
      return { ok: true, object, gcRound: world.announced, term, isEqual: true, needsLateCopy: false };
    })),
  bug("every change counts as blind", "blindFaults", 2, () =>
    substitute(changeModule, () => ({ isBlind: () => true }))),
  bug("a replica does not report the put that a blind SET has missed", "blindBesidePlain", 1, () =>
    substitute(unseenModule, () => ({ holdsUnseen: () => false })), "a put survives a SET"),
  bug("a batch that writes nothing skips the read", "blindSets", 21, () =>
    substituteMethod(batchModule.ChangeBatch.prototype, "overwrites", () => () => true)),

  // Bugs in linearizable reads
  bug("a leader answers a read from a version of an earlier term", "reads", 54, () =>
    misread("leader", () => ({ term: NO_TERM }))),
  bug("a reader trusts equal answers although a later term has begun", "reads", 80, () =>
    misread("reader", () => ({ term: NO_TERM }))),
  bug("a reader returns a plain value that only one replica holds", "puts", 1, () =>
    misread("reader", trustPlainValue), VANISHES),
  bug("a replica does not remember that a change came late", "reads", 23, () =>
    substitute(readingModule, () => ({ comesLate: () => false }))),
  bug("a replica answers from a record that is not synced", "crashes", 57, () =>
    substituteMethod(ModelStore.prototype, "whenDurable", () => function (this: ModelStore, _key, answer) {
      this.world.after(0, this.start, answer);
    })),
  bug("during a move, equal answers count as final", "moves", 246, () =>
    substitute(readingModule, () => ({ areEqual: (haveSameObject) => haveSameObject }))),
  bug("one answer from the other list is enough", "wideMoves", 254, () =>
    substitute(readingModule, ({ areEqual }) => ({
      areEqual: (haveSameObject, others, answers) => areEqual(haveSameObject, Math.min(1, others), answers),
    }))),
  bug("a timely answer with another object counts", "lateCopies", 145, () =>
    substituteMethod(AtomicNode.prototype, "summarize", (original) => function (this: AtomicNode, answers, ring) {
      const { needsLateCopy } = original.call(this, answers, ring);
      const isReader = answers.length === 3 && isSameObject(answers[0]!.object, answers[1]!.object) &&
        answers[2]!.from !== this.id;
      return { ...original.call(this, isReader ? answers.slice(0, 2) : answers, ring), needsLateCopy };
    })),

  // Bugs in choosing which of several concurrent versions wins
  bug("a change carries the present time in place of the write time of its base", "ties", 4, () =>
    mischange(({ inherited: _, ...rest }) => rest), VANISHES),
  bug("a change that replaces the value or finds none carries the present time", "lostLogouts", 2, giveChangesOwnTime,
    "a change undoes an overwrite"),
  bug("a set hides the changes that were made after it had failed", "failedSets", 21, () =>
    substitute(winnerModule, (original) => ({
      isHidden: (sibling, siblings) =>
        original.isHidden({ ...sibling, wallMs: winnerModule.writeTimeOf(sibling).wallMs }, siblings),
    })), VANISHES),
  bug("a change does not say that it has kept siblings", "siblings", 1, () =>
    mischange(({ keepsSiblings: _, ...rest }) => rest), VANISHES),
  bug("readers get losing ballots", "rivals", 1, () =>
    substitute(winnerModule, () => ({ isHidden: () => false })), "the ports disagree"),
  bug("readers get the sets that have lost", "overwrites", 3, () =>
    substitute(winnerModule, () => ({ hasLostTo: () => false })), "a set that has lost is shown"),
  bug("a set hides the puts that it has not seen", "markers", 1, () =>
    substitute(winnerModule, (original) => ({
      isHidden: (sibling, siblings) =>
        original.isHidden(sibling, siblings) || !sibling.isOverwrite && siblings.some(original.isPlainOverwrite),
    })), VANISHES),
  bug("a write that finds the key absent leaves no ballot", "failedChanges", 6, () =>
    substitute(readingModule, ({ isSettled }) => ({
      isSettled: (object, term) => object === null || isSettled(object, term),
    })), "a failed change returns"),
  bug("a write that finds nothing to do relies on a ballot of an earlier term", "idleWrites", 3, () =>
    substitute(readingModule, () => ({ isSettled: (object) => object !== null })), "a failed change returns"),
  bug("a plain write leaves no rewrite markers", "rewrites", 29, () =>
    substitute(objectModule, () => ({ withRewriteMarkers: (vector) => vector })), "a read undoes an update"),

  // Bugs in the expiry of values
  bug("a call finds a value expired, and no tombstone is written", "leases", 5, () =>
    substitute(readingModule, () => ({ needsTombstone: () => false }))),

  // Bugs in the causal contexts that clients use for compare-and-set
  bug("a rewrite forgets which version it repeats", "contexts", 1, () =>
    mischange(({ rewriteOf: _, ...rest }) => rest), "a valid context is refused"),
  bug("the context of a plain read does not name the change that it has shown", "contexts", 0, () =>
    substitute(conflictsModule, () => ({
      seenByReader: ({ vector }, { values }) => ({ vector, isAbsent: values.length === 0 }),
    }))),
  bug("a context from the middle of a batch covers the whole batch", "contexts", 2, () =>
    substituteMethod(batchModule.ChangeBatch.prototype, "outcome", (original) =>
      function (this: batchModule.ChangeBatch, index, created) {
        const outcome = original.call(this, index, created);
        if (!outcome.ok || created === null) return outcome;
        const { key, clusterId } = this.of;
        return { ...outcome, context: encodeContext({ vector: created.object.vector }, key, clusterId) };
      })),

  // Bugs in the Redis WATCH command
  bug("WATCH notices only that a key appears or disappears", "watches", 1, watchOnlyExistence),
  bug("WATCH misses an earlier write of the same batch", "watches", 1, watchOnlyTheRead),
  bug("WATCH misses that the key has expired", "lateWatches", 1, () =>
    substitute(changeModule, ({ decideEffect }) => ({
      decideEffect(change, input) {
        if (change.kind !== "commands" || !change.watched) return decideEffect(change, input);
        return decideEffect({ ...change, watched: { ...change.watched, exists: input.current !== null } }, input);
      },
    }))),

  // Bugs in how atomic changes interact with siblings and retried writes
  bug("a change replaces all siblings", "siblings", 1, () =>
    substitute(draftModule, () => ({ chooseKept: () => [] })), VANISHES),
  bug("a compare-and-set looks only at the winner", "siblings", 13, () =>
    substitute(batchModule, (original) => ({
      hasSeenAll: (seen, read) => original.hasSeenAll(seen, { ...read, siblings: [chooseWinner(read.siblings)!] }),
    })), VANISHES),
  bug("a compare-and-set that has joined siblings can become a losing ballot", "markers", 36, () =>
    mischange((sibling, { read, replacesAll }) => {
      const base = chooseWinner(read?.siblings ?? []);
      return replacesAll && base ? { ...sibling, inherited: winnerModule.writeTimeOf(base) } : sibling;
    }), VANISHES),
  bug("a change loses to a put", "siblings", 1, () =>
    substitute(winnerModule, () => ({
      isHidden: (sibling, siblings) => sibling.ballot !== undefined && sibling !== chooseWinner(siblings),
    })), VANISHES),
  bug("a change keeps the request id of its base, so a retry marker abandons it", "markers", 1, () =>
    mischange((sibling, { read }) => ({
...sibling, requestId: (chooseWinner(read?.siblings ?? []) ?? sibling).requestId })),
    VANISHES),
  bug("a merge keeps the changes of its first object only", "markers", 1, () =>
    substitute(mergeModule, (original) => ({
      merge(a, b) {
        const { vector, siblings } = original.merge(a, b);
        return { vector, siblings: siblings.filter((sibling) => !sibling.ballot || a.siblings.includes(sibling)) };
      },
    })), "merge is no join"),
];
