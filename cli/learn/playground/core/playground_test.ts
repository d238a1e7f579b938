import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import type { VisitorAction } from "./actions.ts";
import { decodeLink, encodeLink, FIRST_RUN, MAX_ACTIONS } from "./link.ts";
import { Playground } from "./playground.ts";
import { describeFlights, narrateEffects } from "./sentences.ts";
import { drawActions, KILL_ALL } from "./testing/random_actions.ts";
import { ownersIn } from "./views.ts";

const PUT = { kind: "put", who: "Ann", key: "cart", value: "tea ☕" } as const;

/** Returns the sentence about the last of these actions. */
async function tell(playground: Playground, ...actions: VisitorAction[]): Promise<string> {
  for (const action of actions) await playground.act(action);
  return playground.view().story.at(-1)!.text;
}

Deno.test("a link holds its run, and a link that is cut off, wrong or huge is refused", () => {
  const run = { ...FIRST_RUN, actions: [PUT, ...drawActions(1)] };
  assertEquals(decodeLink(encodeLink(run)), run);
  assertEquals(decodeLink(encodeLink(run).slice(0, -3)), "damaged");
  assertEquals(decodeLink(encodeLink({ ...run, actions: [{ kind: "kill", node: "n8" }] })), "damaged");
  assertEquals(decodeLink(encodeLink({ ...run, actions: Array(MAX_ACTIONS + 1).fill(PUT) })), "too long");
  assertEquals(decodeLink("A".repeat(1_000_000)), "too long");
});

Deno.test("the film of a put leads from the shopper to all owners and back, and looking changes nothing", async () => {
  const playground = await Playground.open(FIRST_RUN);
  await playground.act({ kind: "show", key: "other" });
  playground.view();
  const flights = (await playground.act(PUT)).flatMap((beat) => beat.flights).filter(({ kind }) =>
    kind !== "background"
  );
  assertEquals([flights[0]!.from, flights.at(-1)!.to], ["Ann", "Ann"]);
  for (const owner of playground.view().snapshot.owners) assert(flights.some(({ to }) => to === owner));
  const unobserved = (await Playground.open({ ...FIRST_RUN, actions: [PUT] })).view();
  assertEquals(playground.view().snapshot, unobserved.snapshot);
  assertEquals(playground.view().traceHash, unobserved.traceHash);
});

Deno.test("the advice after a failed write helps, and one wiped disk then loses the write", async () => {
  const playground = await Playground.open(FIRST_RUN);
  const node = playground.view().snapshot.owners[0]!;
  await tell(playground, { kind: "move", who: "Ann", node }, { kind: "cut", node });
  assertMatch(await tell(playground, PUT), /failed.*set W to 1/);
  assertMatch(await tell(playground, { kind: "quorum", r: 1, w: 1 }, PUT), /^Ann wrote/);
  assertMatch(await tell(playground, { kind: "kill", node }), /keeps its data/);
  assertMatch(await tell(playground, { kind: "wipe", node }), /an acknowledged write is lost/);
});

Deno.test("a dead owner is shown as stale, with another hash tree, until its hint is delivered", async () => {
  const playground = await Playground.open(FIRST_RUN);
  const node = playground.view().snapshot.owners.find((name) => name !== playground.view().controls.via.Ann)!;
  const observe = () => {
    const { snapshot } = playground.view();
    return {
      stale: snapshot.nodes.filter(({ isStale }) => isStale).map(({ name }) => name),
      targets: snapshot.nodes.flatMap(({ hints }) => hints.map(({ target }) => target)),
      roots: new Set(ownersIn(snapshot).map(({ tree }) => tree!.hash)).size,
    };
  };
  await tell(playground, { kind: "antiEntropy", isOn: false }, { kind: "kill", node }, PUT);
  assertEquals(observe(), { stale: [node], targets: [node], roots: 2 });
  assertMatch(await tell(playground, { kind: "restart", node }), /Hinted handoff brought/);
  assertEquals(observe(), { stale: [], targets: [], roots: 1 });
});

for (const challenge of ["stale", "repair"]) {
  Deno.test(`in the challenge ${challenge}, a node that has missed a write is still stale after its restart`, async () => {
    const playground = await Playground.open({ ...FIRST_RUN, challenge });
    const node = playground.view().controls.via.Bob;
    await tell(playground, { kind: "kill", node }, PUT, { kind: "restart", node }, { kind: "wait" });
    const stale = playground.view().snapshot.nodes.filter(({ isStale }) => isStale);
    assertEquals(stale.map(({ name }) => name), [node]);
  });
}

Deno.test("nothing repairs a node in the background once anti-entropy is off, even if it was on during the write", async () => {
  const playground = await Playground.open({ ...FIRST_RUN, challenge: "repair" });
  const node = playground.view().controls.via.Bob;
  await tell(playground, { kind: "antiEntropy", isOn: true }, { kind: "kill", node }, PUT);
  await tell(playground, { kind: "antiEntropy", isOn: false }, { kind: "restart", node });
  assertMatch(await tell(playground, { kind: "wait" }), /is stale/);
});

Deno.test("each healed owner is named with the repair that reached it", async () => {
  const playground = await Playground.open(FIRST_RUN);
  const after = playground.view().snapshot;
  const repairs = [
    { node: "n1", by: "Anti-entropy" },
    { node: "n4", by: "Hinted handoff" },
    { node: "n5", by: "Hinted handoff" },
  ] as const;
  const { controls } = playground.view();
  const action = { kind: "wait" } as const;
  assertEquals(
    narrateEffects("Done.", { action, controls, before: after, after, ending: null, fates: [], repairs })
      .text,
    "Done. Anti-entropy brought n1 up to date. Hinted handoff brought n4 and n5 up to date.",
  );
});

Deno.test("each caption of gossip says what it is for, and gossip never hides a write", () => {
  const gossip = { from: "n1", to: "n2", label: "gossip", kind: "background", isLost: false } as const;
  assertMatch(describeFlights([gossip]), /detect failures/);
  const flights = [
    gossip,
    { ...gossip, label: "ping" },
    { ...gossip, label: "write", kind: "request" } as const,
  ];
  assertEquals(describeFlights(flights), "n1 → n2: write");
});

Deno.test("partitions move to a new node and away from a removed one, and a crashed actor restarts", async () => {
  const playground = await Playground.open({
    ...FIRST_RUN,
    actions: [{ kind: "add" }, { kind: "remove", node: "n2" }],
  });
  assertEquals(new Set(playground.view().snapshot.ring.flat()), new Set(["n1", "n3", "n4", "n5", "n6"]));
  const [first] = await playground.act({ kind: "crash", node: "n1", actor: "handoff" });
  const states = [first!, playground.view()]
    .map(({ snapshot }) => snapshot.nodes[0]!.actors.find(({ name }) => name === "handoff")!);
  assertEquals(states.map(({ isDown, restarts }) => [isDown, restarts]), [[true, 0], [false, 1]]);
});

Deno.test("every kind of action ends with a sentence while all nodes are dead", async () => {
  const playground = await Playground.open({ ...FIRST_RUN, actions: KILL_ALL });
  assertMatch(await tell(playground, PUT), /failed because n\d is dead/);
  for (const action of drawActions(1)) {
    assertMatch(await tell(playground, action), /^(?!.*(undefined|null)).+\.$/);
  }
});
