/** Tests in a real browser that the dashboard never shows old or partial knowledge as current and complete. */

import type { Page } from "playwright-core";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { SCENES } from "../../../net/http/page/testing/fake_cluster.ts";
import { find, open, PHONE, setHidden, shows, submitKey, test } from "../helpers/dashboard_browser.ts";
import { FakeDashboardServer } from "../helpers/fake_dashboard_server.ts";
import { freePorts, until } from "../helpers/harness.ts";

function titleIs(page: Page, verdict: string): Promise<boolean> {
  return until(`the title ${verdict}`, async () => await page.title() === `${verdict}: shop (denamo)`);
}

test("dashboard: while its node is gone, every part of the page says that it is old; a restart wipes nothing", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy, freePorts(1)[0]);
  await using shown = await open(server.url, { viewport: PHONE });
  const { page, errors } = shown;
  await titleIs(page, "Healthy");
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await shows(page, ".slow", /23 ms/);
  const events = await page.locator(".story li").allInnerTexts();
  await server.stop();
  await titleIs(page, "No connection");
  await shows(
    page,
    ".health",
    /^No connection\s+127\.0\.0\.1:3001 has not responded since [^]* it was healthy/,
  );
  const old = (await page.locator("h2:has(.as-of)").allInnerTexts()).map((text) => text.split(" as of ")[0]);
  assertEquals(old, ["Members", "Charts", "Events", "Slowest requests"]);
  assertMatch(
    (await page.locator(".ring svg").textContent())!,
    /3 of 3members were alive at .*\d\d:\d\d:\d\d/,
  );
  assertEquals(await page.locator(".state").allInnerTexts(), ["was alive", "was alive", "was alive"]);
  const banner = (await page.locator(".lost").boundingBox())!;
  assert(banner.y >= 0 && banner.y < PHONE.height, "the banner is out of sight");
  // The port of this page is not that of its node, as behind a tunnel.
  assertEquals(await page.getByRole("link").count(), 0);

  server.restart();
  await page.clock.fastForward(2_000);
  await titleIs(page, "Healthy");
  assertEquals(await page.locator(".health .as-of, .members .as-of, .lost").count(), 0);
  const [newest, ...kept] = await page.locator(".story li").allInnerTexts();
  assertMatch(newest!, /its node has no record of the time since/);
  assertEquals([kept, kept.length > 0, errors], [events, true, []]);
});

test("dashboard: without a connection, the page offers no change", async () => {
  await using server = new FakeDashboardServer(SCENES.joining);
  await using shown = await open(server.url);
  const changes = shown.page.getByRole("button", { name: /^(Cancel the change|Add a member|Change )/ });
  assertEquals(await changes.count(), 6);
  await server.stop();
  await titleIs(shown.page, "No connection");
  assertEquals(await changes.count(), 0);
});

test("dashboard: the charts keep their samples when the node restarts", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy, freePorts(1)[0]);
  await using shown = await open(server.url);
  const { page } = shown;
  await server.stop();
  await page.locator(".lost").waitFor();
  server.restart();
  await page.clock.fastForward(2_000);
  await page.locator(".lost").waitFor({ state: "detached" });
  await page.locator(".plot").first().focus();
  const times = new Set<string>();
  await until("ten samples", async () => {
    await page.keyboard.press("ArrowLeft");
    return times.add(await page.locator(".charts .when").innerText()).size > 10;
  }, 20_000);
});

test("dashboard: a hidden tab and a page whose node is frozen give no verdict", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  await setHidden(page, true);
  await titleIs(page, "Paused");
  await page.route("**/v1/overview", () => {});
  await setHidden(page, false);
  assertEquals(await page.title(), "Paused: shop (denamo)");
  await page.clock.fastForward(9_000);
  await titleIs(page, "No connection");
  assertEquals(errors, []);
});

test("dashboard: a lookup claims only what replicas have answered, and never shows the previous key", async () => {
  const absences = [2, 3, 4].map((member) => ({ member, downMs: 60_000 }));
  await using server = new FakeDashboardServer({ members: 4, absences });
  await using shown = await open(server.url);
  const { page, errors } = shown;
  const error = { code: "not-found", message: "the key does not exist" };
  const headers = { "x-denamo-sloppy": "true" };
  await page.route(/keys\/\?key=lost/, (route) => route.fulfill({ status: 404, headers, json: { error } }));
  await find(page, server.keyWithoutReplicas("lost"));
  const text = await shows(page, ".keys", /No replica answered\./);
  assertMatch(text, /Too few replicas answered to tell whether this key exists/);

  await find(page, "cart:1042");
  assertEquals(await page.locator(".values button").count(), 2);
  await page.route(/key=frozen/, () => {});
  await submitKey(page, "frozen");
  await shows(page, ".keys [role=status]", /^frozen\s+Looking it up…$/);
  await page.clock.fastForward(15_000);
  await shows(page, ".keys", /The value cannot be read\. The node is not responding/);
  assertEquals(errors, []);
});

test("dashboard: the charts and the slowest requests say which members they leave out", async () => {
  await using server = new FakeDashboardServer(SCENES.down);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await shows(page, ".slow", /No response from 127\.0\.0\.1:3003\.[^]*23 ms write[^]*11 ms write/);
  assertMatch(await page.locator(".charts figcaption").first().innerText(), /on 2 of 3 members/);

  await server.stop();
  await page.clock.fastForward(5_000);
  const text = await shows(page, ".slow", /The node is not responding/);
  assertEquals([text.includes("No slow requests"), errors], [false, []]);
});

test("dashboard: an arrow key or a tap does not stop the charts, and the cursor goes away", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url, { viewport: PHONE, hasTouch: true });
  const { page, errors } = shown;
  const plot = page.locator(".plot").first();
  const when = page.locator(".charts .when");
  const pointAndRelease = async (point: () => Promise<void>, release: () => Promise<void>) => {
    const pointed = await until("the cursor", async () => {
      await point();
      return await when.innerText() || null;
    });
    await until("the charts to move on", async () => {
      server.advance();
      return await when.innerText() !== pointed;
    }, 20_000);
    await release();
    await until("no cursor", async () => await when.innerText() === "");
    const figures = await page.locator(".charts").innerText();
    server.advance();
    await until("new figures", async () => await page.locator(".charts").innerText() !== figures);
    assertEquals(await when.innerText(), "");
  };
  await pointAndRelease(() => plot.press("ArrowLeft"), () => plot.blur());
  await pointAndRelease(() => plot.press("ArrowLeft"), () => plot.press("Escape"));
  await pointAndRelease(() => plot.tap(), () => page.clock.fastForward(5_000));
  assertEquals(errors, []);
});
