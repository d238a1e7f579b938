import * as fc from "fast-check";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import type { Damage } from "../../../storage/engine/engine.ts";
import type { MetadataEntry } from "../../node/node_journal.ts";
import { CONFIRMED, testTrust } from "../../node/testing/trust.ts";
import {
  after,
  atStart,
  decideTrust,
  duringBackup,
  FULL_TRUST,
  inNewCluster,
  NO_TRUST,
  type SavedTrust,
  type TrustEvent,
  type TrustEvidence,
  trustInStore,
} from "./trust.ts";
import { JournalTrustKeeper } from "../../node/trust_keeper.ts";
import { savedTrust, trustRecord } from "../../node/trust_record.ts";

const FOUND = { others: ["a", "b"], gone: [], isJoining: false, isCopy: false, hasRounds: true };
const COMPARED = { kind: "comparedRounds" } as const;
const accepted = (member: string) => ({ kind: "accepted", member }) as const;
const trustAfter = (known: TrustEvidence, ...events: TrustEvent[]) =>
  decideTrust(events.reduce(after, known));

function read(record: readonly MetadataEntry[]): SavedTrust {
  const metadata = new Map(record);
  return savedTrust({ get: (name) => metadata.get(name) ?? null });
}

Deno.test("trust in the data directory: a node serves data only after a handshake and gossip with other members, unless it is the only member", () => {
  const started = atStart(FULL_TRUST, FOUND);
  const histories = [[], [accepted("a")], [COMPARED], [COMPARED, accepted("b")]];
  assertEquals(histories.map((events) => trustAfter(started, ...events).isConfirmed), [
    false,
    false,
    false,
    true,
  ]);
  assertEquals(histories.map((events) => trustAfter(started, ...events).mayTake), [
    false,
    false,
    false,
    true,
  ]);
  const ring = (...others: string[]) =>
    ({ kind: "ring", others, gone: [], isJoining: false, isOtherCluster: false }) as const;
  assert(trustAfter(started, ring()).isConfirmed, "all other members were removed");
  assert(
    trustAfter(atStart(FULL_TRUST, { ...FOUND, others: [] }), ring("a")).isConfirmed,
    "it started alone",
  );
});

Deno.test("trust in the data directory: after the directory is moved, the node serves once all members accept it, and votes on rings once this is saved", () => {
  const moved = after(atStart(FULL_TRUST, { ...FOUND, isCopy: true }), COMPARED);
  const claims = (...events: TrustEvent[]) => {
    const { isConfirmed, mayVote } = trustAfter(moved, ...events);
    return [isConfirmed, mayVote];
  };
  assertEquals(claims(accepted("a"), accepted("a")), [false, false]);
  assertEquals(claims(accepted("a"), accepted("b")), [true, false]);
  assertEquals(claims(accepted("a"), accepted("b"), { kind: "settled" }), [true, true]);
});

Deno.test("trust in the data directory: a node on an outdated copy stops voting, serving and accepting data, and regains each ability separately", () => {
  const nothing = {
    mayVote: false,
    missing: "any",
    lost: [],
    outdated: "all",
    isConfirmed: false,
    knowsCollected: false,
    isLearningRounds: true,
    mayTake: false,
  } as const;
  for (const kind of ["forgotStart", "missedRound"] as const) {
    const older = after(CONFIRMED, { kind });
    assertEquals(decideTrust(older), nothing);
    assertEquals(trustAfter(older, { kind: "voteRestored" }), { ...nothing, mayVote: true });
    const checked = after(older, { kind: "storeChecked", missing: "any", outdated: [4] });
    assertEquals(decideTrust(checked), { ...nothing, outdated: [4], isConfirmed: true });
    const rest: TrustEvent[] = [
      { kind: "learnedRounds" },
      { kind: "outdated", partitions: [] },
      { kind: "backfilled" },
    ];
    assertEquals(trustAfter(checked, ...rest), { ...decideTrust(CONFIRMED), mayVote: false });
  }
});

