/**
 * The kinds of histories that the simulator generates. A `mixed` history has a little of everything. Each other kind
 * deliberately combines faults and calls that seldom coincide by chance.
 *
 * To add a kind, name it in {@link KIND_NAMES}, describe it in {@link KINDS}, and let {@link drawKind} choose it.
 */

import type { FaultKind } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { withAtomicCalls } from "./atomic_calls.ts";
import { withAudits } from "./audits.ts";
import { withBackups } from "./backups.ts";
import { withCallOptions } from "./call_options.ts";
import { withListings } from "./list_calls.ts";
import { withMachines } from "./machines.ts";
import { withOperators } from "./operators.ts";
import { withOverwrites } from "./overwrites.ts";
import type { Plan } from "./plan.ts";
import { withSessions } from "./sessions.ts";
import { withBursts, withLargeValues, withManyPages } from "./storage_kinds.ts";
import { withTinyLimits } from "./tiny_limits.ts";
import { withTransactions, withTransactionsAndPlainWrites } from "./transactions.ts";
import { withTwoLosers } from "./two_losers.ts";
import { withTypes } from "./typed_calls.ts";
import { withZones } from "./zones.ts";

/** The names of all kinds. */
export const KIND_NAMES = [
  "mixed",
  "large",
  "bursts",
  "pages",
  "options",
  "operators",
  "types",
  "losers",
  "sessions",
  "atomic",
  "zones",
  "limits",
  "lists",
  "machines",
  "overwrites",
  "transactions",
  "intents",
] as const;

/** One of {@link KIND_NAMES}. */
export type KindName = (typeof KIND_NAMES)[number];

/** How to make plans of one kind. */
export interface HistoryKind {
  /** The description that `--help` shows. */
  readonly what: string;
  /** Inject all of these kinds of faults, and no others. By default, faults are chosen as in a `mixed` history. */
  readonly faults?: readonly FaultKind[];
  /** If true, half of the histories of this kind use a storage engine other than the default. */
  readonly hasAnyEngine?: boolean;
  /** Turns a generic random plan into a plan of this kind. */
  readonly adjust?: (plan: Plan, random: SimulatedRandom) => Plan;
}

/** All kinds, by name. */
export const KINDS: Readonly<Record<KindName, HistoryKind>> = {
  mixed: { what: "a little of everything" },
  large: {
    what: "large values where power fails",
    faults: ["power-cut", "cluster-power-cut"],
    adjust: withLargeValues,
  },
  bursts: {
    what: "bursts on few keys, slow disks, a power cut at the end",
    faults: [],
    hasAnyEngine: true,
    adjust: withBursts,
  },
  pages: { what: "lists of many pages, in two partitions", adjust: withManyPages },
  options: {
    what: "values that expire, bad contexts, strict and sloppy calls",
    hasAnyEngine: true,
    adjust: withCallOptions,
  },
  operators: {
    what: "several operators change the members at once, and votes are disturbed",
    adjust: withOperators,
  },
  types: { what: "counters, listed keys, and strings that expire", adjust: withTypes },
  losers: { what: "two members lose their stores while others join and leave", adjust: withTwoLosers },
  sessions: { what: "times to live are extended while an owner is away", faults: [], adjust: withSessions },
  atomic: { what: "atomic calls race at several nodes, and must be linearizable", adjust: withAtomicCalls },
  zones: { what: "three distant zones, each of which is cut off once", adjust: withZones },
  limits: { what: "atomic calls and large values wait at tiny limits", adjust: withTinyLimits },
  lists: {
    what: "clients list keys, with or without a tag, while others write them",
    hasAnyEngine: true,
    adjust: withListings,
  },
  machines: { what: "the nodes of a machine fail, join and leave together", adjust: withMachines },
  overwrites: {
    what: "atomic calls race with set and delete, and must not undo them",
    adjust: withOverwrites,
  },
  transactions: {
    what: "transactions race with atomic calls and reads, and must be strictly serializable",
    adjust: (plan, random) =>
      withAudits(withBackups(withTransactions(plan, random), random.fork("backups")), random.fork("audits")),
  },
  intents: {
    what: "plain writes meet the keys that transactions hold",
    adjust: withTransactionsAndPlainWrites,
  },
};

/**
 * One in this many histories runs several nodes per machine, unless the user chooses a kind. {@link drawKind} tries the
 * kinds in the order of these constants, so each later share applies only to the histories that remain.
 */
const MACHINES_EVERY = 4;
/** One in this many of the remaining histories tests transactions. A third of these have plain writes, too. */
const TRANSACTIONS_EVERY = 6;
/** One in this many of the remaining histories tests atomic calls. */
const ATOMIC_EVERY = 6;
/** One in this many of the remaining histories tests counters and Redis strings. */
const TYPES_EVERY = 6;
/** One in this many of the remaining histories has two members that lose their data. */
const LOSERS_EVERY = 20;
/** One in this many of the remaining histories tests sessions whose time to live is extended. */
const SESSIONS_EVERY = 15;
/** One in this many of the remaining histories runs in three zones. */
const ZONES_EVERY = 10;
/** One in this many of the remaining histories has tiny resource limits, so that calls must wait. */
const LIMITS_EVERY = 4;
/** One in this many of the remaining histories tests `list`, with the same tag on all keys. */
const LISTS_EVERY = 4;
/** One in this many of the remaining histories mixes atomic calls with `set` and `delete`. */
const OVERWRITES_EVERY = 3;
/** Half of the histories that remain after all the choices above get one of these kinds. The other half is `mixed`. */
const USUAL: readonly KindName[] = ["options", "pages", "bursts", "large", "operators"];

/** Chooses a random kind of history. Used when the user has not specified one. */
export function drawKind(random: SimulatedRandom): KindName {
  if (random.fork("machines").integer(MACHINES_EVERY) === 0) return "machines";
  if (random.fork("several keys share").integer(TRANSACTIONS_EVERY) === 0) {
    return random.fork("plain writes").integer(3) === 0 ? "intents" : "transactions";
  }
  if (random.fork("atomic").integer(ATOMIC_EVERY) === 0) return "atomic";
  if (random.fork("types").integer(TYPES_EVERY) === 0) return "types";
  if (random.fork("losers").integer(LOSERS_EVERY) === 0) return "losers";
  if (random.fork("sessions").integer(SESSIONS_EVERY) === 0) return "sessions";
  if (random.fork("zones").integer(ZONES_EVERY) === 0) return "zones";
  if (random.fork("small limits").integer(LIMITS_EVERY) === 0) return "limits";
  if (random.fork("tags").integer(LISTS_EVERY) === 0) return "lists";
  if (random.fork("mixtures").integer(OVERWRITES_EVERY) === 0) return "overwrites";
  return random.chance(0.5) ? "mixed" : random.pick(USUAL);
}
