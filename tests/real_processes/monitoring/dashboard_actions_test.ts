/** Tests the dashboard's logins, buttons and keyboard handling in a real browser, against two real nodes. */

import type { Page } from "playwright-core";
import type { Role } from "../../../actors/admin_rules/users.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client, Node } from "../../../mod.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { find, focusOf, open, shows, submitKey, test } from "../helpers/dashboard_browser.ts";
import { freePorts, joined, newSecret, Scratch, until } from "../helpers/harness.ts";

const PATIENT = { timeoutMs: 30_000 };
const stack = new AsyncDisposableStack();
let started: ReturnType<typeof startCluster> | undefined;

/** Starts two nodes with a secret. The first serves the dashboard, and the second has the Redis port. */
async function startCluster() {
  const [http, resp] = freePorts(2) as [number, number];
  const [secrets, password] = [[newSecret()], newSecret()];
  const start = async (ports: object) => {
    const storage = { path: stack.use(new Scratch()).path, reserveBytes: 0, sync: "never" } as const;
    const node = stack.use(
      await Node.start({ secrets, storage, port: 0, partitions: 8, logLevel: "silent", ...ports }),
    );
    return { address: node.address, client: stack.use(await Client.connect(node.address, { secrets })) };
  };
  const [first, second] = [await start({ http: { port: http } }), await start({ resp: { port: resp } })];
  const { client } = first;
  await joined(second.client, first.address);
  await until("the join", async () => (await client.admin("status", {})).moves === null);
  const addUser = (name: string, role: Role, prefixes: string[] = []) =>
    client.admin("changeUser", { name, rights: { role, prefixes }, password }, PATIENT);
  await addUser("boss", "admin");
  const url = `http://127.0.0.1:${http}/`;
  const openAs = (username: string) => open(url, { httpCredentials: { username, password } });
  return { client, second: second.address, url, resp, password, addUser, openAs };
}

/** The cluster that all tests of this file share. */
function cluster(): ReturnType<typeof startCluster> {
  return started ??= startCluster();
}

Deno.test.afterAll(() => stack.disposeAsync());

/** Collects the URLs of the page's further requests. */
function requestsOf(page: Page): string[] {
  const urls: string[] = [];
  page.on("request", (request) => urls.push(request.url()));
  return urls;
}

test("dashboard: an address with user:password@ works, and the page shows who is logged in", async () => {
  const { client, url, password } = await cluster();
  await client.set("greeting", "hello", PATIENT);
  await using shown = await open(url.replace("//", `//boss:${encodeURIComponent(password)}@`));
  const { page, errors } = shown;
  await find(page, "greeting");
  assertEquals(await page.locator(".values pre").innerText(), "hello");
  assertMatch(await page.locator(".top").innerText(), /logged in as boss \(admin\)/);
  assertEquals(errors, []);
});

test("dashboard: after a password change, the page names the cause and sends nothing more; so does a reload", async () => {
  const { client, addUser, openAs } = await cluster();
  await addUser("ann", "read");
  await using shown = await openAs("ann");
  const { page } = shown;
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await client.admin("changeUser", { name: "ann", rights: null, password: newSecret() }, PATIENT);
  await shows(page, ".lost", /^Your login is no longer valid: the password was changed/);
  assertMatch(await page.title(), /^Logged out/);
  const requests = requestsOf(page);
  await page.clock.runFor(30_000);
  await submitKey(page, "greeting");
  await shows(page, ".keys", /You are no longer logged in/);
  assertEquals(requests, []);
  await page.getByRole("link", { name: "Log in again" }).click();
  await shows(page, "body", /^The dashboard cannot be opened: the user name or the password is wrong\./);
});

test("dashboard: a user with few permissions is told that a key under their prefix does not exist", async () => {
  const { addUser, openAs } = await cluster();
  await addUser("shop", "write", ["cart:"]);
  await using shown = await openAs("shop");
  const { page, errors } = shown;
  await submitKey(page, "cart:none");
  await shows(page, ".keys", /This key does not exist\.\s+Only administrators can see the replicas\.$/);
  await submitKey(page, "other");
  const text = await shows(page, ".keys", /User shop may not read this key/);
  assertEquals([text.includes("does not exist"), errors], [false, []]);
});

