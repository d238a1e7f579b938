/**
 * Plans histories of transactions, in rounds like those of `atomic_calls.ts`. In each round, all clients use the same
 * three keys at almost the same moment. Later rounds use other keys, so a key may stay held for long without a reader.
 */

import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { AtomicVerb, RedisForm } from "../checkers/history.ts";
import { atomicCalls, type DrawnCall, drawRoundMs, drawStartMs, plainCalls } from "./atomic_calls.ts";
import { withOneWrongClock } from "./call_options.ts";
import type { KeyType } from "./key_types.ts";
import { CLOCK_FAULTS } from "./overwrites.ts";
import type { Plan, PlannedCall, PlannedPart } from "./plan.ts";

const TALLIES = 3;
const ACCOUNTS = 7;
/** A history has at most this many rounds, because a transaction costs several times as much as a single call. */
const MAX_ROUNDS = 30;
const KEYS_PER_ROUND = 3;
/** The share of histories in which values expire. At most one clock is wrong in these. */
const EXPIRING = 0.4;
const TTL_MS = [5, 4_000] as const;
const SINGLE_VERBS: readonly AtomicVerb[] = [
  "GET",
  "get",
  "SET",
  "SET",
  "GETSET",
  "DEL",
  "SETNX",
  "compareAndSet",
];
/** The share of transactions, and of reads of several keys, that go through the Redis port. */
const REDIS_SHARE = 0.5;
const FORMS: readonly RedisForm[] = ["command", "MULTI", "script", "undeclared"];
/** The share of a client's rounds in which it sends a pipeline instead of a transaction and a read. */
const PIPELINE_SHARE = 0.12;
/** The fewest and the most requests of a pipeline. Three writes of different keys suffice for a group. */
const PIPELINE_LENGTHS = [4, 8] as const;
/** The requests of a pipeline. A MULTI and a script with several keys never join a group, and so divide the others. */
const PIPELINE_FORMS: readonly RedisForm[] = [...Array<RedisForm>(9).fill("command"), "script", ...FORMS];
/** Keys share one partition, are listed across partitions, or are not listed. */
const LAYOUTS = [{ isTagged: true }, { isSpread: true }, { isSpread: true }, {}] as const;

/** How many `overwritten` and how many `shared` keys a history with plain writes has. */
const MIXED_KEYS = 6;

/** Replaces the calls of a plan with transactions, pipelines, single atomic calls, plain reads and listings. */
export function withTransactions(plan: Plan, random: SimulatedRandom): Plan {
  const isExpiring = random.chance(EXPIRING);
  const faults = isExpiring ? withOneWrongClock(plan, random.fork("clock")) : plan.faults;
  const layout = random.pick<Pick<Plan, "isTagged" | "isSpread">>(LAYOUTS);
  const types = [...repeat("tally", TALLIES), ...repeat("account", ACCOUNTS)];
  const accounts = [...types.keys()].slice(TALLIES);
  const clients = inRounds({ ...plan, faults }, random, () => {
    const keys = sample(accounts, KEYS_PER_ROUND, random);
    const tally = random.integer(TALLIES);
    return (own) =>
      own.chance(PIPELINE_SHARE) ? drawPipeline(own.chance(0.5) ? keys : accounts, tally, own) : [
        ...own.chance(0.75)
          ? drawTransaction(keys, tally, isExpiring, own)
          : onKey(own.pick(keys), atomicCalls(own.pick(SINGLE_VERBS), "account", isExpiring, own)),
        drawRead([...keys, tally], layout.isTagged || layout.isSpread, own),
      ];
  });
  return {
    ...plan,
    ...layout,
    keys: types.length,
    types,
    clients: faults.some(({ kind }) => kind === "no-space")
      ? clients.map((calls) => calls.map(withoutSplit))
      : clients,
    faults,
    timeoutMs: LIMITS.defaultDeadlineMs,
  };
}

