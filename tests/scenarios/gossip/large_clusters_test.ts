/**
 * Tests gossip and failure detection with 3 to 100 nodes, for a few seeds. The time until a new ring has spread, the
 * traffic and the false suspicions must stay within `SCALE_LIMITS` (`tests/scenarios/helpers/gossip_report.ts`).
 * Planted bugs show which mistakes these limits detect.
 */

import { type DetectorOptions, FailureDetector } from "../../../actors/dynamo/gossip/failure_detector.ts";
import { type Heard, Membership, type Round } from "../../../actors/dynamo/gossip/membership.ts";
import { compareRumours, type Gossip, type Rumour } from "../../../actors/dynamo/gossip/rumour.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { GossipCluster } from "../../../net/test_cluster/instruments/gossip_cluster.ts";
import { LIFE, live, spread } from "../helpers/gossip_measurements.ts";
import { expectedBytes, Findings, quantile, SCALE_LIMITS } from "../helpers/gossip_report.ts";
import * as membershipModule from "../../../actors/dynamo/gossip/membership.ts";
import * as rumourModule from "../../../actors/dynamo/gossip/rumour.ts";
import { substitute, testWithSubstitutes } from "../../../storage/util/testing/substitute.ts";

const SHORT = { ...LIFE, warmUpMs: 20_000, watchMs: 20_000 };

/** Make the measurements of a few seeds, and collect their results. */
function measured(
  nodes: number,
  loss: number,
  seeds: { spreads: number; lives: number },
): Findings {
  const findings = new Findings(nodes, loss);
  for (let seed = 1; seed <= Math.max(seeds.spreads, seeds.lives); seed++) {
    const job = { nodes, seed, loss };
    if (seed <= seeds.spreads) findings.addSpread(spread(job));
    if (seed <= seeds.lives) findings.addLife(live(job, SHORT));
  }
  return findings;
}

for (const [nodes, spreads, lives] of [[3, 60, 20], [7, 60, 20], [30, 40, 6], [100, 50, 1]] as const) {
  for (const loss of [0, 0.01]) {
    Deno.test(`${nodes} nodes, ${100 * loss} % of messages lost: gossip and failure detection stay within their limits`, () => {
      const findings = measured(nodes, loss, { spreads, lives });
      assertEquals(findings.problems(), []);
      assert(findings.rounds(0.99) <= SCALE_LIMITS.rounds);
      assert(findings.bytes <= SCALE_LIMITS.bytesGrowth * expectedBytes(nodes));
      assert(findings.suspectedMs(1) <= 9_000, `${findings.suspectedMs(1)} ms`);
    });
  }
}

Deno.test("the bytes of a gossip round stop growing when a cluster has more members than fit into a message", () => {
  assertEquals([10, 64, 65, 1_000].map(expectedBytes), [1_820, 11_324, 11_324, 11_324]);
});

Deno.test("a simulation has the same result if every gossip message is encoded and decoded", () => {
  const [plain, coded] = [false, true].map((codec) => {
    const cluster = new GossipCluster({ nodes: 20, seed: 3, loss: 0.1, codec });
    cluster.run(10_000);
    cluster.changeRing(4);
    cluster.stop(5);
    cluster.run(20_000);
    const { bytes, opinions, events } = cluster;
    return { bytes, opinions, learned: cluster.learned(2), traceHash: events.traceHash };
  });
  assert(plain!.opinions.length > 0 && plain!.learned.length === 19);
  assertEquals(coded, plain);
});

Deno.test("a simulation has the same result whether time passes in long or in short steps", () => {
  const hashes = [10_000, 333].map((slice) => {
    const cluster = new GossipCluster({ nodes: 10, seed: 1, loss: 0.05 });
    while (cluster.now < 10_000) cluster.run(Math.min(slice, 10_000 - cluster.now));
    return cluster.events.traceHash;
  });
  assertEquals(hashes[0], hashes[1]);
});

/** Sends every message to the next member in the list. */
class OnePeer extends Membership {
  readonly #self: string;
  #next = "";

  constructor(...known: ConstructorParameters<typeof Membership>) {
    super(...known);
    this.#self = known[0].self;
  }

  override setRing(...ring: Parameters<Membership["setRing"]>): ReturnType<Membership["setRing"]> {
    this.#next = ring[1][(ring[1].indexOf(this.#self) + 1) % ring[1].length]!;
    return super.setRing(...ring);
  }

