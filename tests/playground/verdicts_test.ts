/**
 * The playground's verdicts and sentences in chosen runs. With five nodes, n1, n4 and n5 own the cart, Ann talks to n5,
 * and Bob to n2. With three nodes, Ann talks to n3.
 */

import type { ShopperName, VisitorAction } from "../../cli/learn/playground/core/actions.ts";
import { FIRST_RUN } from "../../cli/learn/playground/core/link.ts";
import { Playground } from "../../cli/learn/playground/core/playground.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { get, HEAL, move, onNodes, put, quorum, switchAntiEntropy, WAIT } from "./search/moves.ts";

type Actions = readonly (VisitorAction | readonly VisitorAction[])[];

const ALL = ["n1", "n2", "n3", "n4", "n5"];
const BREAD = put("Ann", "milk, bread");
const APPLE = put("Bob", "milk, apple");
/** Leaves the bread on n5 alone, and its messages to the other owners in the network. */
const BREAD_ON_N5 = [quorum(2, 1), ...onNodes("cut", "n5"), BREAD];

function missWrite(value: string): VisitorAction[] {
  return [...onNodes("kill", "n2"), put("Ann", value), ...onNodes("restart", "n2")];
}

/** Writes a key that n1, n2 and n3 own. */
function ownKey(who: ShopperName, value: string): VisitorAction {
  return { kind: "put", who, key: "age", value };
}

/** Starts a cluster. The result plays actions, and returns the last sentence and the goals, such as `✓✓-`. */
async function start(challenge: string | null) {
  const playground = await Playground.open({ ...FIRST_RUN, challenge });
  return async (...actions: Actions) => {
    for (const action of actions.flat()) await playground.act(action);
    const { story, reached, snapshot } = playground.view();
    const goals = reached.map((isMet) => isMet ? "✓" : "-").join("");
    return { said: story.at(-1)!.text, goals, snapshot };
  };
}

function assertLacks(said: string, pattern: RegExp): void {
  assert(!pattern.test(said), said);
}

Deno.test("a write that is called lost does not return when the network heals", async () => {
  const play = await start("loss");
  const { said, goals } = await play(BREAD_ON_N5, onNodes("wipe", "n5"));
  assertMatch(said, /“milk, bread”.*an acknowledged write is lost/);
  assertEquals(goals, "✓");
  assertMatch(
    (await play(HEAL, onNodes("restart", "n5"), WAIT, quorum(3, 1), get("Bob"))).said,
    /^Bob read “milk” /,
  );
});

Deno.test("a loss counts although a concurrent write followed it", async () => {
  const play = await start("loss");
  const { said, goals } = await play(BREAD_ON_N5, APPLE, onNodes("wipe", "n5"));
  assertMatch(said, /“milk, bread”.*an acknowledged write is lost/);
  assertEquals(goals, "✓");
});

Deno.test("a write that its shopper has replaced elsewhere is not lost with its last copy", async () => {
  const play = await start("loss");
  const { said, goals } = await play(
    BREAD_ON_N5,
    move("Ann", "n4"),
    put("Ann", "tea"),
    onNodes("wipe", "n5"),
  );
  assertLacks(said, /lost/);
  assertEquals(goals, "-");
});

Deno.test("no write is called lost while a paused node may have received it", async () => {
  const endings = [
    ["resume", /is on a disk again/, "-"],
    ["kill", /an acknowledged write is lost/, "✓"],
  ] as const;
  for (const [end, sentence, goals] of endings) {
    const play = await start("loss");
    const wiped = await play(
      quorum(2, 1),
      onNodes("pause", "n4"),
      BREAD,
      onNodes("wipe", "n1", "n2", "n3", "n5"),
    );
    assertMatch(wiped.said, /resume or kill n4 to find out/);
    assertEquals(wiped.goals, "-");
    const ended = await play(onNodes(end, "n4"));
    assertMatch(ended.said, sentence);
    assertEquals(ended.goals, goals);
  }
});