/** On a full disk, a DEL of several keys is atomic only inside a MULTI. */
function withoutSplit(call: PlannedCall): PlannedCall {
  const { via, parts = [] } = call;
  const maySplit = via === "command" && parts.length > 1 && parts.every(({ write }) => write === "delete");
  return maySplit ? { ...call, via: "MULTI" } : call;
}

/**
 * Replaces the calls of a plan with transactions that race with plain writes. Each transaction writes an `overwritten`
 * key, a `shared` key or both, and increments a tally, which shows in the end whether it has committed.
 */
export function withTransactionsAndPlainWrites(plan: Plan, random: SimulatedRandom): Plan {
  const faults = plan.faults.filter(({ kind }) => !CLOCK_FAULTS.has(kind));
  const types = [
    ...repeat("tally", TALLIES),
    ...repeat("overwritten", MIXED_KEYS),
    ...repeat("shared", MIXED_KEYS),
  ];
  const clients = inRounds({ ...plan, faults }, random, (progress) => {
    const overwritten = TALLIES + Math.floor(progress * MIXED_KEYS);
    const shared = TALLIES + MIXED_KEYS + random.integer(MIXED_KEYS);
    return (own) => {
      const reads = [
        { key: overwritten, kind: "atomic", verb: "get" },
        { key: shared, kind: "get" },
      ] as const;
      if (own.chance(0.5)) return [...drawMixedTransaction(overwritten, shared, own), own.pick(reads)];
      const write = own.chance(0.5)
        ? onKey(shared, plainCalls(own))
        : onKey(overwritten, [{ kind: "atomic", verb: own.pick(["set", "set", "delete"] as const) }]);
      // A plain write is quicker than a transaction. A read before it makes it arrive while a key is held.
      return [...own.chance(0.6) ? [own.pick(reads)] : [], ...write, own.pick(reads)];
    };
  });
  const { n } = plan.quorum;
  const quorum = { n, r: (n >> 1) + 1, w: (n >> 1) + 1 };
  return { ...plan, keys: types.length, types, quorum, clients, faults, timeoutMs: LIMITS.defaultDeadlineMs };
}

type KeyedCall = DrawnCall & Pick<PlannedCall, "key">;

/**
 * Plans the calls of all clients. `drawRound` gets the share of the rounds that came before, and returns a function
 * that draws one client's calls of the round.
 */
function inRounds(
  plan: Plan,
  random: SimulatedRandom,
  drawRound: (progress: number) => (own: SimulatedRandom) => readonly KeyedCall[],
): Plan["clients"] {
  const roundsMs = plan.clients[0]!.slice(0, MAX_ROUNDS).map(() => drawRoundMs(plan, random)).sort((a, b) =>
    a - b
  );
  const rounds = roundsMs.map((roundMs, round) => ({ roundMs, draw: drawRound(round / roundsMs.length) }));
  return plan.clients.map((_, index) => {
    const own = random.fork(`client${index}`);
    return rounds.flatMap(({ roundMs, draw }) => {
      const usual = { atMs: drawStartMs(roundMs, own), informed: false, quorum: 0, sizeBytes: 0 };
      return draw(own).map((call) => ({ ...usual, ...call }));
    }).sort((a, b) => a.atMs - b.atMs);
  });
}

/** Draws a transaction on some of `keys`. Usually a read comes first, so that its checks can pass. */
function drawTransaction(
  keys: readonly number[],
  tally: number,
  isExpiring: boolean,
  random: SimulatedRandom,
): KeyedCall[] {
  const checkedShare = random.pick([0, 0.5, 1]);
  const parts = sample(keys, random.pick([1, 2, 2, 2, 3, 3]), random).map((key): PlannedPart => {
    if (random.chance(0.25)) return { key, isChecked: true };
    const write = random.chance(0.2) ? "delete" : "set";
    const expires = isExpiring && write === "set" && random.chance(0.4);
    const ttlMs = Math.round(TTL_MS[0] * (TTL_MS[1] / TTL_MS[0]) ** random.next());
    return { key, write, ...(random.chance(checkedShare) && { isChecked: true }), ...(expires && { ttlMs }) };
  });
  const withTally = random.chance(0.5) ? [...parts, { key: tally, write: "increment" } as const] : parts;
  if (random.chance(REDIS_SHARE)) return [drawRedisTransaction(parts, withTally, random)];
  if (random.chance(0.2)) return [{ ...transactionOf(parts), isFunction: true }];
  const checked = parts.filter(({ isChecked }) => isChecked).map(({ key }) => ({ key }));
  return [
    ...checked.length > 0 && random.chance(0.9) ? [transactionOf(checked)] : [],
    transactionOf(withTally),
  ];
}

