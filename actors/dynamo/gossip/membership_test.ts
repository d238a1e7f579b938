import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { decodeGossip, encodeGossip } from "./gossip_codec.ts";
import { Membership } from "./membership.ts";
import { compareRumours, type Gossip, type Liveness, MAX_RUMOURS, type Rumour } from "./rumour.ts";

const ROUND_MS = 500;
const DIGEST = { epoch: 1, checksum: 7 };

const id = (i: number) => i.toString(16).padStart(32, "0");
const boot = (i: number) => i.toString(16).padStart(16, "0");

function membership(self: number, size: number, startNumber = 1, bootId = self): Membership {
  const options = {
    self: id(self),
    startNumber,
    boot: boot(bootId),
    random: new SimulatedRandom(`${self + 1}`),
  };
  const view = new Membership({ ...options, fanout: 2, intervalMs: ROUND_MS }, DIGEST, 0);
  view.setRing(DIGEST, Array.from({ length: size }, (_, i) => id(i)), 0);
  return view;
}

interface Change {
  readonly by: number;
  readonly node: number;
  readonly liveness: Liveness;
  readonly round: number;
}

/** Nodes that gossip in rounds. Each node has its rounds at a different time. */
class Cluster {
  readonly nodes: Membership[];
  readonly stopped = new Set<number>();
  changes: Change[] = [];
  round = 0;
  maxRumours = 0;
  /** Whether a message can arrive. Apart from this, the share `loss` of all messages is lost. */
  gets: (from: number, to: number) => boolean = () => true;
  /** Changes rumours on their way, to plant a bug. */
  tamper: (rumour: Rumour) => Rumour = (rumour) => rumour;
  readonly #dice = new SimulatedRandom(`${42}`);

  constructor(readonly size: number, readonly loss = 0.01) {
    this.nodes = Array.from({ length: size }, (_, i) => membership(i, size));
  }

  run(rounds: number): void {
    for (const end = this.round + rounds; this.round < end; this.round++) {
      for (let i = 0; i < this.size; i++) if (!this.stopped.has(i)) this.tick(i);
    }
  }

  tick(i: number): void {
    const nowMs = (this.round + 1 + i / this.size) * ROUND_MS;
    const { sends, changes } = this.nodes[i]!.tick(nowMs);
    this.#note(i, changes);
    for (const { to, gossip } of sends) {
      const j = Number(`0x${to}`);
      const answer = this.#deliver(i, j, gossip, nowMs);
      if (answer !== null) this.#deliver(j, i, answer, nowMs);
    }
  }

  #deliver(from: number, to: number, gossip: Gossip, nowMs: number): Gossip | null {
    this.maxRumours = Math.max(this.maxRumours, gossip.rumours.length);
    assertEquals(gossip.rumours[0]?.node, id(from), "the first rumour is about the sender");
    if (this.stopped.has(to) || this.#dice.next() < this.loss || !this.gets(from, to)) return null;
    const received = { ...gossip, rumours: gossip.rumours.map((rumour) => this.tamper(rumour)) };
    const { answer, changes } = this.nodes[to]!.onGossip(id(from), received, nowMs);
    this.#note(to, changes);
    return answer;
  }

  #note(by: number, changes: readonly { node: string; liveness: Liveness }[]): void {
    for (const { node, liveness } of changes) {
      this.changes.push({ by, node: Number(`0x${node}`), liveness, round: this.round });
    }
  }

  /** The number of pairs in which a running node does not believe that another running node is alive. */
  get doubts(): number {
    const running = this.nodes.map((_, i) => i).filter((i) => !this.stopped.has(i));
    return running.flatMap((i) => running.filter((j) => this.nodes[i]!.liveness(id(j)) !== "alive")).length;
  }
}

Deno.test("membership: if 1 % of the messages are lost, no running node is suspected, and a stopped node is soon declared down", () => {
  const cases = [
    [2, 3000, 6, 30],
    [3, 3000, 6, 35],
    [5, 2000, 7, 40],
    [20, 400, 10, 55],
    [50, 60, 25, 80],
  ] as const;
  for (const [size, rounds, suspectRounds, downRounds] of cases) {
    const cluster = new Cluster(size);
    cluster.run(rounds);
    assertEquals([size, cluster.changes], [size, []]);
    cluster.stopped.add(0);
    cluster.run(suspectRounds);
    const suspecting = cluster.changes.filter(({ node, liveness }) => node === 0 && liveness === "suspect");
    assertEquals(new Set(suspecting.map(({ by }) => by)).size, size - 1, `suspected by all of ${size}`);
    cluster.run(downRounds - suspectRounds);
    for (let i = 1; i < size; i++) assertEquals(cluster.nodes[i]!.liveness(id(0)), "down");
    assertEquals(cluster.doubts, 0);
  }
});