test("dashboard: a user who may only read is offered no change", async () => {
  const { client, addUser, openAs } = await cluster();
  await addUser("reader", "read");
  for (const value of ["a", "b"]) await client.put("conflict", value, PATIENT);
  await using shown = await openAs("reader");
  await submitKey(shown.page, "conflict");
  await shows(shown.page, ".keys", /2 values were written concurrently/);
  const offers = shown.page.getByRole("button", {
    name: /^(Add a member|Change |Keep this value|Count calls)/,
  });
  assertEquals([await offers.allInnerTexts(), shown.errors], [[], []]);
});

test("dashboard: when a user's permissions are narrowed, the page drops what the user may no longer read", async () => {
  const { client, addUser, openAs } = await cluster();
  await addUser("narrowed", "read");
  await client.set("payroll", "secret", PATIENT);
  await using shown = await openAs("narrowed");
  const { page } = shown;
  await submitKey(page, "payroll");
  await shows(page, ".values", /secret/);
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await shows(page, ".slow", /on all members/);
  const rights = { role: "read", prefixes: ["cart:"] } as const;
  await client.admin("changeUser", { name: "narrowed", rights, password: null }, PATIENT);
  await shows(page, ".top", /only cart:/);
  await page.locator(".slow").scrollIntoViewIfNeeded();
  const slow = await shows(page, ".slow", /requires permission/);
  assertEquals(slow.split(/\n+/), ["Slowest requests", "This panel requires permission to read all keys."]);
  assertEquals(await page.locator(".values").count(), 0);
});

test("dashboard: it says that a leave was cancelled, and that its own node has left", async () => {
  await using nodes = new AsyncDisposableStack();
  const [port] = freePorts(1) as [number];
  const start = async (options: object) => {
    const storage = { path: nodes.use(new Scratch()).path, reserveBytes: 0, sync: "never" } as const;
    const node = nodes.use(
      await Node.start({ storage, port: 0, partitions: 8, logLevel: "silent", ...options }),
    );
    return { address: node.address, client: nodes.use(await Client.connect(node.address)) };
  };
  // With one copy of each key, a leave has data to move, so pausing the background work holds it up.
  const quorum = { n: 1, r: 1, w: 1 };
  const [staying, leaving] = [await start({ quorum }), await start({ quorum, http: { port } })];
  await joined(leaving.client, staying.address);
  await until("the join", async () => (await leaving.client.admin("status", {})).moves === null);
  for (let n = 0; n < 20; n++) await staying.client.set(`key${n}`, "v", PATIENT);
  await using shown = await open(`http://127.0.0.1:${port}/`);
  const { page, errors } = shown;
  const setPaused = async (isPaused: boolean) => {
    for (const { client } of [staying, leaving]) {
      await client.admin("background", { set: { isPaused, maxBytesPerS: null } }, PATIENT);
    }
  };
  const leave = async () => assert((await leaving.client.admin("leave", { confirmed: true }, PATIENT)).ok);
  await setPaused(true);
  await leave();
  await page.locator(".change").getByRole("button", { name: "Cancel the change" }).click();
  await page.locator(".change").waitFor({ state: "detached" });
  const events = await page.locator(".story").innerText();
  assertMatch(
    events,
    new RegExp(`${leaving.address} is still a member[^]*was cancelled[^]*has begun to leave`),
  );
  await setPaused(false);
  await leave();
  await page.locator(".lost").waitFor();
  await page.clock.runFor(10_000);
  assertMatch(
    await page.locator(".health").innerText(),
    new RegExp(`^This node has left\\s+${leaving.address} has left`),
  );
  assertEquals([await page.getByRole("button", { name: "Cancel the change" }).count(), errors], [0, []]);
});

test("dashboard: Keep this value writes once on a double click, and not at all if the key has changed", async () => {
  const { client, openAs } = await cluster();
  await using shown = await openAs("boss");
  const { page, errors } = shown;
  const keep = page.getByRole("button", { name: "Keep this value" }).first();
  const findSiblings = async (key: string) => {
    for (const value of ["a", "b"]) await client.put(key, value, PATIENT);
    await find(page, key);
  };
  const requests = requestsOf(page);
  await findSiblings("twice");
  await keep.dblclick();
  await until("one value", async () => await page.locator(".values figure").count() === 1, 20_000);
  assertEquals((await client.get("twice", PATIENT)).values.length, 1);
  assertEquals(requests.filter((url) => url.includes("strict")).length, 1);

  await findSiblings("deleted");
  await client.delete("deleted", PATIENT);
  await keep.press("Enter");
  await shows(page, ".keys", /Nothing was written, because the key has changed[^]*This key does not exist/);
  assertEquals([(await client.get("deleted", PATIENT)).values, errors], [[], []]);
  assertEquals(await focusOf(page), "Find a key");
});

