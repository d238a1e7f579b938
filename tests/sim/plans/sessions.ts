/**
 * Plans histories with sliding sessions. A string or a counter is written once, with a short time to live. Then a node
 * becomes unavailable, and clients extend or remove the time to live. The node returns after the original expiry time,
 * so its copy has expired. The value must still be readable over both protocols until the new expiry time.
 */

import type { Fault } from "../../../storage/env/simulated/faults.ts";
import type { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { KeyType } from "./key_types.ts";
import type { Plan, PlannedCall } from "./plan.ts";

/**
 * The faults that make a node unavailable. Each history uses only one kind: after a pause or a network partition, the
 * checkers know expiry times only roughly, which would also weaken their checks of kills in the same history.
 */
const ABSENCES = ["kill", "kill", "pause", "two-way-partition"] as const;
/**
 * The ranges for how long a node is unavailable. Peers notice a kill at once, but need several seconds to notice a
 * pause or a network partition, so those last longer (`SILENT_MS`).
 */
const KILLED_MS = [2_000, 4_000] as const;
const SILENT_MS = [8_000, 11_000] as const;
/** How long all nodes are available before each outage. */
const BETWEEN_MS = 3_000;
/**
 * The share of histories in which messages are delayed for {@link LATE_MS} after a node returns. Without the delay,
 * anti-entropy usually repairs the few keys of a history before the node looks for expired values. With realistic
 * amounts of data, repair takes longer.
 */
const LATE = 0.7;
const LATE_MS = 1_200;
const DELAY_MS = [100, 400] as const;
/**
 * The cluster sizes to choose from. Only a key's first owner deletes the key as soon as it expires, and in a small
 * cluster that owner is often the unavailable node.
 */
const NODES = [3, 3, 4];
/**
 * How many sessions are created before each outage. Each has its own client, so that a hanging call delays no other.
 */
const SESSIONS = 8;
/**
 * The range for a session's extended time to live. Other sessions get `LONG_MS`, which outlasts the history, or have
 * their time to live removed.
 */
const SLIDING_MS = [7_000, 15_000] as const;
const LONG_MS = 3_600_000;
/** The share of sessions that a client deletes or overwrites while another client changes their time to live. */
const RACES = 0.15;
const READS = 4;
/** The number of additional clients, which read and sometimes write the sessions that other clients have created. */
const VISITORS = 3;

/** Replaces a plan's calls and faults with sessions and outages. With N = 3 and R = W = 2, one owner may be down. */
export function withSessions(plan: Plan, random: SimulatedRandom): Plan {
  const [kind, nodes] = [random.pick(ABSENCES), random.pick(NODES)];
  const absences: Fault[] = [];
  for (let atMs = BETWEEN_MS;;) {
    const lastsMs = Math.round(kind === "kill" ? random.between(...KILLED_MS) : random.between(...SILENT_MS));
    if (atMs + lastsMs > plan.forMs) break;
    absences.push({
      kind,
      atMs,
      lastsMs,
      nodes: [random.integer(nodes)],
      amount: 1,
      draw: random.integer(2 ** 31),
    });
    atMs += lastsMs + BETWEEN_MS;
  }
  const lateAfter = ({ atMs, lastsMs, draw }: Fault): Fault => (
    {
      kind: "message-delay",
      atMs: atMs + lastsMs,
      lastsMs: LATE_MS,
      nodes: [],
      amount: random.between(...DELAY_MS),
      draw,
    }
  );
  const faults = random.chance(LATE) ? absences.flatMap((away) => [away, lateAfter(away)]) : absences;
  const types: KeyType[] = [];
  const clients = Array.from({ length: SESSIONS + VISITORS }, (): PlannedCall[] => []);
  for (const away of absences) {
    for (let own = 0; own < SESSIONS; own++) {
      const type = random.pick(["string", "counter"] as const);
      const plain = { key: types.push(type) - 1, informed: false, quorum: 0, sizeBytes: 0, sloppy: false };
      const planned = (call: SessionCall) => ({ ...call, ...plain, atMs: Math.round(call.atMs) });
      const { calls, visits } = sessionOf(type, away, plan.forMs, random);
      clients[own]!.push(...calls.map(planned));
      for (const visit of visits) clients[SESSIONS + random.integer(VISITORS)]!.push(planned(visit));
    }
  }
  for (const calls of clients) calls.sort((a, b) => a.atMs - b.atMs);
  return {
    ...plan,
    ...{
      nodes,
      members: nodes,
      quorum: { n: 3, r: 2, w: 2 },
      replaces: true,
      timeoutMs: LIMITS.defaultDeadlineMs,
    },
    ...{ keys: types.length, types, clients, faults },
  };
}

type SessionCall = Pick<PlannedCall, "kind" | "atMs" | "ttlMs" | "isCrossed">;

/**
 * Generates the calls of the client that creates a session, and the calls of other clients (`visits`). The original
 * time to live ends shortly before the outage `away` does. It is changed after the other nodes have noticed the outage.
 */
function sessionOf(type: KeyType, away: Fault, forMs: number, random: SimulatedRandom) {
  const during = (from: number, to: number) => away.atMs + away.lastsMs * random.between(from, to);
  const sliding = () => ({ ttlMs: Math.round(random.between(...SLIDING_MS)) });
  const [putMs, changeMs] = [away.atMs - random.between(500, 1_500), during(0.6, 0.8)];
  const first = { atMs: putMs, ttlMs: Math.round(during(0.8, 1) - putMs) };
  const calls: SessionCall[] = random.chance(0.8)
    ? [{ kind: "put", ...first }]
    : [{ kind: "put", atMs: putMs }, { kind: "expire", ...first }];
  if (type === "counter" && random.chance(0.5)) calls.push({ kind: "add", atMs: putMs });
  // If the Redis client is connected to the unavailable node, this read fails and makes the client switch nodes before
  // it changes the time to live.
  calls.push({ kind: "get", atMs: during(0, 0.05), isCrossed: type === "counter" });
  calls.push({ kind: "expire", atMs: changeMs, ...random.pick([sliding(), { ttlMs: LONG_MS }, {}]) });
  const later = () => random.between(during(1, 1), forMs);
  const read = (): SessionCall => ({ kind: "get", atMs: later(), isCrossed: random.chance(0.5) });
  const visits = Array.from({ length: READS }, read);
  if (type === "counter" && random.chance(0.3)) visits.push({ kind: "add", atMs: later() });
  const race = random.pick([{ kind: "put" }, { kind: "put", ...sliding() }, { kind: "del" }] as const);
  if (random.chance(RACES)) visits.push({ ...race, atMs: changeMs });
  return { calls, visits };
}
