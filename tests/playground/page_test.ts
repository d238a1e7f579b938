/** Tests of the built playground in Chromium. Each also demands that the page throws nothing and makes no request. */

import { gzipSync } from "node:zlib";
import { CHALLENGES } from "../../cli/learn/playground/core/challenges.ts";
import { encodeLink, FIRST_RUN } from "../../cli/learn/playground/core/link.ts";
import { Playground } from "../../cli/learn/playground/core/playground.ts";
import { drawActions } from "../../cli/learn/playground/core/testing/random_actions.ts";
import { assert, assertEquals, assertMatch, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { IS_DAY } from "../day.ts";
import { buildPlayground } from "../../cli/tools/playground/build.ts";
import { browserTest, closeBrowser, Visitor } from "./visitor.ts";

const PAGE = await buildPlayground();
/** The part of a phone's screen that its browser leaves to the page. */
const PHONE = { width: 390, height: 664 };

Deno.test.afterAll(closeBrowser);

async function makeStale(visitor: Visitor): Promise<void> {
  await visitor.actOnNode("Kill", "n2");
  await visitor.act("Add", ".Ann");
  await visitor.actOnNode("Restart", "n2");
}

/** The clicks that the hints describe. Each solution yields before its last step. */
const SOLUTIONS: Record<string, (visitor: Visitor) => AsyncGenerator<void>> = {
  async *siblings(visitor) {
    await visitor.act("Add", ".Ann");
    await visitor.act("Add", ".Bob");
    yield await visitor.act("Read cart", ".Ann");
    await visitor.act("Merge", ".Ann");
  },
  async *sloppy(visitor) {
    await visitor.actOnNode("Kill", ...await visitor.owners());
    await visitor.move("Ann", (await visitor.fallbacks())[0]!);
    yield await visitor.act("Add", ".Ann");
    await visitor.actOnNode("Restart", ...await visitor.owners());
    await visitor.act("s pass");
  },
  async *stale(visitor) {
    await makeStale(visitor);
    await visitor.act("1", "[aria-label=R]");
    await visitor.act("Read cart", ".Bob");
    yield await visitor.act("2", "[aria-label=R]");
    await visitor.act("Read cart", ".Bob");
  },
  async *repair(visitor) {
    await makeStale(visitor);
    await visitor.act("Read cart", ".Bob");
    await makeStale(visitor);
    await visitor.unfold("Merkle");
    yield await visitor.act("s pass");
    assertEquals((await visitor.texts(".differs")).length, 6, "one path is marked in each tree");
    await visitor.act("Anti-entropy");
    await visitor.act("s pass");
  },
  async *split(visitor) {
    await visitor.actOnNode("Isolate", "n2");
    await visitor.act("Add", ".Ann");
    await visitor.act("Add", ".Bob");
    assertEquals(await visitor.texts(".reached"), [], "a failed write reaches no goal");
    await visitor.actOnNode("Isolate", "n1");
    await visitor.act("Add", ".Ann");
    yield await visitor.act("Add", ".Bob");
    yield await visitor.act("Heal the network");
    await visitor.act("Read cart", ".Ann");
  },
  async *join(visitor) {
    const old = await visitor.owners();
    while (String(await visitor.owners()) === String(old)) yield await visitor.act("Add a node");
    await visitor.actOnNode("Kill", ...(await visitor.owners()).filter((name) => old.includes(name)));
    await visitor.move("Ann", "n6");
    yield await visitor.act("Read cart", ".Ann");
    await visitor.act("1", "[aria-label=R]");
    await visitor.act("Read cart", ".Ann");
  },
  async *loss(visitor) {
    await visitor.act("Add", ".Ann");
    const [last, ...others] = await visitor.owners();
    yield await visitor.actOnNode("Wipe", ...others);
    await visitor.actOnNode("Wipe", last!);
  },
};

/** Plays a challenge on a phone, and returns how many of its goals are reached. */
async function solve(page: string, name: string): Promise<number> {
  await using visitor = await Visitor.open(page, { viewport: PHONE });
  const checkRing = async () =>
    assert((await visitor.boxes(".ring"))[0]!.bottom <= PHONE.height, "the first screen has the whole ring");
  await visitor.click("Challenges");
  await visitor.click(CHALLENGES.find((challenge) => challenge.name === name)!.title);
  await visitor.act("s pass");
  assertEquals(await visitor.texts(".reached"), [], "doing nothing reaches no goal");
  await checkRing();
  await visitor.unfold("How?");
  await checkRing();
  for await (const _ of SOLUTIONS[name]!(visitor)) assertEquals(await visitor.texts(".solved"), []);
  await checkRing();
  const { length } = await visitor.texts(".reached");
  await visitor.click("Leave");
  await visitor.page.waitForFunction("scrollY === 0");
  return length;
}

for (const { name, goals, file } of IS_DAY ? CHALLENGES.slice(0, 1) : CHALLENGES) {
  browserTest(`clicks solve the challenge ${name} with the ring in view, and waiting does not`, async () => {
    assertEquals(await solve(PAGE, name), goals.length);
    assert(Deno.statSync(new URL(`../../${file}`, import.meta.url)).isFile);
  });
}

if (!IS_DAY) {
  browserTest("planted bug is caught: without read repair in the product, its challenge fails", async () => {
    const page = await buildPlayground({
      plugins: [{
        name: "no read repair",
        setup: (build) =>
          build.onLoad({ filter: /read_quorum\.ts$/ }, ({ path }) => ({
            contents: `${Deno.readTextFileSync(path)}ReadQuorum.prototype.repairs = () => [];`,
            loader: "ts",
          })),
      }],
    });
    assertEquals(await solve(page, "repair"), 1, "only anti-entropy has repaired a node");
  });
}

browserTest(
  "a join gives the new node its share of the tiles, and moves no tile, no node and not the key",
  async () => {
    await using visitor = await Visitor.open(PAGE);
    const measure = () => visitor.boxes(".partition path, .key, #n1 .halo, #n2 .halo, #n5 .halo");
    const [places, owners] = [await measure(), await visitor.texts(".tile")];
    await visitor.act("Add a node");
    assertEquals(await measure(), places);
    const changed = (await visitor.texts(".tile")).filter((name, index) => name !== owners[index]);
    assertEquals(changed, Array(10).fill("n6"));
  },
);

browserTest("a line separates exactly the nodes that are cut off, until the network heals", async () => {
  await using visitor = await Visitor.open(PAGE);
  const findEnclosed = () =>
    visitor.page.evaluate<string[]>(`[...document.querySelectorAll(".ring [role=button]")].filter((node) => {
      const place = new DOMMatrix(node.parentNode.style.transform).transformPoint();
      return [...document.querySelectorAll(".far-side")].some((side) => side.isPointInFill(place));
    }).map(({ id }) => id)`);
  const far = [];
  for (const [node, lines] of [["n1", 1], ["n5", 1], ["n3", 2], ["n4", 1]] as const) {
    await visitor.actOnNode("Isolate", node);
    far.push(node);
    assertEquals(await findEnclosed(), far.toSorted());
    assertEquals((await visitor.boxes(".far-side + .cut")).length, lines);
  }
  await visitor.act("Heal the network");
  assertEquals(await visitor.boxes(".cut"), []);
});

browserTest("the single file says what Dynamo is, and links to the paper but to no manual", async () => {
  await using visitor = await Visitor.open(PAGE, { viewport: PHONE });
  assertMatch(String(await visitor.texts(".about")), /^Dynamo is .* Read the paper\.$/);
  assert((await visitor.boxes(".about"))[0]!.bottom < PHONE.height);
  assertMatch((await visitor.page.locator("a").getAttribute("href"))!, /^https:.*dynamo-sosp2007\.pdf$/);
});

browserTest(
  "a link gives the same trace hash twice in Chromium and in Deno, and undo returns to it",
  async () => {
    const run = { ...FIRST_RUN, seed: 7, actions: drawActions(7) };
    const { traceHash } = (await Playground.open(run)).view();
    await using visitor = await Visitor.open(PAGE);
    await visitor.follow(encodeLink(run));
    assertEquals(await visitor.traceHash(), traceHash);
    await visitor.act("Add", ".Ann");
    assertNotEquals(await visitor.traceHash(), traceHash);
    await visitor.click("Undo");
    assertEquals(await visitor.traceHash(), traceHash);
  },
);

browserTest("a bad link gets a message, and text from a link is no markup and fits on a phone", async () => {
  await using visitor = await Visitor.open(PAGE, { viewport: { width: 390, height: 844 } });
  await visitor.follow("nonsense");
  assertMatch(String(await visitor.texts("[role=alert]")), /link is damaged/);
  await visitor.follow("A".repeat(300_000));
  assertMatch(String(await visitor.texts("[role=alert]")), /link is too long/);
  const text = `<hr>${"W".repeat(90)}`;
  await visitor.follow(
    encodeLink({ ...FIRST_RUN, actions: [{ kind: "put", who: "Ann", key: text, value: text }] }),
  );
  assertMatch(String(await visitor.texts("h1")), /<hr>/);
  assertEquals(await visitor.texts("hr"), []);
  assertEquals(await visitor.page.evaluate("document.documentElement.scrollWidth"), 390);
});

browserTest("a keyboard kills a node, and a paused film goes on by steps, and to its end", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.page.press("#n1", "Enter");
  await visitor.page.press(".menu :focus", "Enter");
  await visitor.finish();
  assertEquals(await visitor.texts(".disc.dead .name"), ["n1"]);
  await visitor.click("Pause");
  await visitor.click("Read cart", ".Ann");
  assertEquals(await visitor.texts(".packet"), ["get"]);
  await visitor.click("Step");
  assertMatch(String(await visitor.texts("h1")), /^n5 → /);
  await visitor.click("Play", ".transport");
  await visitor.page.locator("h1", { hasText: "Ann read “milk”" }).waitFor();
});