Deno.test("trust in the data directory: if the directory is an outdated copy, the store's reports of repairs are ignored until it has checked all partitions", () => {
  const older = after(CONFIRMED, { kind: "forgotStart" });
  assertEquals(
    trustAfter(older, { kind: "backfilled" }, { kind: "outdated", partitions: [] }),
    decideTrust(older),
  );
});

Deno.test("trust in the data directory: a joining node may vote on rings after it missed a tombstone collection, but not if its journal lacks one of its starts", () => {
  const joining = after(CONFIRMED, {
    kind: "ring",
    others: ["a"],
    gone: [],
    isJoining: true,
    isOtherCluster: false,
  });
  assert(trustAfter(joining, { kind: "missedRound" }).mayVote);
  assert(!trustAfter(joining, { kind: "forgotStart" }, { kind: "missedRound" }).mayVote);
});

Deno.test("trust in the data directory: a node that does not know the latest tombstone collection accepts data if it is new, but not if it may have forgotten", () => {
  const claims = (known: TrustEvidence) => {
    const { knowsCollected, mayTake } = trustAfter(known, accepted("a"), COMPARED);
    return [knowsCollected, mayTake];
  };
  const doubted = { ...FULL_TRUST, rounds: "doubted" } as const;
  const entered = { kind: "ring", others: ["a"], gone: [], isJoining: true, isOtherCluster: true } as const;
  assertEquals(claims(atStart(FULL_TRUST, FOUND)), [true, true]);
  assertEquals(claims(atStart(FULL_TRUST, { ...FOUND, hasRounds: false })), [false, true]);
  assertEquals(claims(after(CONFIRMED, entered)), [false, true]);
  assertEquals(claims(atStart(doubted, { ...FOUND, hasRounds: false })), [false, false]);
  assertEquals(
    claims(atStart(doubted, { ...FOUND, others: [] })),
    [true, true],
    "the only member asks nobody",
  );
});

Deno.test("trust in the data directory: the state that is saved in the node's journal is read back unchanged", async () => {
  const saved = fc.record<SavedTrust>({
    remembersVotes: fc.boolean(),
    missing: fc.constantFrom("nothing", "last", "any"),
    lost: fc.array(fc.nat(65_535)),
    outdated: fc.oneof(fc.constant("all" as const), fc.array(fc.nat(65_535))),
    rounds: fc.constantFrom("sure", "new", "doubted"),
  });
  await fc.assert(fc.property(saved, (trust) => assertEquals(read(trustRecord(trust)), { ...trust })));
});

Deno.test("trust in the data directory: the saved state has the bytes given in FORMAT.md, and unknown bytes mean that the node may have forgotten anything", () => {
  const names = ["abstains", "not-whole", "unsure", "suspects"];
  const filled = (...bytes: number[]) => names.map((name): MetadataEntry => [name, Uint8Array.from(bytes)]);
  assertEquals(trustRecord(NO_TRUST), [...filled(1), ["lost", Uint8Array.of()]]);
  assertEquals(trustRecord({ ...FULL_TRUST, lost: [258] }), [...filled(), ["lost", Uint8Array.of(1, 2)]]);
  assertEquals(read([["lost", Uint8Array.of(9)]]), { ...FULL_TRUST, missing: "any" });
  assertEquals([read([]), read(filled(9))], [FULL_TRUST, NO_TRUST]);
  assertEquals(read(filled(2)), { ...NO_TRUST, missing: "last", rounds: "new" });
});

Deno.test("trust in the data directory: the whole state is saved in one journal record, and only when it has changed", async () => {
  const records: (readonly MetadataEntry[])[] = [];
  const trust = testTrust({ remembersVotes: false }, (record) => Promise.resolve(void records.push(record)));
  for (
    const event of [
      { kind: "lostWrites", partitions: [3] },
      { kind: "lostWrites", partitions: [3] },
      COMPARED,
      accepted("b"),
    ] as const
  ) {
    await trust.note(event);
  }
  assertEquals(records.map(read), [{ ...FULL_TRUST, remembersVotes: false, lost: [3] }]);
});

