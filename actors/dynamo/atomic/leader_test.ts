/**
 * Tests the phases of a leader one by one, with a host that follows a script. `tests/models/` runs rival leaders.
 *
 * @module
 */

import * as fc from "fast-check";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeContext } from "../object/context.ts";
import { merge } from "../object/merge.ts";
import { withoutHistory } from "../object/pruning.ts";
import { ChangeBatch } from "./batch.ts";
import { NOTHING, type StoredObject } from "../object/object.ts";
import type { AtomicChange } from "./change.ts";
import { SETTLE } from "./change_layout.ts";
import { createChange, needsRead } from "./draft.ts";
import {
  decideBatch,
  LATE,
  type LeaderFailure,
  type LeaderHost,
  Leadership,
  NEEDS_READ,
  type Procedure,
  type WaitingChange,
} from "./leader.ts";
import { commands, redisTypes, repliesOf } from "./testing/commands.ts";
import { change, newDot, put, rewrite, termNumber, textsOf, winnerOf } from "./testing/versions.ts";

const READ = { kind: "read" } as const;
const ADD = { kind: "increment", amount: "1", isWhole: true } as const;
const CREATE_BY = 1_000;
const NO_MAJORITY: LeaderFailure = {
  ok: false,
  code: "quorum-unmet",
  message: "",
  definite: true,
  declined: "unable",
};
const RIVAL: LeaderFailure = { ...NO_MAJORITY, otherTerm: termNumber(5) };
const SILENT: LeaderFailure = { ok: false, code: "timeout", message: "", definite: false };

type Phase = "claim" | "term" | "read" | "create" | "key" | "pause" | "decide";

/**
 * For each kind of phase, what happens when the leader reaches it: a failure, or a function that runs before a success.
 */
type Script = Partial<Record<Phase, (LeaderFailure | (() => unknown) | undefined)[]>>;

/** A leader that has the term 1, and whose majority holds `held`. */
class ScriptedHost implements LeaderHost {
  readonly key = encodeUtf8("k");
  readonly clusterId = "c";
  readonly types = redisTypes();
  readonly leadership = Object.assign(new Leadership(), { term: termNumber(1) as string | null });
  term = termNumber(1);
  nowMs = 0;
  clusterMs: number | null = 100;
  isEqual = true;
  needsLateCopy = true;
  /** The round of tombstone collection of the last object that was sent. */
  sentRound = NaN;
  phases: Phase[] = [];

  constructor(public held: StoredObject | null, readonly script: Script = {}) {}

  now = () => this.nowMs;
  expectsMajority = () => true;
  wallMs = () => this.clusterMs;

  claimTerm: LeaderHost["claimTerm"] = (minTerm) =>
    this.#phase("claim", () => {
      if (minTerm > this.term) this.term = termNumber(parseInt(minTerm.slice(0, 16), 16) + 1);
      return { ok: true, term: this.term, object: NOTHING, gcRound: 0 } as const;
    });

  read: LeaderHost["read"] = (term) =>
    this.#phase(
      "read",
      () => ({
        ok: true,
        object: this.held,
        gcRound: 3,
        term,
        isEqual: this.isEqual,
        needsLateCopy: this.needsLateCopy,
      } as const),
    );

  create: LeaderHost["create"] = (draft, createBy) =>
    this.#phase("create", () => {
      if (this.nowMs >= createBy) return LATE;
      if (needsRead(this.held, draft)) return NEEDS_READ;
      const created = createChange(this.held, draft, newDot(), 0);
      assert(created.ok);
      this.held = created.object;
      return { ...created, gcRound: 4 };
    });

  write: LeaderHost["write"] = (what, { gcRound }) =>
    this.#phase(what, () => {
      this.sentRound = gcRound;
      return { ok: true } as const;
    });

  parked: WaitingChange[] = [];
  park: LeaderHost["park"] = (changes) => void this.parked.push(...changes);
  decide: LeaderHost["decide"] = () => this.#phase("decide", () => ({ ok: true } as const));

  *pause(): Procedure<void> {
    yield this.phases.push("pause");
  }

  *#phase<T>(phase: Phase, succeed: () => T): Procedure<T | LeaderFailure> {
    yield this.phases.push(phase);
    const scripted = this.script[phase]?.shift();
    if (typeof scripted === "object") return scripted;
    scripted?.();
    return succeed();
  }

  /** Makes one batch. Returns its phases, and the answer to each change. */
  run(...changes: (AtomicChange & { readonly createBy?: number })[]): [phases: string, ...answers: string[]] {
    const answers = changes.map((): string[] => []);
    this.phases = [];
    Array.from(decideBatch(
      this,
      this.leadership,
      changes.map((change, index) => ({
        change,
        createBy: change.createBy ?? CREATE_BY,
        done(outcome) {
          const text = outcome.ok
            ? outcome.answer
              ? (change.kind === "commands" ? repliesOf : decodeUtf8)(outcome.answer)
              : textsOf(outcome.values).join()
            : `${outcome.code}${outcome.definite ? "" : ", in doubt"}${outcome.declined ? ", declined" : ""}`;
          answers[index]!.push(text);
        },
      })),
    ));
    assert(answers.every(({ length }) => length === 1), "a change is not answered exactly once");
    return [this.phases.join(" "), ...answers.flat()];
  }
}

