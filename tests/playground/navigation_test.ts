/** Tests in Chromium of where the playground leaves its visitor: the address, the scroll position and the focus. */

import { encodeLink, FIRST_RUN } from "../../cli/learn/playground/core/link.ts";
import { buildPlayground } from "../../cli/tools/playground/build.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { get, onNodes, put } from "./search/moves.ts";
import { browserTest, closeBrowser, Visitor } from "./visitor.ts";

const PAGE = await buildPlayground();
/** The first challenge, one click before its end. */
const BEFORE_MERGE = encodeLink({
  ...FIRST_RUN,
  challenge: "siblings",
  actions: [put("Ann", "milk, bread"), put("Bob", "milk, apple"), get("Ann")],
});

Deno.test.afterAll(closeBrowser);

browserTest("a solved challenge is marked in the list, also after a reload and in another run", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.follow(BEFORE_MERGE);
  await visitor.click("Challenges");
  assertEquals(await visitor.texts(".gallery .reached"), []);
  await visitor.click("Playground");
  await visitor.act("Merge", ".Ann");
  await visitor.click("Leave");
  await visitor.reload();
  await visitor.click("Challenges");
  assertEquals(await visitor.texts(".gallery .reached strong"), ["Make siblings, and merge them"]);
  assertMatch(String(await visitor.texts(".gallery .reached small")), /^Solved · Dynamo/);
});

browserTest("“Solved” appears in view, however far the page or its side column is scrolled", async () => {
  await using visitor = await Visitor.open(PAGE);
  const places = [
    [390, ".next-goal", "documentElement"],
    [1280, ".solved strong", "querySelector('aside')"],
  ] as const;
  for (const [width, verdict, scrolled] of places) {
    await visitor.page.setViewportSize({ width, height: 640 });
    await visitor.follow(BEFORE_MERGE);
    await visitor.page.evaluate(`document.${scrolled}.scrollTop = 400`);
    await visitor.act("Merge", ".Ann");
    await visitor.see(verdict, "Solved");
    await visitor.page.waitForFunction(`(() => {
      const verdict = document.querySelector("${verdict}");
      const { left, top, width, height } = verdict.getBoundingClientRect();
      return verdict.contains(document.elementFromPoint(left + width / 2, top + height / 2));
    })()`);
  }
});

browserTest("Back and a reload keep the view, the experiment with its state, and the run", async () => {
  await using visitor = await Visitor.open(PAGE);
  const { page } = visitor;
  await visitor.act("Add", ".Ann");
  const traceHash = await visitor.traceHash();
  await visitor.click("Challenges");
  await visitor.reload();
  assertEquals(await visitor.texts("h1"), ["Challenges"]);
  await visitor.click("Experiments");
  await visitor.click("change the same cart");
  await page.locator(".guesses button").nth(1).click();
  await visitor.click("Next");
  const readState = () => visitor.texts("h1, .guesses [aria-pressed=true], .steps h2, .steps .row small");
  const state = await readState();
  await visitor.reload();
  await visitor.see(".steps");
  assertEquals(await readState(), state);
  for (const heading of ["Experiments", "Challenges", "Ann wrote"]) {
    await page.goBack();
    await visitor.see("h1", heading);
  }
  assertEquals(await visitor.traceHash(), traceHash);
});

browserTest(
  "an address restores an experiment's settings, and an unknown place leads to a known one",
  async () => {
    await using visitor = await Visitor.open(PAGE);
    await visitor.follow("?view=experiments&experiment=quorum&--r=3&guess=99&step=x");
    await visitor.see(".experiment");
    await visitor.unfold("Change the settings");
    assertEquals(await visitor.page.getByLabel("--r").first().inputValue(), "3");
    assertEquals(await visitor.texts(".steps"), []);
    await visitor.follow("?view=experiments&experiment=nothing");
    await visitor.see(".gallery");
    await visitor.follow("?view=nothing");
    await visitor.see(".ring");
  },
);

browserTest(
  "the tour ends at a key of the visitor's own, and the address keeps the key on display",
  async () => {
    await using visitor = await Visitor.open(PAGE);
    await visitor.unfold("Your own keys");
    await visitor.act("Put");
    assertEquals(await visitor.texts(".headline p, .shopper .main"), []);
    await visitor.unfold("Replicas");
    await visitor.page.getByLabel("Key to show").selectOption("cart");
    await visitor.wait();
    await visitor.reload();
    assertMatch(String(await visitor.texts(".legend")), /“cart” lives on/);
  },
);

browserTest("a challenge offers the way back to the cart while another key is on display", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.follow(
    encodeLink({ ...FIRST_RUN, challenge: "sloppy", actions: [{ kind: "show", key: "age" }] }),
  );
  await visitor.act("Show the cart");
  assertMatch(String(await visitor.texts(".legend")), /“cart” lives on/);
});

browserTest("the focus moves to the nearest heading when its button disappears or is disabled", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.follow(encodeLink({ ...FIRST_RUN, actions: onNodes("cut", "n1") }));
  const steps = [
    ["Heal the network", ".headline h1"],
    ["Start over", ".headline h1"],
    ["Challenges", ".tabs button"],
    ["Make siblings", ".headline h1"],
    ["Add", ".Ann button"],
    ["Leave", ".headline h1"],
    ["Experiments", ".tabs button"],
    ["change the same cart", ".experiment h1"],
    ["All experiments", ".sheet h1"],
  ];
  for (const [button, focused] of steps) {
    await visitor.press(button!);
    await visitor.see(`${focused}:focus`);
  }
});

browserTest(
  "Escape closes a node's menu from anywhere, and a hint or a panel that has the focus",
  async () => {
    await using visitor = await Visitor.open(PAGE);
    const { page } = visitor;
    await visitor.follow(BEFORE_MERGE);
    for (
      const close of [() => page.press(".supervision li button", "Escape"), () => visitor.press("Close")]
    ) {
      await page.press("#n1", "Enter");
      await visitor.see(".menu :focus");
      await close();
      await visitor.see("#n1[aria-expanded=false]:focus");
      assertEquals(await visitor.texts(".menu, .supervision"), []);
    }
    for (
      const [title, inside] of [["Show me how", ".challenge summary"], ["Your own keys", ".fields input"]]
    ) {
      await visitor.unfold(title!);
      await page.press(inside!, "Escape");
      await visitor.see("details:not([open]) > summary:focus", title);
    }
  },
);
