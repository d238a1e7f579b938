/** The long tests of the playground in Chromium, for the night. */

import { EXPERIMENTS } from "../../../cli/learn/experiments/all.ts";
import { encodeLink, FIRST_RUN } from "../../../cli/learn/playground/core/link.ts";
import {
  drawActions,
  drawLongRun,
  KILL_ALL,
} from "../../../cli/learn/playground/core/testing/random_actions.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { buildPlayground } from "../../../cli/tools/playground/build.ts";
import { browserTest, closeBrowser, Visitor } from "../visitor.ts";

const PAGE = await buildPlayground();

Deno.test.afterAll(closeBrowser);

browserTest(
  "500 random actions, and more with all nodes dead, neither fail nor freeze the page",
  async () => {
    await using visitor = await Visitor.open(PAGE);
    visitor.page.setDefaultTimeout(900_000);
    await visitor.page.evaluate(`window.longestMs = 0; new PerformanceObserver((list) => {
    longestMs = Math.max(longestMs, ...list.getEntries().map((task) => task.duration));
  }).observe({ type: "longtask" })`);
    const actions = [...drawLongRun(1, 500), ...KILL_ALL, ...drawActions(1)];
    await visitor.follow(encodeLink({ ...FIRST_RUN, actions }));
    await visitor.act("Read cart", ".Ann");
    assertEquals(await visitor.texts("[role=alert]"), []);
    assertEquals((await visitor.texts(".story li")).length, actions.length + 1);
    assert(await visitor.page.evaluate<number>("longestMs") < 3_000);
  },
);

browserTest("every experiment gives the same answer in the page as in the terminal", async () => {
  await using visitor = await Visitor.open(PAGE);
  await visitor.click("Experiments");
  for (const { question, guess } of EXPERIMENTS) {
    assertMatch(await visitor.experiment(question, guess.byDefault), /^You guessed right/, question);
    await visitor.click("All experiments");
  }
});