Deno.test("leader: it takes a term once, and then each batch costs one read and one write", () => {
  const host = new ScriptedHost(null);
  host.leadership.term = null;
  assertEquals(host.run(ADD, ADD), ["claim term read create key", "1", "2"]);
  assertEquals(host.run(ADD, READ, ADD), ["read create key", "3", "3", "4"]);
  assertEquals(host.sentRound, 3, "the object is as old as its oldest part");
});

/** A leader whose term a read has confirmed. */
function confirmedHost(held: StoredObject | null, script?: Script): ScriptedHost {
  const host = new ScriptedHost(held, script);
  host.leadership.confirmedAt = 0;
  return host;
}

Deno.test("leader: a batch of blind changes skips the read, and replaces the leader's own copy", () => {
  for (
    const line of ["SET k v", "set k v ex 9", "SET k v PXAT 900", "SETEX k 9 v", "PSETEX k 9 v", "MSET k v"]
  ) {
    const host = confirmedHost(change(null, "old"));
    assertEquals(host.run(commands("SET k u"), commands(line)), ["create key", "+OK", "+OK"]);
    assertEquals([textsOf(host.held!.siblings), host.sentRound], [["v"], 4]);
  }
});

Deno.test("leader: one change that looks at the key makes the whole batch read", () => {
  const options = ["NX", "XX", "GET", "KEEPTTL", "IFEQ 1", "IFEQ ex", "EX 9 NX", "NX GET", "GET EX 9"];
  const lines = [
    ...options.map((option) => `SET k 2 ${option}`),
    "SETNX k 2",
    "MSETNX k 2",
    "GETSET k 2",
    "DEL k",
  ];
  const watched = { ...commands("SET k 2"), watched: { context: new Uint8Array(0), exists: false } };
  const others = [READ, ADD, watched, commands("GET k", "SET k 2"), ...lines.map((line) => commands(line))];
  for (const other of others) {
    assertEquals(confirmedHost(change(null, "1")).run(other, commands("SET k 3"))[0], "read create key");
  }
});

Deno.test("leader: a blind batch reads if it writes nothing, or its copy has a plain write or a later ballot", () => {
  const phasesOf = (held: StoredObject, line: string) => confirmedHost(held).run(commands(line))[0];
  assertEquals(phasesOf(change(null, "1"), "SET k v EX 0"), "read claim");
  assertEquals(phasesOf(put(null, "1"), "SET k v"), "create read create key");
  const later = change(null, "1", { term: termNumber(5) });
  assertEquals(phasesOf(later, "SET k v"), "create read claim term read create key");
});

