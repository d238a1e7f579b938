/**
 * A model of how a reader of two keys shows each transaction wholly or not at all. It runs the product's `NoteLog`,
 * `areEnough`, `PageWitnesses`, `Pauses` and `needsPause`.
 *
 * Transactions run one after the other, and each writes its number to both keys. An intent reaches the owners one by
 * one, from its leader or by repair. Owners restart, and other keys push their notes out. The reader is either a page,
 * or an export, which also stands for `KEYS`.
 */

import { majorityOf } from "../../actors/dynamo/atomic/reading.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { areEnough, NoteLog, type NotesSince } from "../../actors/dynamo/transaction/notes.ts";
import { PAUSE_LEASE_MS, Pauses } from "../../actors/dynamo/transaction/pauses.ts";
import { PageWitnesses } from "../../actors/key_lister/whole_pages.ts";
import { needsPause } from "../../actors/kv/rereader.ts";
import type { PageMarks } from "../../actors/messages/notes_protocol.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { choose, type Model, type ModelProcess, ModelViolation, type ModelWorld } from "./scheduler.ts";

export const TORN = "a reader shows a part of a transaction";
export const STALE = "a reader lacks an earlier commit";

const KEYS: readonly string[] = ["a", "b"];
const SCOPE = { prefixes: [new Uint8Array(0)] };
const TRANSACTIONS = 3;
/** Two such keys do not fit into one chunk, which is all that the model's notes keep. */
const OTHER_KEY = new Uint8Array(9_000);

/** The rules that the model follows. A test plants a bug by replacing one of them. */
export const NOTE_RULES = {
  areEnough,
  readNotes: (log: NoteLog, since: number): NotesSince =>
    log.read(since, ({ length }) => length === 1, Infinity),
  addWitness: (witnesses: PageWitnesses, owner: NodeId, marks: PageMarks): void =>
    witnesses.add(owner, marks),
  notesRepairs: true,
  waitsForPrepares: true,
  confirmsWithSameOwners: true,
  confirmsAfterPause: true,
};

export type NoteRules = typeof NOTE_RULES;

/** Transaction `t` stores its intent as the version `2t - 1`, and its outcome as `2t`. */
type Version = number;

class Owner {
  readonly versions = new Map<string, Version>(KEYS.map((key) => [key, 0]));
  /** The prepares that this owner leads, and that are in flight. */
  readonly prepares = new Set<string>();
  intents!: NoteLog;
  ballots!: NoteLog;
  #starts = 0;

  constructor(readonly id: NodeId) {
    this.start();
  }

  start(): void {
    const mark = ++this.#starts * 2 ** 32;
    this.intents = new NoteLog(mark, 1);
    this.ballots = new NoteLog(mark, 1);
    this.prepares.clear();
  }

  store(key: string, version: Version, isNoted = true): void {
    if (version <= this.versions.get(key)!) return;
    this.versions.set(key, version);
    if (!isNoted) return;
    this.ballots.add(encodeUtf8(key));
    if (version % 2 === 1) this.intents.add(encodeUtf8(key));
  }
}

class Bank {
  /** The value of both keys after each transaction that has been decided, and before the first. */
  readonly values: number[] = [0];
  readonly pauses: Pauses;

  constructor(readonly world: ModelWorld, readonly owners: readonly Owner[], readonly rules: NoteRules) {
    this.pauses = new Pauses(() => world.nowMs);
  }

  get majority(): number {
    return majorityOf(this.owners.length);
  }

  *chooseOwner(words: string, isChosen: (owner: Owner) => boolean = () => true): ModelProcess<Owner> {
    const id = yield* choose(words, () => this.owners.filter(isChosen).map(({ id }) => id));
    return this.owners.find((owner) => owner.id === id)!;
  }

  /** Waits for the outcome of a version's transaction, as a read does that meets an intent. */
  *resolve(version: Version): ModelProcess<number> {
    const number = Math.ceil(version / 2);
    if (number >= this.values.length) yield () => number < this.values.length ? ["resolves"] : [];
    return this.values[number]!;
  }