  override tick(...time: Parameters<Membership["tick"]>): Round {
    const { sends, changes } = super.tick(...time);
    return { sends: sends.map(({ gossip }) => ({ to: this.#next, gossip })), changes };
  }
}

/** Sends everything that it knows in every message. */
class Chatterer extends Membership {
  readonly #known = new Map<string, Rumour>();

  override tick(...time: Parameters<Membership["tick"]>): Round {
    const { sends, changes } = super.tick(...time);
    return { sends: sends.map(({ to, gossip }) => ({ to, gossip: this.#all(gossip) })), changes };
  }

  override onGossip(from: string, gossip: Gossip, nowMs: number): Heard {
    for (const rumour of gossip.rumours) {
      const known = this.#known.get(rumour.node);
      if (known === undefined || compareRumours(rumour, known) > 0) this.#known.set(rumour.node, rumour);
    }
    const { answer, changes } = super.onGossip(from, gossip, nowMs);
    return { answer: answer && this.#all(answer), changes };
  }

  #all(gossip: Gossip): Gossip {
    const said = new Set(gossip.rumours.map(({ node }) => node));
    return {
      ...gossip,
      rumours: [...gossip.rumours, ...this.#known.values().filter(({ node }) => !said.has(node))],
    };
  }
}

/** Suspects a member after a fixed time of silence, which is long enough only for three nodes. */
class Timeout extends FailureDetector {
  readonly #floorMs: number;

  constructor(options: DetectorOptions, nowMs: number) {
    super(options, nowMs);
    this.#floorMs = options.floorMs;
  }

  override isSuspicious(nowMs: number): boolean {
    return this.silentMs(nowMs) > this.#floorMs;
  }
}

class SuspectsEarly extends Membership {
  protected override newDetector(options: DetectorOptions, nowMs: number): FailureDetector {
    return new Timeout(options, nowMs);
  }
}

/** Does not learn how often news arrives, but keeps its first assumption. */
class Unlearning extends FailureDetector {
  override onNews(nowMs: number): void {
    super.onReturn(nowMs);
  }
}

class Stubborn extends Membership {
  protected override newDetector(options: DetectorOptions, nowMs: number): FailureDetector {
    return new Unlearning(options, nowMs);
  }
}

/** Never takes back a suspicion, whatever it hears. */
class Grudge extends Membership {
  override onGossip(from: string, gossip: Gossip, nowMs: number): Heard {
    const rumours = gossip.rumours.filter(({ node, liveness }) =>
      liveness !== "alive" || this.liveness(node) === "alive"
    );
    return super.onGossip(from, { ...gossip, rumours }, nowMs);
  }
}

testWithSubstitutes("planted bug: a gossiper that always sends to the same member is caught", () => {
  substitute(membershipModule, () => ({ Membership: OnePeer }));
  const findings = measured(100, 0, { spreads: 2, lives: 0 });
  assertMatch(findings.problems().join(), /a ring takes .* rounds, more than 12/);
});

testWithSubstitutes(
  "planted bug: a gossiper that does not send a new ring to nodes with an older ring is caught",
  () => {
    substitute(rumourModule, () => ({ isBehind: () => false }));
    const findings = measured(10, 0, { spreads: 1, lives: 0 });
    assertMatch(findings.problems().join(), /a ring takes Infinity rounds/);
  },
);

testWithSubstitutes(
  "planted bug: a gossiper that sends rumours about all members in every message is caught",
  () => {
    substitute(membershipModule, () => ({ Membership: Chatterer }));
    const findings = measured(100, 0, { spreads: 0, lives: 1 });
    assertMatch(findings.problems().join(), /a round costs \d+ bytes, more than 11324/);
  },
);

testWithSubstitutes("planted bug: a failure detector with a fixed timeout is caught", () => {
  substitute(membershipModule, () => ({ Membership: SuspectsEarly }));
  const findings = measured(100, 0, { spreads: 0, lives: 1 });
  assertMatch(findings.problems().join(), /false suspicions/);
});

testWithSubstitutes(
  "planted bug: a failure detector that does not adapt to the observed heartbeat intervals is caught",
  () => {
    substitute(membershipModule, () => ({ Membership: Stubborn }));
    const findings = measured(7, 0.01, { spreads: 0, lives: 10 });
    assert(findings.suspectedMs(1) > 9_000, `${findings.suspectedMs(1)} ms`);
  },
);

testWithSubstitutes("planted bug: a gossiper that never takes back a suspicion is caught", () => {
  substitute(membershipModule, () => ({ Membership: Grudge }));
  const findings = measured(10, 0, { spreads: 0, lives: 1 });
  assertMatch(findings.problems().join(), /a false suspicion was not refuted/);
});

Deno.test("scale: `quantile` returns the minimum, the median, the 99th percentile and the maximum", () => {
  const numbers = [5, 1, 4, 2, 3];
  assertEquals([0, 0.5, 0.99, 1].map((q) => quantile(numbers, q)), [1, 3, 5, 5]);
  assertEquals(quantile([], 0.5), NaN);
});