Deno.test("leader: after a blind change has ended in doubt, the next ones read until a majority answers", () => {
  const host = confirmedHost(null, { key: [NO_MAJORITY], read: [NO_MAJORITY] });
  assertEquals([1, 2, 3, 4].map(() => host.run(commands("SET k v"))), [
    ["create key", "timeout, in doubt"],
    ["read", "quorum-unmet, declined"],
    ["read create key", "+OK"],
    ["create key", "+OK"],
  ]);
});

Deno.test("leader: after its store has refused a version, it reads, because the next owner may have taken a term", () => {
  const host = confirmedHost(null, { create: [{ ...NO_MAJORITY, declined: "full" }] });
  assertEquals([1, 2].map(() => host.run(commands("SET k v"))[0]), ["create", "read create key"]);
});

Deno.test("leader: it does not use a term that no majority has acknowledged", () => {
  const host = new ScriptedHost(null, { term: [NO_MAJORITY] });
  host.leadership.term = null;
  assertEquals(host.run(ADD), ["claim term", "quorum-unmet, declined"]);
  assertEquals(host.run(ADD), ["claim term read create key", "1"]);
});

Deno.test("leader: if it meets a later term before its version exists, it takes a higher one and begins again", () => {
  for (const [phase, before] of [["read", "read"], ["create", "read create"]] as const) {
    const host = new ScriptedHost(null, { [phase]: [RIVAL] });
    assertEquals(host.run(ADD), [`${before} claim term read create key`, "1"]);
    assertEquals(host.held!.siblings[0]!.ballot!.term, termNumber(6));
  }
});

Deno.test("leader: it takes a higher term than every ballot that it reads", () => {
  const host = new ScriptedHost(change(null, "1", { term: termNumber(5) }));
  assertEquals([...host.run(ADD), host.term], ["read claim term read create key", "2", termNumber(6)]);
});

Deno.test("leader: once a version may exist, its changes are in doubt and never repeated, but reads go on", () => {
  assertEquals(new ScriptedHost(null, { key: [RIVAL] }).run(ADD, READ), [
    "read create key claim term read create key",
    "timeout, in doubt",
    "1",
  ]);
  assertEquals(new ScriptedHost(null, { key: [NO_MAJORITY] }).run(ADD, READ), [
    "read create key",
    "timeout, in doubt",
    "quorum-unmet, declined",
  ]);
  assertEquals(new ScriptedHost(null, { create: [SILENT] }).run(ADD, READ), [
    "read create",
    "timeout, in doubt",
    "timeout",
  ]);
});

Deno.test("leader: if its store refuses the new value, the reads of the batch are still answered", () => {
  const host = new ScriptedHost(put(null, "5"), {
    create: [{ ok: false, code: "too-many-siblings", message: "", definite: true }],
  });
  assertEquals(host.run(ADD, READ), ["read create read claim", "too-many-siblings", "5"]);
});

Deno.test("leader: it writes a plain value back to a majority before it builds on it or shows it", () => {
  const unequal = (script: Script = {}) =>
    Object.assign(new ScriptedHost(put(null, "5"), script), { isEqual: false });
  assertEquals(unequal().run(ADD), ["read key create key", "6"]);
  assertEquals(unequal().run(READ), ["read key claim", "5"]);
  assertEquals(unequal({ key: [SILENT] }).run(ADD), ["read key", "timeout"]);
});

Deno.test("leader: before an answer without a write, it rewrites a change that came late or is at a minority", () => {
  for (const [reading, old] of [[READ, "old"], [commands("SET k mine NX GET"), "$3 old"]] as const) {
    const host = new ScriptedHost(change(null, "old", { term: termNumber(0) }));
    assertEquals([host.run(reading), host.run(reading)], [["read create key", old], ["read claim", old]]);
    host.isEqual = false;
    assertEquals(host.run(reading), ["read create key", old]);
    host.script.key = [NO_MAJORITY];
    assertEquals(host.run(reading), ["read create key", "quorum-unmet, declined"]);
  }
});

Deno.test("leader: it answers from no read that its store has answered after a loss of versions", () => {
  const host: ScriptedHost = new ScriptedHost(null, { claim: [() => host.term = termNumber(2)] });
  assertEquals(host.run(READ), ["read claim claim term read claim", ""]);
});

