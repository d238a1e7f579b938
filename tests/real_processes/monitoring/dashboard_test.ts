/**
 * Tests the dashboard in a real browser, against fake cluster data and against real nodes: its layout, health report,
 * charts, key browser and keyboard access. Skipped if Chromium is not installed.
 */

import type { Page } from "playwright-core";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { readCollection } from "../../../storage/collections/readable.ts";
import { Client, Node } from "../../../mod.ts";
import { SCENES } from "../../../net/http/page/testing/fake_cluster.ts";
import { keyText } from "../../../net/http/page/words.js";
import { percentDecode } from "../../../net/http/parameters.ts";
import { IS_DAY } from "../../day.ts";
import {
  find,
  focusOf,
  LAPTOP,
  open,
  PHONE,
  setHidden,
  shows,
  TABLET,
  test,
  WIDE_LAPTOP,
} from "../helpers/dashboard_browser.ts";
import { freePorts, Scratch, ServerProcess, until } from "../helpers/harness.ts";
import { FakeDashboardServer } from "../helpers/fake_dashboard_server.ts";

/** How many of these elements are wholly within the window. */
async function inSight(page: Page, selector: string): Promise<number> {
  const boxes = await Promise.all(
    (await page.locator(selector).all()).map((locator) => locator.boundingBox()),
  );
  return boxes.filter((box) => box && box.y >= 0 && box.y + box.height <= page.viewportSize()!.height).length;
}

// The crisis has a test of its own.
const { crisis: CRISIS, ...OTHER_SCENES } = SCENES;

for (const [name, scene] of Object.entries(IS_DAY ? { down: SCENES.down } : OTHER_SCENES)) {
  test(`dashboard: ${name}: all parts are there, on screens of any size, dark and light`, async () => {
    await using server = new FakeDashboardServer(scene);
    for (const [viewport, colorScheme] of [[LAPTOP, "light"], [TABLET, "light"], [PHONE, "dark"]] as const) {
      await using shown = await open(server.url, { viewport, colorScheme });
      const { page, errors } = shown;
      const headings = await page.getByRole("heading", { level: 2 }).allTextContents();
      for (
        const heading of [
          "Charts",
          "Members",
          "Find a key",
          "Events",
          "Slowest requests",
        ]
      ) {
        assert(headings.includes(heading), `${heading} is missing in ${headings}`);
      }
      assertEquals(await page.locator(".plot canvas").count(), 4);
      assertEquals(await page.locator("tbody tr").count(), Math.min(12, server.cluster.ring.members.length));
      const isCut = "({ scrollWidth, clientWidth }) => scrollWidth > clientWidth";
      const cut =
        `[document.documentElement, ...document.querySelectorAll("main, section")].filter(${isCut})`;
      assertEquals(await page.evaluate(`${cut}.map(({ className }) => className)`), []);
      assertEquals(errors, []);
    }
  });
}

test("dashboard: it adds up the refused commands and the transactions over several keys of all members", async () => {
  const incompatibilities = [
    { reason: "not-isolated", command: "DEL+HGETALL+ZREM", count: 4 },
    { reason: "several-keys", command: "EVALSHA", count: 70 },
  ] as const;
  await using server = new FakeDashboardServer({ members: 3, incompatibilities });
  await using shown = await open(server.url);
  assertEquals(await shown.page.locator(".incompatibilities li > *").allTextContents(), [
    ...["EVALSHA", "Refused for several keys", "210"],
    ...["DEL+HGETALL+ZREM", "over several keys: not isolated", "12"],
  ]);
  assertEquals(shown.errors, []);
});

test("dashboard: the health report says what is wrong, and since when; its button plans the removal of the member", async () => {
  await using server = new FakeDashboardServer({ ...SCENES.down, members: 4 });
  await using shown = await open(server.url);
  const { page, errors } = shown;
  const health = page.locator(".health");
  assertMatch(
    await health.innerText(),
    /^Degraded\n[^]*127\.0\.0\.1:3003 is down\.\s+For 2 min, since \d\d:\d\d:\d\d/,
  );
  await health.getByText("What to do").click();
  await health.getByRole("button", { name: "Plan its removal" }).click();
  const plan = page.locator("section.plan");
  await plan.getByText("The cluster will then have 3 members").waitFor();
  assertEquals(server.changes, []);
  await plan.getByRole("button", { name: "Remove it" }).click();
  await plan.waitFor({ state: "detached" });
  assertEquals(server.changes, ["POST /v1/members/force-remove?node=127.0.0.1%3A3003&epoch=17"]);
  assertEquals(errors, []);
});