Deno.test("trust in the data directory: if saving the state fails, the next event saves it, together with the other unsaved journal entries", async () => {
  const records: (readonly MetadataEntry[])[] = [];
  let isFull = true;
  const trust = testTrust(
    {},
    (record) => isFull ? Promise.reject(new Error("full")) : Promise.resolve(void records.push(record)),
  );
  const rounds: MetadataEntry = ["rounds", Uint8Array.of(7)];
  await assertRejects(() => trust.note({ kind: "missedRound" }));
  await assertRejects(() => trust.save([rounds]));
  assert(!trust.now.mayVote, "the doubt holds although it was not saved");
  isFull = false;
  await trust.note(COMPARED);
  await trust.note({ kind: "learnedRounds" });
  assertEquals(records, [[rounds, ...trustRecord(NO_TRUST)], trustRecord({ ...NO_TRUST, rounds: "sure" })]);
});

Deno.test("trust in the data directory: if the node cannot save that all members have accepted its moved directory, it tries again", async () => {
  let tries = 0;
  const settle = () => ++tries === 1 ? Promise.reject(new Error("full")) : Promise.resolve();
  const trust = new JournalTrustKeeper(
    { ...CONFIRMED, isCopy: true, acceptedBy: [] },
    { setAll: () => Promise.resolve(), settle },
    () => {},
  );
  const states = [];
  for (const event of [COMPARED, accepted("other"), COMPARED, COMPARED]) {
    await trust.note(event);
    states.push([tries, trust.now.mayVote]);
  }
  assertEquals(states, [[0, false], [1, false], [2, true], [2, true]]);
});

Deno.test("trust in the data directory: if a store is damaged or was replaced, its data counts as incomplete or outdated", () => {
  const damage = (kind: Damage["kind"]): Damage => ({ kind, path: "", offset: 0, detail: "" });
  const store = { damage: [], partitions: [1, 2, 3], hadStore: true, isTheSame: true };
  const trustIn = (
    found: Partial<typeof store> | { damage: Damage[] },
    saved: Partial<SavedTrust> = {},
  ) => {
    const { missing, outdated } = trustInStore({ ...FULL_TRUST, ...saved }, { ...store, ...found });
    return [missing, outdated];
  };
  assertEquals(trustIn({}), ["nothing", []]);
  assertEquals(trustIn({ damage: [damage("rebuilt")] }), ["nothing", []]);
  assertEquals(trustIn({ damage: [damage("torn-tail")] }), ["last", []]);
  assertEquals(trustIn({ damage: [damage("corrupt")] }), ["any", [1, 2, 3]]);
  assertEquals(trustIn({ hadStore: false, isTheSame: false }), ["nothing", []], "the first start");
  assertEquals(trustIn({ isTheSame: false, partitions: [] }), ["any", []], "the store was wiped");
  assertEquals(trustIn({}, { missing: "last" }), ["last", []]);
  assertEquals(trustIn({ damage: [damage("torn-tail")] }, { missing: "any" }), ["any", []]);
  assertEquals(trustIn({}, { outdated: [2, 9] }), ["nothing", [2]], "the store no longer has partition 9");
  assertEquals(trustIn({}, { outdated: "all" }), ["nothing", [1, 2, 3]]);
});

Deno.test("trust in the data directory: a restored cluster doubts only the partitions that were lost during the backup", () => {
  const trust = duringBackup({ ...FULL_TRUST, lost: [2] }, duringBackup({ ...FULL_TRUST, lost: [1] }));
  assertEquals(inNewCluster(trust), { ...FULL_TRUST, lost: [1, 2] });
});