  *runTransactions(): ModelProcess {
    const { pauses, world, values } = this;
    const keys = KEYS.map((key) => storedKeyOf(encodeUtf8(key)));
    for (let number = 1; number <= TRANSACTIONS; number++) {
      yield () => ["begins"];
      const haveEnded = pauses.watchPauses(keys);
      if (!haveEnded()) yield () => [haveEnded() ? "resumes" : "stops waiting"];
      const writer = { keys, begunAt: world.nowMs };
      pauses.writers.add(writer);
      const results: boolean[] = [];
      for (const key of KEYS) world.spawn(`${key}${number}`, this.#prepare(key, number, results));
      yield () => results.length === KEYS.length ? ["decides"] : [];
      values.push(results.every(Boolean) ? number : values.at(-1)!);
      pauses.writers.delete(writer);
    }
  }

  *#prepare(key: string, number: number, results: boolean[]): ModelProcess {
    const name = `${key}${number}`;
    const intent = 2 * number - 1;
    const leader = yield* this.chooseOwner("stores at");
    leader.store(key, intent);
    leader.prepares.add(name);
    const stored = new Set([leader]);
    while (stored.size < this.majority) {
      const owner = yield* this.chooseOwner("sends to", (owner) => !stored.has(owner));
      owner.store(key, intent);
      stored.add(owner);
    }
    results.push(leader.prepares.delete(name));
    yield () => number < this.values.length ? ["finishes"] : [];
    for (const owner of stored) owner.store(key, intent + 1);
  }

  *repair(key: string): ModelProcess {
    const newest = (): Version => Math.max(...this.owners.map(({ versions }) => versions.get(key)!));
    while (true) {
      const owner = yield* this.chooseOwner("repairs", ({ versions }) => versions.get(key)! < newest());
      owner.store(key, newest(), this.rules.notesRepairs);
    }
  }

  *disturb(): ModelProcess {
    while (true) {
      const step =
        yield () => ["waits", ...this.owners.flatMap(({ id }) => [`restarts ${id}`, `floods ${id}`])];
      const owner = this.owners.find(({ id }) => step.endsWith(` ${id}`));
      if (owner === undefined) this.world.nowMs += PAUSE_LEASE_MS;
      else if (step.startsWith("restarts")) owner.start();
      else for (const log of [owner.intents, owner.ballots, owner.intents, owner.ballots]) log.add(OTHER_KEY);
    }
  }
}

class Reader {
  readonly seen = new Map<string, number>();
  marks = new Map<NodeId, number | null>();

  constructor(readonly bank: Bank) {}