test("dashboard: a removal that can lose writes needs a second click", async () => {
  await using server = new FakeDashboardServer(SCENES.down);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  const error = { code: "unconfirmed", message: "writes can be lost", definite: true };
  await page.route(/force-remove.*epoch=17$/, (route) => route.fulfill({ status: 409, json: { error } }));
  await page.getByRole("button", { name: "Change 127.0.0.1:3003" }).click();
  const plan = page.locator("section.plan");
  await plan.getByRole("button", { name: "Remove it" }).click();
  await plan.getByText("Writes can be lost").waitFor();
  await plan.getByRole("button", { name: "Accept the risk" }).click();
  await plan.waitFor({ state: "detached" });
  assertMatch(server.changes.join(), /^POST [^,]*&confirmed=true$/);
  assertEquals(errors, []);
});

test("dashboard: with two of five members down, the first screen has all members, and each piece of advice is folded and given once", async () => {
  await using server = new FakeDashboardServer(CRISIS);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  for (const viewport of [PHONE, WIDE_LAPTOP]) {
    await page.setViewportSize(viewport);
    assertEquals(await inSight(page, ".members tbody tr"), 5);
  }
  const row = await page.locator(".members tr", { hasText: "127.0.0.1:3003" }).innerText();
  assertMatch(row, /zone zone-1, v0\.2\.0[^]*61 %\s+of 100 GiB/);
  const health = page.locator(".health");
  const advised = async () => (await health.innerText()).match(/Start \S+ again/g)?.length ?? 0;
  assertEquals(await advised(), 0);
  for (const fold of await health.locator("summary").all()) await fold.click();
  assertEquals([await advised(), await health.getByText(/^denamo health/).count(), errors], [1, 2, []]);
});

test("dashboard: the charts have a line for each member on request, and their axes have units", async () => {
  await using server = new FakeDashboardServer(CRISIS);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  await page.evaluate(`
    globalThis.drawn = new Set();
    CanvasRenderingContext2D.prototype.fillText = (text) => drawn.add(text);
    CanvasRenderingContext2D.prototype.stroke = function () { drawn.add(this.strokeStyle); };
  `);
  await page.getByRole("button", { name: "Per member" }).click();
  // The colours of the members A and E, and the lowest label of each axis.
  const wanted = JSON.stringify(["#2f6fca", "#8d6140", "0/s", "0 ms", "0 writes"]);
  await until(
    "the lines and units",
    () => page.evaluate<boolean>(`${wanted}.every((text) => drawn.has(text))`),
  );
  const legend = await page.locator(".legend").first().innerText();
  assertMatch(legend, /^A \d+\/s\s+B \d+\/s\s+C \d+\/s\s+D –\s+E –$/);
  assertEquals(errors, []);
});

test("dashboard: a chart has room for a time label at the very end of its axis", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page } = shown;
  const rightOf = async (selector: string) => {
    const { x, width } = (await page.locator(selector).first().boundingBox())!;
    return x + width;
  };
  const room = await rightOf(".plot canvas") - await rightOf(".plot .u-over");
  const labelWidth = await page.evaluate<number>(`{
    const context = document.createElement("canvas").getContext("2d");
    context.font = "11px " + getComputedStyle(document.querySelector(".plot")).fontFamily;
    context.measureText("00:00:00").width;
  }`);
  assert(room >= labelWidth / 2, `${room} px for half of ${labelWidth} px`);
});

test("dashboard: concurrent values of a key stand side by side, and a button keeps one of them", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url, { viewport: WIDE_LAPTOP });
  const { page, errors } = shown;
  const long = { value: "line\n".repeat(99), writtenMs: 1, contentType: "application/octet-stream" };
  server.values.set("long", [long, long, long, long]);
  await find(page, "long");
  assertEquals(await inSight(page, ".values button"), 4);
  await page.getByRole("search").locator("input").fill("");
  await page.getByRole("button", { name: "List keys" }).click();
  await page.getByRole("button", { name: "cart:1042" }).click();
  await page.getByText("two chairs").waitFor();
  const boxes = await Promise.all(
    (await page.locator(".values figure").all()).map((locator) => locator.boundingBox()),
  );
  assertEquals([boxes.length, boxes[0]!.y], [2, boxes[1]!.y]);
  assertEquals(await page.getByText("has a stale version").count(), 1);
  await page.getByRole("button", { name: "Keep this value" }).last().click();
  await until("one value", async () => await page.locator(".values figure").count() === 1);
  assertMatch(await page.locator(".values pre").innerText(), /two chairs/);
  assertMatch(await page.locator(".values figcaption").innerText(), /application\/json/);
  assertEquals(errors, []);
});