Deno.test("membership: a gossip message reports on at most 64 members, and on all members of a small cluster", () => {
  const cluster = new Cluster(150);
  cluster.run(20);
  assertEquals(cluster.maxRumours, MAX_RUMOURS);
  const small = new Cluster(10, 0);
  small.run(20);
  assertEquals(small.maxRumours, 10);
});

Deno.test("FAULTS 35, 64: after a pause of 60 s, a node suspects no member and counts as alive again", () => {
  const cluster = new Cluster(5, 0);
  cluster.run(50);
  cluster.stopped.add(2);
  cluster.run(120);
  for (const i of [0, 1, 3, 4]) assertEquals(cluster.nodes[i]!.liveness(id(2)), "down");
  cluster.changes = [];
  cluster.stopped.delete(2);
  cluster.run(20);
  assertEquals(
    cluster.changes.filter(({ by }) => by === 2),
    [],
    "it does not suspect others for its own pause",
  );
  assertEquals(cluster.doubts, 0);
});

Deno.test("membership: a suspected node raises its incarnation, and all members see it as alive again", () => {
  const cluster = new Cluster(8, 0);
  cluster.run(30);
  // For 12 rounds, node 3 cannot send, but receives rumours about itself.
  cluster.gets = (from) => from !== 3;
  cluster.run(12);
  assert(cluster.changes.some(({ node, liveness }) => node === 3 && liveness === "suspect"));
  cluster.gets = () => true;
  cluster.run(6);
  assertEquals(cluster.doubts, 0);
  assert(!cluster.changes.some(({ liveness }) => liveness === "down"));
  for (const node of cluster.nodes) {
    const view = node.describe(cluster.round * ROUND_MS).find((view) => view.node === id(3))!;
    assert(view.incarnation >= 1);
  }
});

/**
 * Cuts node 0 off five times. Each time, it returns with suspicions about all others. Returns the changes of
 * liveness that the other nodes then see among themselves.
 */
function storm(cluster: Cluster): Change[] {
  for (let flap = 0; flap < 5; flap++) {
    cluster.gets = (from, to) => from !== 0 && to !== 0;
    cluster.run(40);
    cluster.gets = () => true;
    cluster.run(15);
  }
  return cluster.changes.filter(({ by, node }) => by !== 0 && node !== 0);
}

Deno.test("FAULTS 60: planted bugs: if suspicions override later heartbeats, false suspicions spread", () => {
  const bugs: ((rumour: Rumour) => Rumour)[] = [
    (rumour) => ({ ...rumour, incarnation: rumour.incarnation + 1 }),
    (rumour) => ({ ...rumour, heartbeat: rumour.heartbeat + 1_000 }),
  ];
  for (const bug of bugs) {
    const cluster = new Cluster(12, 0.01);
    cluster.tamper = (rumour) => rumour.liveness === "alive" ? rumour : bug(rumour);
    cluster.run(40);
    assert(storm(cluster).length > 0);
  }
});

Deno.test("FAULTS 60: flapping links and one-way partitions do not spread false suspicions", () => {
  const cluster = new Cluster(12, 0.01);
  cluster.run(40);
  assertEquals(storm(cluster), []);
  assertEquals(cluster.doubts, 0);
  // One link fails in one direction. News takes other paths.
  cluster.changes = [];
  cluster.gets = (from, to) => !(from === 1 && to === 2);
  cluster.run(100);
  assertEquals(cluster.changes, []);
});

Deno.test("FAULTS 55: after a network partition ends, members on both sides see each other as alive again", () => {
  const cluster = new Cluster(10, 0);
  cluster.run(30);
  cluster.gets = (from, to) => from % 2 === to % 2;
  cluster.run(80);
  assertEquals(cluster.doubts, 2 * 5 * 5);
  cluster.gets = () => true;
  cluster.run(20);
  assertEquals(cluster.doubts, 0);
});

Deno.test("membership: if all other members are down, a node keeps sending to them", () => {
  const view = membership(0, 3);
  let tried = 0;
  for (let round = 1; round <= 100; round++) {
    tried += view.tick(round * ROUND_MS).sends.length;
  }
  assertEquals([view.liveness(id(1)), view.liveness(id(2))], ["down", "down"]);
  assert(tried >= 100);
});