Deno.test("a delete whose tombstone is collected is not called lost", async () => {
  const play = await start(null);
  let { snapshot } = await play({ kind: "delete", who: "Ann", key: "cart" });
  while (snapshot.nodes.some(({ copy }) => copy !== null)) {
    assert(snapshot.atMs < 600_000, "the tombstone is collected");
    const next = await play(WAIT);
    assertLacks(next.said, /lost/);
    snapshot = next.snapshot;
  }
});

Deno.test("a delete reaches no goal of the challenge loss, and every loss that the page reports does", async () => {
  const play = await start("loss");
  assertEquals((await play({ kind: "delete", who: "Ann", key: "cart" })).goals, "-");
  const { said, goals } = await (await start("loss"))(onNodes("wipe", "n1", "n4", "n5"));
  assertMatch(said, /“milk” is left: an acknowledged write is lost/);
  assertEquals(goals, "✓");
});

Deno.test("a merge counts if it has all items, whatever their order and the spaces between them", async () => {
  for (
    const [merged, goals] of [
      ["milk,bread,apple", "✓✓"],
      [" apple , bread,milk,", "✓✓"],
      ["milk,bread", "✓-"],
    ]
  ) {
    const play = await start("siblings");
    assertEquals((await play(BREAD, APPLE, get("Ann"), put("Ann", merged!))).goals, goals, merged);
  }
});

Deno.test("R + W > N counts with the W of the write, also for W = 3 and R = 1", async () => {
  const play = await start("stale");
  assertEquals((await play(missWrite("milk, bread"), quorum(1, 2), get("Bob"))).goals, "✓-");
  assertEquals(
    (await play(quorum(1, 3), get("Ann"))).goals,
    "✓-",
    "raising W does not help an earlier write",
  );
  assertMatch((await play(get("Bob"))).said, /which is stale/);
  assertEquals((await play(put("Ann", "milk, tea"), get("Bob"))).goals, "✓✓");
});

Deno.test("each kind of repair counts once, in any order, however many writes were missed", async () => {
  const play = await start("repair");
  assertEquals((await play(missWrite("bread"), missWrite("cheese"))).goals, "--");
  assertEquals((await play(switchAntiEntropy(true), WAIT)).goals, "-✓");
  assertEquals((await play(switchAntiEntropy(false), missWrite("tea"), get("Bob"))).goals, "✓✓");
});

Deno.test("switching anti-entropy off also stops a round that is waiting for an isolated node", async () => {
  const play = await start("repair");
  await play(switchAntiEntropy(true), onNodes("cut", "n2"), BREAD, WAIT, switchAntiEntropy(false));
  const { said, goals } = await play(onNodes("cut", "n1"));
  assertLacks(said, /brought/);
  assertEquals(goals, "--");
});

Deno.test("a backfill or a delayed write is not taken for anti-entropy", async () => {
  const play = await start("repair");
  assertMatch(
    (await play(onNodes("wipe", "n2"), onNodes("restart", "n2"))).said,
    /Backfill brought n2 up to date/,
  );
  const { said, goals } = await play(switchAntiEntropy(true), onNodes("cut", "n2"), BREAD, HEAL);
  assertMatch(said, /A delayed message brought n2 up to date/);
  assertEquals(goals, "--");
});

Deno.test("the network does not count as healed while any node is isolated", async () => {
  const play = await start("split");
  await play(onNodes("cut", "n1", "n2"), BREAD, APPLE, HEAL, WAIT, onNodes("cut", "n1", "n3"));
  const { said, goals } = await play(get("Ann"));
  assertMatch(said, /these are siblings/);
  assertEquals(goals, "✓-");
  assertEquals((await play(HEAL, get("Ann"))).goals, "✓✓");
});

Deno.test("Bob may shop before Ann, move to his side after she has shopped, or shop on both sides", async () => {
  const bobFirst = [...onNodes("cut", "n1", "n2"), APPLE, BREAD];
  const lateMove = [...onNodes("cut", "n1", "n3"), BREAD, move("Bob", "n1"), APPLE];
  const bothSides = [...bobFirst, move("Bob", "n5"), get("Bob"), put("Bob", "milk, bread, tea")];
  for (const shopping of [bobFirst, lateMove, bothSides]) {
    const play = await start("split");
    assertEquals((await play(shopping, HEAL, WAIT, get("Ann"))).goals, "✓✓");
  }
});