test("dashboard: a Redis collection is a table of its first members, and stays a collection when it is kept", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1);
  const storage = { path: scratch.path, reserveBytes: 0 };
  await using node = await Node.start({ port: 0, http: { port: port! }, storage, logLevel: "silent" });
  await using client = await Client.connect(node.address);
  const many = Array.from({ length: 5_000 }, (_, n) => [`player ${n}`, n / 2]);
  const zsetWith = (members: typeof many) =>
    readCollection("zset", [[{ base64: "/wA=" }, "-inf"], ...members]);
  const hash = readCollection("hash", [
    ["__proto__", "<b>bold</b>"],
    ["name", "Ann"],
    ["story", "word ".repeat(99)],
  ]);
  for (const { value, contentType } of [hash, zsetWith(many)]) {
    await client.put("both", value, { contentType });
  }
  await using shown = await open(`http://127.0.0.1:${port}/`);
  const { page, errors } = shown;
  await find(page, "both");
  const scores = page.locator("figure", { hasText: "A sorted set with 5,001 members" });
  assertEquals(await scores.locator("tbody tr").count(), 100);
  assertEquals(await scores.locator("tbody tr").first().locator("td").allInnerTexts(), [
    "\\xff\\x00",
    "-inf",
  ]);
  const cells = await page.locator("figure", { hasText: "A hash with 3 fields" }).locator("td")
    .allInnerTexts();
  assertEquals([cells.slice(0, 2), cells[5]!.length], [["__proto__", "<b>bold</b>"], 201]);
  assertEquals(await page.locator(".values button").count(), 0, "the collections are cut off");

  const zset = zsetWith(many.slice(0, 99));
  await client.put("short", zset.value, { contentType: zset.contentType });
  await client.put("short", "text");
  await find(page, "short");
  await page.locator("figure", { hasText: "100 members" }).getByRole("button", { name: "Keep this value" })
    .click();
  await until("one value", async () => await page.locator(".values figure").count() === 1);
  const { values, contentTypes } = await client.get("short");
  assertEquals(
    [values.map((value) => value.toHex()), contentTypes, errors],
    [[zset.value.toHex()], [zset.contentType], []],
  );
});

test("dashboard: hostile names of keys are shown exactly, and do nothing", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  const encode = (text: string) => new TextEncoder().encode(text);
  const names = [
    encode("<script>globalThis.harm = 1</script>"),
    encode('<img src=x onerror="globalThis.harm = 1">'),
    encode("../../v1/members/cancel?a=b#c"),
    encode("a\0b\r\nc\x1b]0;\u202e"),
    Uint8Array.of(0xff, 0xfe, 0x5c, 0x78),
    encode("."), // a browser shortens a path that ends with it
    encode(".."),
  ];
  for (const name of names) {
    await find(page, keyText(name));
    await until("the name", async () => await page.locator("code.key").textContent() === keyText(name));
    const asked = server.asked.findLast((path) => path.startsWith("/v1/explain/"))!;
    assertEquals(percentDecode(asked.split("/")[3]!), name);
  }
  assertEquals(await page.evaluate(() => "harm" in globalThis), false);
  assertEquals(errors, []);
});

test("dashboard: the charts hold still under the pointer, and a range is chosen by dragging", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  await page.locator(".plot").first().scrollIntoViewIfNeeded();
  const { x, y, width } = (await page.locator(".plot").first().boundingBox())!;
  const at = (share: number) => [x + share * width, y + 40] as const;
  const when = page.locator(".charts .when");
  await page.mouse.move(...at(0.5));
  await until("the time at the pointer", async () => /^\d\d:\d\d:\d\d/.test(await when.innerText()));
  const held = await page.locator(".charts").innerText();
  const before = server.cluster.past.samples.length;
  await until("two more overviews", () => server.cluster.past.samples.length >= before + 2);
  assertEquals(await page.locator(".charts").innerText(), held);
  await page.mouse.down();
  await page.mouse.move(...at(0.8), { steps: 4 });
  await page.mouse.up();
  await page.mouse.move(0, 0);
  await shows(page, ".charts .when", /^\d\d:\d\d:\d\d to \d\d:\d\d:\d\d/);
  await page.getByRole("button", { name: "5 min" }).click();
  assertEquals(await when.innerText(), "");
  assertEquals(errors, []);
});