function drawRedisTransaction(
  accounts: readonly PlannedPart[],
  parts: readonly PlannedPart[],
  random: SimulatedRandom,
): KeyedCall {
  const mayWatch = parts.some(({ isChecked }) => isChecked);
  const via = mayWatch && random.chance(0.35) ? "WATCH" : random.pick(FORMS);
  if (via !== "command") return { ...transactionOf(parts), via };
  const write = random.chance(0.2) ? "delete" : "set";
  return { ...transactionOf(accounts.map(({ key }) => ({ key, write }))), via };
}

/** Draws reads and writes, mostly of single keys. Some pipelines only read. */
function drawPipeline(accounts: readonly number[], tally: number, random: SimulatedRandom): KeyedCall[] {
  const [fewest, most] = PIPELINE_LENGTHS;
  const readShare = random.pick([0.2, 0.4, 0.6, 1]);
  return Array.from({ length: fewest + random.integer(most - fewest + 1) }, (_, at) => {
    const keys = sample(accounts, random.chance(0.2) ? 2 : 1, random);
    const write = random.chance(0.15) ? "delete" : "set";
    const isChecked = keys.length === 1 && random.chance(0.4);
    const isRead = random.chance(readShare);
    const parts = random.chance(0.1)
      ? [{ key: tally, ...(!isRead && { write: "increment" } as const) }]
      : keys.map((key): PlannedPart => isRead ? { key } : { key, write, ...(isChecked && { isChecked }) });
    return {
      ...transactionOf(parts),
      via: random.pick(PIPELINE_FORMS),
      ...(at > 0 && { isPipelined: true }),
    };
  });
}

function drawMixedTransaction(overwritten: number, shared: number, random: SimulatedRandom): KeyedCall[] {
  const keys = random.pick([[overwritten], [shared], [overwritten, shared]]);
  const parts = keys.map((key): PlannedPart =>
    key === overwritten && random.chance(0.3)
      ? { key, write: "set" }
      : { key, isChecked: true, write: random.chance(0.15) ? "delete" : "set" }
  );
  return [
    ...parts.filter(({ isChecked }) => isChecked).map((
      { key },
    ) => ({ key, kind: "atomic", verb: "get" } as const)),
    transactionOf([...parts, { key: random.integer(TALLIES), write: "increment" }]),
  ];
}

function drawRead(
  keys: readonly number[],
  isListed: boolean | undefined,
  random: SimulatedRandom,
): KeyedCall {
  const key = random.pick(keys);
  if (random.chance(0.5)) {
    const read = transactionOf(sample(keys, random.pick([2, 3, 4]), random).map((key) => ({ key })));
    return random.chance(REDIS_SHARE) ? { ...read, via: random.pick(["command", ...FORMS]) } : read;
  }
  return isListed && random.chance(0.3)
    ? { key, kind: "list" }
    : { key, kind: "get", sloppy: random.chance(0.5) };
}

function transactionOf(parts: readonly PlannedPart[]): KeyedCall {
  return { kind: "transaction", key: parts[0]!.key, parts };
}

function onKey(key: number, calls: readonly DrawnCall[]): KeyedCall[] {
  return calls.map((call) => ({ ...call, key }));
}

function repeat(type: KeyType, count: number): KeyType[] {
  return Array(count).fill(type);
}

function sample(keys: readonly number[], count: number, random: SimulatedRandom): number[] {
  const left = [...keys];
  return Array.from({ length: count }, () => left.splice(random.integer(left.length), 1)[0]!);
}