Deno.test("two writes on one side of a network partition do not count for both sides", async () => {
  const play = await start("split");
  const swap = [move("Ann", "n2"), move("Bob", "n5")];
  assertEquals((await play(onNodes("cut", "n1", "n2"), BREAD, swap, APPLE)).goals, "--");
  assertEquals((await play(HEAL, get("Ann"))).goals, "--");
});

Deno.test("shoppers who share a node do not make the sides of a network partition differ", async () => {
  const play = await start("split");
  const shopping = [move("Bob", "n5"), onNodes("cut", "n1"), BREAD, onNodes("cut", "n5"), APPLE];
  const { said, goals } = await play(...shopping, HEAL, WAIT, get("Ann"));
  assertMatch(said, /these are siblings/);
  assertEquals(goals, "--");
});

Deno.test("a goal that was reached stays reached, but a write that is lost reaches no owner", async () => {
  const play = await start("sloppy");
  assertEquals((await play(onNodes("kill", "n1", "n4", "n5"), APPLE)).goals, "✓-");
  assertEquals((await play(onNodes("wipe", "n2", "n3"), onNodes("restart", ...ALL), WAIT)).goals, "✓-");
});

Deno.test("a dead owner is not said to have stored a value that it had from an earlier write", async () => {
  const play = await start(null);
  assertMatch((await play(BREAD, onNodes("kill", "n4"), BREAD)).said, /: n1 and n5 stored it/);
});

Deno.test("a version vector shows no rewrite markers", async () => {
  const play = await start(null);
  const { snapshot } = await play({ kind: "delete", who: "Ann", key: "cart" });
  const entries = snapshot.nodes.flatMap(({ copy }) => copy?.vector ?? []);
  assertMatch(entries.join(" "), /^(n\d:\d ?)+$/);
});

Deno.test("the sentences describe the key on display, and not the cart", async () => {
  const play = await start(null);
  await play(onNodes("kill", "n4"), BREAD, ownKey("Ann", "1"));
  const { said, snapshot } = await play(onNodes("restart", "n4"));
  assertEquals([snapshot.key, snapshot.owners.includes("n4")], ["age", false]);
  assertEquals(said, "n4 is back.");
});

Deno.test("the loss of a visitor's own key is reported, for a put and for a counter", async () => {
  for (const write of [ownKey("Ann", "1"), { kind: "increment", who: "Ann", key: "age" } as const]) {
    const play = await start(null);
    const { owners } = (await play(write)).snapshot;
    assertMatch((await play(onNodes("wipe", ...owners))).said, /“1” is left: an acknowledged write is lost/);
  }
});

Deno.test("the loss of the cart is named, and counts, while another key is on display", async () => {
  const play = await start("loss");
  const { said, goals } = await play(BREAD_ON_N5, ownKey("Bob", "1"), onNodes("wipe", "n5"));
  assertMatch(said, /“cart”, which is not on display, has lost an acknowledged write/);
  assertEquals(goals, "✓");
});

Deno.test("a node that restarts alone says why it serves nothing, and its advice helps", async () => {
  const play = await start(null);
  const reason = /serves nothing until another member confirms that its disk is not an old copy/;
  const restarted = await play(quorum(1, 1), onNodes("kill", ...ALL), onNodes("restart", "n5"));
  for (const call of [BREAD, get("Ann")]) {
    const { said } = await play(call);
    assertMatch(said, reason);
    assertMatch(said, /bring back any other node/);
  }
  assertMatch(restarted.said, reason);
  assertMatch((await play(onNodes("restart", "n2"), BREAD)).said, /^Ann wrote/);
});

Deno.test("a read that fails at a wiped owner says why that owner does not count", async () => {
  const play = await start(null);
  await play(quorum(1, 1), onNodes("kill", "n1", "n4"), onNodes("wipe", "n5"), onNodes("restart", "n5"));
  assertMatch(
    (await play(get("Ann"))).said,
    /after a loss of data, n5 must first copy .* so bring back n1 and n4/,
  );
  assertMatch((await play(onNodes("restart", "n1", "n4"), get("Ann"))).said, /^Ann read “milk”/);
});