test("dashboard: the headlines of a chosen range are about that range", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  const { samples } = server.cluster.past;
  samples.splice(
    0,
    Infinity,
    ...samples.map((sample) => ({ ...sample, reads: 7, writes: 0, failures: 0, p99Ms: 50 })),
  );
  await using shown = await open(server.url);
  const { page } = shown;
  await page.locator(".plot").first().scrollIntoViewIfNeeded();
  const { x, y, width } = (await page.locator(".plot").first().boundingBox())!;
  await page.mouse.move(x + 0.4 * width, y + 40);
  await page.mouse.down();
  await page.mouse.move(x + 0.7 * width, y + 40, { steps: 4 });
  await page.mouse.up();
  await page.mouse.move(0, 0);
  await shows(page, ".charts .when", / to /);
  assertEquals((await page.locator(".charts figcaption strong").allInnerTexts()).slice(0, 2), [
    "7 per second",
    "50 ms",
  ]);
});

test("dashboard: siblings that are cut off have no button, and say how to see them in full", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const order = (state: string) => (
    {
      value: JSON.stringify({ notes: "word ".repeat(1_000), state }),
      writtenMs: 1,
      contentType: "application/json",
    }
  );
  server.values.set("order", [order("paid"), order("void")]);
  await find(shown.page, "order");
  assertEquals(await shown.page.locator(".values button").count(), 0);
  await shows(shown.page, ".keys", /too long to compare here\. denamo get prints them in full/);
});

test("dashboard: a value that expires while it is shown says when it has expired", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page } = shown;
  const expiresMs = Date.now() + 3_600_000;
  server.values.set("session", [{ value: "v", writtenMs: 1, contentType: "text/plain", expiresMs }]);
  await find(page, "session");
  await shows(page, ".values figcaption", /expires in 59 min/);
  await page.clock.setSystemTime(expiresMs + 1);
  server.advance();
  assertMatch(await shows(page, ".values figcaption", /expire(?!s in 59)/), /expired at .*\d\d:\d\d:\d\d/);
});

test("dashboard: hot keys are shown as text, in rows that stay readable on the narrowest phone", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url, { viewport: { width: 320, height: 640 } });
  const { page, errors } = shown;
  await page.getByRole("button", { name: "Count calls" }).click();
  const names = page.locator(".hottest tbody th");
  await names.first().waitFor();
  for (const name of await names.all()) {
    const { width, height } = (await name.boundingBox())!;
    assert(width > 250 && height < 100, `${width} by ${height} px`);
  }
  const texts = await names.allInnerTexts();
  assertEquals([texts[0], errors], ["日本語", []]);
  assertMatch(texts.at(-1)!, /^GET 日本語/);
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await shows(page, ".slow", /write 日本語 at/);
});

test("dashboard: the first Tab stop leads to Find a key", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  await shown.page.keyboard.press("Tab");
  await shown.page.keyboard.press("Enter");
  assertEquals(await shown.page.getByRole("search").locator("input:focus").count(), 1);
});

test("dashboard: a replacement says how to start the empty node", async () => {
  await using server = new FakeDashboardServer(SCENES.down);
  await using shown = await open(server.url);
  await shown.page.getByRole("button", { name: "Change 127.0.0.1:3003" }).click();
  await shown.page.getByRole("radio", { name: "Replace it" }).check();
  assertMatch(
    await shows(shown.page, "section.plan", /Address of the empty/),
    /start an empty node:\s+denamo server/,
  );
});