Deno.test("leader: it judges expiry at the time when its read began", () => {
  const counter = put(null, "5", { expiresMs: 101 });
  const host: ScriptedHost = new ScriptedHost(counter, { read: [() => host.clusterMs = 101] });
  assertEquals([host.run(ADD)[1], host.run(ADD)[1]], ["6", "1"]);
});

Deno.test("leader: without the cluster's time it declines the changes that depend on the time", () => {
  const run = (held: StoredObject | null) =>
    Object.assign(new ScriptedHost(held), { clusterMs: null }).run(ADD, { ...ADD, ttlMs: 5 });
  const declined = "unavailable, declined";
  assertEquals(run(null), ["read create key", "1", declined]);
  assertEquals(run(put(null, "5", { expiresMs: 1 })), ["read", declined, declined]);
});

Deno.test("leader: it declines a step that turns out to need the time, so that another owner can run it", () => {
  const host = Object.assign(new ScriptedHost(put(null, "5")), { clusterMs: null });
  assertEquals(host.run(commands("INCR k", "EXPIRE k 9"), commands("INCR k")), [
    "read create key",
    "unavailable, declined",
    ":6",
  ]);
});

Deno.test("leader: it makes no change whose lease has ended, and takes no term for it", () => {
  const host: ScriptedHost = new ScriptedHost(null, { read: [() => host.nowMs = 10] });
  assertEquals(host.run({ ...ADD, createBy: 10 }, ADD), ["read create key", "overloaded", "1"]);
  host.leadership.term = null;
  assertEquals(host.run({ ...ADD, createBy: 10 }), ["", "overloaded"]);
});

Deno.test("leader: if one lease ends while the store is busy, the other changes of the batch go on without it", () => {
  const host: ScriptedHost = new ScriptedHost(null, { create: [() => host.nowMs = 10] });
  assertEquals(host.run(ADD, { ...ADD, createBy: 10 }, ADD), [
    "read create read create key",
    "1",
    "overloaded",
    "2",
  ]);
});

Deno.test("leader: a read writes nothing for a timely change of an older term, and one tombstone when it has expired", () => {
  const host = new ScriptedHost(change(null, "old", { term: termNumber(0), expiresMs: 101 }));
  host.needsLateCopy = false;
  assertEquals(host.run(READ), ["read claim", "old"]);
  host.clusterMs = 101;
  assertEquals(host.run(READ), ["read create key", ""]);
  host.clusterMs = 100;
  assertEquals(host.run(READ), ["read claim", ""]);
});

Deno.test("leader: against a rival that always wins, it pauses between its attempts and then gives up", () => {
  const [phases, answer] = new ScriptedHost(null, { read: new Array(99).fill(RIVAL) }).run(ADD);
  assertEquals([phases, answer], [`read${" claim term read pause".repeat(7)}`, "overloaded"]);
});

Deno.test("leader: changes that are too large for one batch go into the next, in their order", () => {
  const host = new ScriptedHost(put(null, "", { value: new Uint8Array(LIMITS.valueBytes - 8) }));
  const [phases] = host.run(
    ...[..."1234567"].map((text) => commands(`APPEND k ${text}`)),
  );
  assertEquals(phases, Array(4).fill("read create key").join(" "));
  assertEquals(decodeUtf8(host.held!.siblings[0]!.value.subarray(-7)), "1234567");
});

Deno.test("leader: after any failures a change has one answer, and was made once, never, or is in doubt", async () => {
  const failures = fc.array(fc.constantFrom(undefined, undefined, RIVAL, RIVAL, NO_MAJORITY, SILENT), {
    maxLength: 4,
  });
  const script = fc.record({
    claim: failures,
    term: failures,
    read: failures,
    create: failures,
    key: failures,
  });
  await fc.assert(
    fc.property(script, fc.boolean(), (script, isEqual) => {
      const host = Object.assign(new ScriptedHost(put(null, "0"), structuredClone(script)), { isEqual });
      const [, , answer] = host.run(READ, ADD, READ);
      const allowed = answer === "1" ? ["1"] : answer === "timeout, in doubt" ? ["0", "1"] : ["0"];
      assert(allowed.includes(winnerOf(host.held!)), answer);
    }),
    { numRuns: 500 },
  );
});