browserTest("Enter puts a key, and a phone scrolls to the result", async () => {
  await using visitor = await Visitor.open(PAGE, { viewport: { width: 390, height: 844 } });
  await visitor.unfold("Your own keys");
  await visitor.page.getByLabel("Value").press("Enter");
  await visitor.finish();
  assertMatch(String(await visitor.texts("h1")), /^Ann wrote “1”/);
  assert((await visitor.page.locator("h1").boundingBox())!.y >= 0);
});

browserTest(
  "without an emoji font, carts are words, and the shopper's card covers none of them",
  async () => {
    // The page looks for the font by drawing an emoji on a canvas.
    const noFont = "<script>CanvasRenderingContext2D.prototype.fillText = () => {};</script>";
    await using visitor = await Visitor.open(PAGE.replace("<script", `${noFont}<script`));
    for (const shopper of [".Ann", ".Ann", ".Bob"]) await visitor.act("Add", shopper);
    await visitor.act("Read cart", ".Ann");
    const card = (await visitor.boxes(".shopper.Ann"))[0]!;
    const chips = await visitor.boxes(".chip.value text");
    assertEquals(chips.filter(({ left, top }) => left < card.right && top < card.bottom), []);
    for (const carts of [".chip.value text", ".Ann .seen span"]) {
      assertEquals(new Set(await visitor.texts(carts)), new Set(["cheese+2", "apple+1"]));
    }
  },
);

browserTest("choices that are made while the cluster is busy do not undo each other", async () => {
  await using visitor = await Visitor.open(PAGE);
  // The worker cannot answer between the clicks of one script.
  await visitor.page.evaluate(`{
    for (const [letter, index] of [["R", 0], ["W", 0], ["W", 1], ["W", 2], ["R", 1], ["R", 2]]) {
      document.querySelectorAll("[aria-label=" + letter + "] button")[index].click();
    }
  }`);
  await visitor.finish();
  assertEquals(await visitor.texts(".quorums [aria-pressed=true]"), ["3", "3"]);
  assertMatch(String(await visitor.texts("h1")), /R\s=\s3 .* W\s=\s3/);
});

browserTest("an experiment plays in the page", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.click("Experiments");
  assertEquals(await visitor.experiment("change the same cart", 0), "The answer is: both carts.");
});

Deno.test("the page has less than 700 KiB with gzip", () => assert(gzipSync(PAGE).length < 700 * 1024));