  *run(kind: "page" | "export"): ModelProcess {
    const { values, owners } = this.bank;
    while (true) {
      const latest = new Map(owners.map(({ id, ballots }) => [id, ballots.mark]));
      yield () => ["starts"];
      const earlier = values.at(-1)!;
      if (!(yield* kind === "page" ? this.#readPage(latest) : this.#export())) continue;
      const [a, b] = KEYS.map((key) => this.seen.get(key)!);
      if (a !== b) throw new ModelViolation(TORN, `a = ${a}, b = ${b}`);
      if (a! < earlier) throw new ModelViolation(STALE, `${a} after ${earlier}`);
    }
  }

  /** Returns whether the reader takes its result for whole. So does `#readPage`. */
  *#export(): ModelProcess<boolean> {
    const { owners, rules } = this.bank;
    const ids = owners.map(({ id }) => id);
    const isEnough = (witnesses: ReadonlySet<NodeId>): boolean => rules.areEnough(witnesses, [ids]);
    this.marks = new Map();
    yield* this.#poll(isEnough, true);
    for (const key of KEYS) yield* this.#readMajority(key);
    return yield* this.#finish(isEnough, (key) => this.#readMajority(key));
  }

  *#readPage(latest: Map<NodeId, number>): ModelProcess<boolean> {
    const { bank, bank: { rules, owners } } = this;
    const witnesses = new PageWitnesses(latest, 1);
    const answers: (readonly [NodeId, PageMarks])[] = [];
    const held: string[] = [];
    for (const key of KEYS) {
      const version = yield* this.#askMajority(key, ({ id, intents, ballots }) => {
        const isCalm = rules.readNotes(ballots, witnesses.earlier.get(id)!).keys?.length === 0;
        answers.push([id, { intents: intents.mark, ballots: ballots.mark, isCalm }]);
      });
      if (version % 2 === 1) held.push(key);
      else this.seen.set(key, bank.values[version / 2]!);
    }
    // The lister takes the answers by partition, which need not be the order in which they were given.
    if ((yield* choose("collects", () => ["forwards", "backwards"])) === "backwards") answers.reverse();
    for (const [id, marks] of answers) rules.addWitness(witnesses, id, marks);
    if (witnesses.isCalm && held.length === 0) return true;
    for (const key of held) yield* this.#readAtLeader(key);
    const { marks } = witnesses;
    this.marks = marks;
    if (!rules.confirmsWithSameOwners) {
      for (const { id, intents } of owners) marks.getOrInsert(id, intents.mark);
    }
    const needed = rules.confirmsWithSameOwners ? marks.size : bank.majority;
    return yield* this.#finish(({ size }) => size >= needed, (key) => this.#readAtLeader(key));
  }

  /** The loop of `Rereader.finish`. */
  *#finish(
    isEnough: (witnesses: ReadonlySet<NodeId>) => boolean,
    read: (key: string) => ModelProcess,
  ): ModelProcess<boolean> {
    const { pauses, rules } = this.bank;
    try {
      for (let previousKeys: number | null = null;;) {
        const keys = yield* this.#poll(isEnough, false);
        if (keys === null || keys.size === 0) return keys !== null;
        const isPaused = needsPause(keys.size, previousKeys);
        if (isPaused) {
          pauses.set(1, SCOPE);
          const haveEnded = pauses.watchWriters(SCOPE);
          yield () => [haveEnded() ? "resumes" : "stops waiting"];
        }
        previousKeys = keys.size;
        for (const key of keys) yield* read(key);
        if (isPaused && !rules.confirmsAfterPause) return true;
      }
    } finally {
      pauses.end(1);
    }
  }

  /** Asks owners for their notes until they are enough, and perhaps some more. Returns null if there is a gap. */
  *#poll(
    isEnough: (witnesses: ReadonlySet<NodeId>) => boolean,
    isFirst: boolean,
  ): ModelProcess<Set<string> | null> {
    const { marks, bank: { owners, rules } } = this;
    const keys = new Set<string>();
    const witnesses = new Set<NodeId>();
    while (true) {
      const open = owners.filter(({ id }) =>
        !witnesses.has(id) && (isFirst || (marks.get(id) ?? null) !== null)
      );
      if (open.length === 0) return isEnough(witnesses) ? keys : null;
      const step =
        yield () => [...open.map(({ id }) => `polls ${id}`), ...isEnough(witnesses) ? ["goes on"] : []];
      const owner = open.find(({ id }) => step === `polls ${id}`);
      if (owner === undefined) return keys;
      const notes = rules.readNotes(owner.intents, marks.get(owner.id) ?? owner.intents.mark);
      const prepares = [...owner.prepares];
      if (rules.waitsForPrepares && prepares.length > 0 && (isFirst || notes.keys?.length)) {
        yield () => prepares.some((name) => owner.prepares.has(name)) ? [] : ["hears"];
      }
      marks.set(owner.id, notes.keys && notes.mark);
      if (notes.keys !== null) witnesses.add(owner.id);
      for (const key of notes.keys ?? []) keys.add(decodeUtf8(key));
    }
  }

  *#askMajority(key: string, onAnswer?: (owner: Owner) => void): ModelProcess<Version> {
    const asked = new Set<Owner>();
    let version = 0;
    while (asked.size < this.bank.majority) {
      const owner = yield* this.bank.chooseOwner(`reads ${key} at`, (owner) => !asked.has(owner));
      asked.add(owner);
      version = Math.max(version, owner.versions.get(key)!);
      onAnswer?.(owner);
    }
    return version;
  }

  *#readMajority(key: string): ModelProcess {
    this.seen.set(key, yield* this.bank.resolve(yield* this.#askMajority(key)));
  }

  /** The leader has every intent that can still commit. */
  *#readAtLeader(key: string): ModelProcess {
    yield () => [`reads ${key} at its leader`];
    const version = Math.max(...this.bank.owners.map(({ versions }) => versions.get(key)!));
    this.seen.set(key, yield* this.bank.resolve(version));
  }
}

/** Returns the model of one kind of reader, with this many owners of each key. */
export function notesModel(
  kind: "page" | "export",
  ownerCount: number,
  rules: NoteRules = NOTE_RULES,
): Model {
  return {
    steps: 40 * ownerCount,
    speeds: { restarts: 0.02, floods: 0.05, waits: 0.05, repairs: 0.3, goes: 5, begins: 3, decides: 3 },
    start(world) {
      const owners = Array.from({ length: ownerCount }, (_, at) => new Owner(`${at + 1}`));
      const bank = new Bank(world, owners, rules);
      const reader = new Reader(bank);
      world.spawn("writer", bank.runTransactions());
      world.spawn("reader", reader.run(kind));
      world.spawn("nemesis", bank.disturb());
      for (const key of KEYS) world.spawn(`repair ${key}`, bank.repair(key));
      const describe = (): string =>
        Deno.inspect({ versions: owners.map(({ versions }) => versions), seen: reader.seen });
      return { check() {}, describe };
    },
  };
}