Deno.test("FAULTS 52: if two processes use the same node id, exactly one of them stops sending gossip", () => {
  for (const lives of [[1, 1], [2, 1], [1, 2], [1, 5]] as const) {
    const duplicates = [membership(1, 3, lives[0], 10), membership(1, 3, lives[1], 11)];
    const other = membership(0, 3);
    for (let round = 1; round < 30; round++) {
      for (const duplicate of duplicates) {
        gossip(duplicate, other, round);
        // Each process mistakes the other for its own earlier start.
        duplicate.outlive((duplicate.laterStart?.startNumber ?? 0) + 1);
      }
    }
    const fenced = duplicates.filter((duplicate) => duplicate.isDuplicate);
    assertEquals(fenced.length, 1);
    assertEquals(fenced[0]!.tick(30 * ROUND_MS), { sends: [], changes: [] });
  }
});

/** Runs one round of gossip between member 1 and member 0. */
function gossip(view: Membership, other: Membership, round: number): void {
  for (const { gossip } of view.tick(round * ROUND_MS).sends) {
    const { answer } = other.onGossip(id(1), gossip, round * ROUND_MS);
    if (answer !== null) view.onGossip(id(0), answer, round * ROUND_MS);
  }
}

Deno.test("FAULTS 50: a node raises its restart counter if other members remember starts that it has forgotten", () => {
  // A copy with the same start number and a greater boot id would count as the later start here. The handshake
  // refuses such a copy.
  for (const startNumber of [1, 3]) {
    const other = membership(0, 3);
    const before = membership(1, 3, 3, 11);
    for (let round = 1; round < 5; round++) gossip(before, other, round);
    const copy = membership(1, 3, startNumber, 10);
    for (let round = 5; round < 10; round++) gossip(copy, other, round);
    assertEquals(copy.laterStart, { startNumber: 3, bootId: boot(11) });
    copy.outlive(4);
    for (let round = 10; round < 30; round++) gossip(copy, other, round);
    assertEquals([copy.laterStart, copy.isDuplicate], [null, false]);
    assertEquals(other.describe(30 * ROUND_MS).find(({ node }) => node === id(1))!.startNumber, 4);
  }
});

const rumours: fc.Arbitrary<Rumour> = fc.record({
  node: fc.integer({ min: 1, max: 4 }).map(id),
  startNumber: fc.integer({ min: 1, max: 2 }),
  boot: fc.integer({ min: 1, max: 2 }).map(boot),
  incarnation: fc.nat(2),
  heartbeat: fc.nat(3),
  liveness: fc.constantFrom("alive", "suspect", "down"),
});

/** Returns what a node believes after it has received these rumours in this order. */
function believed(list: readonly Rumour[]): unknown {
  const view = membership(0, 5);
  for (const rumour of list) {
    const gossip = { digest: DIGEST, isAnswer: true, rumours: [rumour] };
    view.onGossip(rumour.node, decodeGossip(encodeGossip(gossip))!, 0);
  }
  const { sends } = view.tick(1);
  return sends[0]!.gossip.rumours.slice(1).toSorted((a, b) => a.node < b.node ? -1 : 1);
}

Deno.test("membership: the result of gossip does not depend on the order or the repetition of rumours", async () => {
  await fc.assert(fc.property(rumours, rumours, rumours, (a, b, c) => {
    const [ab, ba] = [compareRumours(a, b), compareRumours(b, a)];
    assertEquals(Math.sign(ab) + Math.sign(ba), 0);
    if (ab <= 0 && compareRumours(b, c) <= 0) assert(compareRumours(a, c) <= 0);
    if (ab === 0) assertEquals({ ...a, node: "" }, { ...b, node: "" });
  }));
  await fc.assert(fc.property(fc.array(rumours, { maxLength: 20 }), fc.array(fc.nat()), (list, order) => {
    const shuffled = list.map((rumour, i) => [order[i] ?? 0, rumour] as const)
      .sort((a, b) => a[0] - b[0]).map(([, rumour]) => rumour);
    assertEquals(believed([...shuffled, ...list.slice(0, order.length)]), believed(list));
  }));
});

Deno.test("FAULTS 56: after random gossip, a node still sends valid messages", async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(rumours, { maxLength: 10 }), { maxLength: 20 }), (messages) => {
      const view = membership(1, 5);
      messages.forEach((rumours, i) => {
        view.onGossip(id(i % 7), { digest: DIGEST, isAnswer: i % 2 === 0, rumours }, i);
        for (const { gossip } of view.tick(i * ROUND_MS).sends) {
          assert(gossip.rumours.length <= MAX_RUMOURS);
          assertEquals(new Set(gossip.rumours.map(({ node }) => node)).size, gossip.rumours.length);
        }
      });
    }),
  );
});