test("dashboard: everything can be reached and used with the keyboard", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const { page, errors } = shown;
  const focus = () => focusOf(page);
  const press = async (wanted: string) => {
    for (let times = 0; times < 40 && !(await focus()).startsWith(wanted); times++) {
      await page.keyboard.press("Tab");
    }
    assertMatch(await focus(), new RegExp(`^${wanted}`));
  };
  await press("Latency. The arrow keys");
  await page.keyboard.press("ArrowLeft");
  await until(
    "the time at the pointer",
    async () => /^\d\d:/.test(await page.locator(".charts .when").innerText()),
  );
  await press("Change 127.0.0.1:3002");
  await page.keyboard.press("Enter");
  await page.locator(".plan .main").waitFor();
  await page.getByRole("radio", { name: "Leave the cluster" }).focus();
  await page.keyboard.press("ArrowDown");
  const replace = page.getByRole("radio", { name: "Replace it" });
  await until("the next choice", () => replace.isChecked());
  assertEquals(await page.evaluate<string>("document.activeElement.type"), "radio");
  await press("Discard the plan");
  await page.keyboard.press("Enter");
  await page.locator("section.plan").waitFor({ state: "detached" });
  assertEquals([server.changes, errors], [[], []]);
});

test("dashboard: a page that nobody sees does not keep its connection", async () => {
  await using server = new FakeDashboardServer(SCENES.healthy);
  await using shown = await open(server.url);
  const hide = (isHidden: boolean) => setHidden(shown.page, isHidden);
  await until("a stream", () => server.streams === 1);
  await hide(true);
  await until("no stream", () => server.streams === 0);
  await hide(false);
  await until("a stream again", () => server.streams === 1);
});

if (!IS_DAY) {
  test("dashboard: the panel of hot keys shows names as text, and asks only while it is open", async () => {
    using scratch = new Scratch();
    const [port] = freePorts(1);
    const storage = { path: scratch.path, reserveBytes: 0 };
    await using node = await Node.start({ port: 0, http: { port: port! }, storage, logLevel: "silent" });
    await using client = await Client.connect(node.address);
    await using shown = await open(`http://127.0.0.1:${port}/`);
    const { page, errors } = shown;
    let asked = 0;
    page.on("request", (request) => asked += Number(request.url().endsWith("/v1/top")));
    const askedDuringSample = async () => {
      const before = asked;
      await client.admin("top", {}, { timeoutMs: 30_000 });
      await find(page, "a");
      return asked - before;
    };
    assertEquals(await askedDuringSample(), 0);
    await page.getByRole("button", { name: "Count calls" }).click();
    await until("the key", async () => {
      await client.get("<b>{hot}</b>\n");
      return (await page.locator(".hottest").innerText()).includes("<b>{hot}</b>\\x0a");
    });
    await page.getByRole("button", { name: "Stop counting" }).click();
    await page.getByRole("button", { name: "Count calls" }).waitFor();
    assertEquals([await askedDuringSample(), errors], [0, []]);
  });

  test("dashboard: it shows that a node was killed, and that it is back; and it says when its own node is gone", async () => {
    using scratch = new Scratch();
    const ports = freePorts(6), http = ports.slice(3);
    const start = (index: number) =>
      new ServerProcess([
        ...["-p", String(ports[index]), "--storage-path", `${scratch.path}/${index}`],
        ...["--http-port", String(http[index])],
        ...index === 0 ? [] : ["--seeds", `127.0.0.1:${ports[0]}`],
      ]);
    await using first = start(0);
    await first.serving();
    await using _second = start(1);
    let third = start(2);
    try {
      await using client = await Client.connect(`127.0.0.1:${ports[0]}`);
      await until("three members", async () => (await client.admin("clusterState", {})).members.length === 3);
      await client.set("greeting", "hello");
      await using shown = await open(`http://127.0.0.1:${http[0]}/`);
      const { page, errors } = shown;
      const health = page.locator(".health");
      await until("healthy", async () => /^Healthy\s+All 3 members/.test(await health.innerText()));
      await find(page, "greeting");
      assertEquals(await page.locator(".values pre").innerText(), "hello");
      await third.kill();
      const name = `127.0.0.1:${ports[2]}`;
      await until("the loss", async () => (await health.innerText()).includes(`${name} is down`));
      await until(
        "the event",
        async () => (await page.locator(".story").innerText()).includes(`${name} is down`),
      );
      third = start(2);
      await until("healthy again", async () => (await health.innerText()).startsWith("Healthy"));
      assertEquals(errors, []);
      await first.kill();
      const lost = page.locator(".lost");
      await until("the loss of its node", async () => /has not responded since/.test(await lost.innerText()));
      await health.getByRole("link", { name: `127.0.0.1:${ports[1]}` }).click();
      await until("the same page of another node", async () => /is down/.test(await health.innerText()));
      assertEquals(page.url(), `http://127.0.0.1:${http[1]}/`);
    } finally {
      await third.kill();
    }
  });
}