test("dashboard: typing a key starts no scan; only the button List keys does", async () => {
  const { client, openAs } = await cluster();
  for (const key of ["list:1", "list:2"]) await client.set(key, "v", PATIENT);
  await using shown = await openAs("boss");
  const { page, errors } = shown;
  const requests = requestsOf(page);
  await page.getByRole("search").locator("input").focus();
  for (const character of "list:") {
    await page.keyboard.type(character);
    await page.clock.runFor(1_000);
  }
  assertEquals(requests.filter((url) => url.includes("/v1/keys")), []);
  await page.getByRole("button", { name: "List keys" }).click();
  await page.locator(".listing li").first().waitFor();
  assertEquals(
    [(await page.locator(".listing li").allInnerTexts()).sort(), errors],
    [["list:1", "list:2"], []],
  );
});

test("dashboard: it shows no plan for a change that would be refused, or would do nothing", async () => {
  const { second, openAs } = await cluster();
  await using shown = await openAs("boss");
  const { page, errors } = shown;
  await page.getByRole("button", { name: "Add a member" }).click();
  for (const address of [second, second.replace("127.0.0.1", "localhost")]) {
    await page.getByLabel("Address of the empty node").fill(` ${address} `);
    await page.keyboard.press("Enter");
    await shows(page, ".plan [role=status]", new RegExp(`^${address} is already a member\\.$`));
  }
  await page.getByRole("button", { name: `Change ${second}` }).click();
  await page.locator(".plan .main").waitFor();
  await page.getByRole("radio", { name: "Remove it" }).check();
  await shows(page, ".plan [role=status]", /^\S+ is alive, so it cannot be removed/);
  assertEquals([await page.locator(".plan .main").count(), errors], [0, []]);
});

test("dashboard: a hot key of Redis database 1 can be looked up, and its slow script is listed although another member ran it", async () => {
  const { resp, password, second, openAs } = await cluster();
  const redis = await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port: resp });
  stack.defer(() => redis.close());
  await until("the login", async () => await redis.ask(`AUTH boss ${password}`) === "OK");
  await redis.pipeline(["SELECT 1", "SET hot first", ["EVAL", "while true do end", "0"]]);
  await using shown = await openAs("boss");
  const { page, errors } = shown;
  await page.locator(".slow").scrollIntoViewIfNeeded();
  await shows(page, ".slow", new RegExp(`on all members[^]*EVAL by boss \\(blocking\\) at ${second}`));
  await page.getByRole("button", { name: "Count calls" }).click();
  const hot = page.getByRole("button", { name: "hot (db 1)" });
  await until("the hot key", async () => {
    await redis.ask("GET hot");
    return await hot.evaluateAll((buttons) => buttons.map((button) => button.click()).length > 0);
  });
  await shows(page, ".keys [role=status]", /^hot \(db 1\)[^]*first[^]*2 of 2 replicas have it/);
  assertEquals(errors, []);
});

test("dashboard: a plan replaces a lookup in the ring; Escape closes the newest part, and the focus goes back", async () => {
  const { client, second, openAs } = await cluster();
  await using shown = await openAs("boss");
  const { page, errors } = shown;
  const escape = async (selector: string) => {
    assert(await page.locator(selector).isVisible(), `${selector} is not open`);
    await page.keyboard.press("Escape");
    await page.locator(selector).waitFor({ state: "hidden" });
  };
  await page.getByRole("button", { name: "Count calls" }).press("Enter");
  await client.set("long", "line\n".repeat(99), PATIENT);
  await find(page, "long");
  const change = page.getByRole("button", { name: `Change ${second}` });
  await change.press("Enter");
  await shows(page, ".plan [role=status]", /The cluster will then have 1 member/);
  assertEquals(await page.locator(".ring .place").count(), 0);
  await until("the ring in sight", async () => {
    const { y, height } = (await page.locator(".ring svg").boundingBox())!;
    return y >= 0 && y + height <= page.viewportSize()!.height;
  });
  await escape("section.plan");
  assertEquals([await focusOf(page), await page.locator(".ring .place").count()], [`Change ${second}`, 1]);
  await change.press("Enter");
  await page.getByRole("button", { name: "Discard the plan" }).press("Enter");
  await page.locator("section.plan").waitFor({ state: "detached" });
  assertEquals(await focusOf(page), `Change ${second}`);
  await page.locator(".problems summary").first().press("Enter");
  await escape(".problems details[open]");
  await escape(".replicas");
  await escape('.hottest [aria-expanded="true"]');
  assertEquals(errors, []);
});