const OLD_TERM = { term: termNumber(0) };

/** Keys without a ballot of the present term, each with a write that finds nothing to do. */
const IDLE_WRITES = [
  ...[null, put(null, null), change(null, null, OLD_TERM)].flatMap((held) =>
    [commands("SREM k eve"), commands("DEL k"), SETTLE].map((write) => ({ held, write }))
  ),
  ...[put(null, "old"), change(null, "old", OLD_TERM)].flatMap((held) =>
    [commands("PERSIST k"), commands("SET k v NX"), commands("LPOP k"), ADD, SETTLE].map((write) => ({
      held,
      write,
    }))
  ),
];

const timelyHost = (held: StoredObject | null, script?: Script) =>
  Object.assign(new ScriptedHost(held, script), { needsLateCopy: false });

Deno.test("leader: a write that finds nothing to do writes once per term, and beats a failed change", () => {
  for (const { held, write } of IDLE_WRITES) {
    const host = timelyHost(held);
    const phases = [READ, { ...commands("GET k"), mayWrite: false }, write, write].map((change) =>
      host.run(change)[0]
    );
    assertEquals(phases, ["read claim", "read claim", "read create key", "read claim"]);
    assertEquals(winnerOf(merge(host.held!, change(held, "failed", OLD_TERM))), held ? winnerOf(held) : "-");
  }
});

Deno.test("leader: a write that finds nothing to do breaks no WATCH and no compare-and-set", () => {
  for (const { held, write } of IDLE_WRITES) {
    for (const isWatch of [true, false]) {
      const host = timelyHost(held);
      const exists = held !== null && winnerOf(held) === "old";
      const context = encodeContext(
        { vector: held?.vector ?? [], isAbsent: !exists },
        host.key,
        host.clusterId,
      );
      host.run(write);
      host.leadership.term = host.term = termNumber(2);
      host.run(write);
      host.run(
        write,
        isWatch
          ? { ...commands("SET k new"), watched: { context, exists } }
          : { kind: "compareAndSet", context, value: encodeUtf8("new") },
      );
      assertEquals(winnerOf(host.held!), "new");
    }
  }
});

Deno.test("leader: its context outlasts a rewrite, although the vector has forgotten the first writer", () => {
  const host = timelyHost(withoutHistory(rewrite(put(null, "old"), 0)));
  const read = new ChangeBatch(host, host.held, 0, [READ]).outcome(0, null);
  assert(read.ok);
  host.run(SETTLE);
  host.run({ kind: "compareAndSet", context: read.context, value: encodeUtf8("new") });
  assertEquals(winnerOf(host.held!), "new");
});

Deno.test("leader: the tombstone of a write that finds no key hides no plain write that it has missed", () => {
  const missed = put(null, "plain");
  const host: ScriptedHost = timelyHost(null, { create: [() => host.held = missed] });
  assertEquals([host.run(commands("PERSIST k"))[1], host.run(commands("GET k"))[1]], [":0", "$5 plain"]);
});

Deno.test("leader: a failed change of its own term goes to a majority before a write that finds nothing to do", () => {
  const host = timelyHost(null, { key: [SILENT] });
  assertEquals(host.run(commands("SADD k eve"))[1], "timeout, in doubt");
  host.isEqual = false;
  assertEquals(host.run(commands("SADD k eve")), ["read create key", ":0"]);
});

Deno.test("leader: if its store refuses to settle a key, the write fails, and the reads of the batch go on", () => {
  const host = timelyHost(put(null, "5"), {
    create: [{ ...NO_MAJORITY, code: "unavailable", declined: "full" }],
  });
  assertEquals(host.run(SETTLE, READ), ["read create read claim", "unavailable, declined", "5"]);
});
