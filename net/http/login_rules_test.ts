import type { User } from "../../actors/admin_rules/users.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { eventStream } from "./event_routes.ts";
import { json, type SendText } from "./http_message.ts";
import { route } from "./route.ts";
import { type Asked, sender, textOf } from "./testing/api.ts";
import { NO_PASSWORD } from "../../actors/admin_rules/testing/users.ts";

const ANN: User = { name: "ann", role: "read", prefixes: [], ...NO_PASSWORD };

/** Routes that return the name of the user. */
const WHO = (["GET /who", "PUT /who", "GET /"] as const).map((place) =>
  route(place, {
    summary: "",
    answers: {},
    answer: ({ user }) => json(user?.name ?? null),
  })
);

/** A node without a secret, and one whose cluster has a secret and a user. */
const open = sender(WHO, { names: ["node1.example"] });
const { environment: { log }, lines } = fake();
const closed = sender(WHO, {
  hasSecret: true,
  log,
  access: {
    logIn: (name, password) => name === "ann" && password === "pass:word" ? ANN : null,
    isCurrent: () => true,
  },
});

const basic = (text: string) => ({ authorization: `Basic ${btoa(text)}` });

async function refused(answer: ReturnType<typeof open>): Promise<string> {
  const { status, text } = await answer;
  return `${status} ${JSON.parse(text).error.message}`;
}

Deno.test("without a secret, only programs on the same machine may use the HTTP port", async () => {
  assertEquals((await open("GET", "/who")).text, "null\n");
  assertMatch(await refused(open("GET", "/who", { isLocal: false })), /^403 other machines must use HTTPS/);
  const far: Asked = { isLocal: false, isEncrypted: true };
  assertMatch(await refused(open("GET", "/who", far)), /^403 requests from other machines must log in/);
});

Deno.test("with a secret, everybody must log in as a user, and refused requests are logged", async () => {
  const none = await closed("GET", "/who");
  assertEquals(
    [none.status, none.headers["www-authenticate"]],
    [401, 'Basic realm="denamo", charset="UTF-8"'],
  );
  assertEquals(lines, []);
  for (const wrong of [basic("ann:guess"), basic("bob:pass:word")]) {
    assertEquals((await closed("GET", "/who", { headers: wrong })).status, 401);
  }
  assertMatch(lines[0]!, /^info refused an HTTP request.*"audit":"refusal","remote":"127.0.0.1"/);
  for (const broken of ["Basic", "Basic !", "Bearer abc", "Basic YQ"]) {
    assertEquals((await closed("GET", "/who", { headers: { authorization: broken } })).status, 401);
  }
  const headers = basic("ann:pass:word");
  assertEquals((await closed("GET", "/who", { headers })).text, '"ann"\n');
  const far: Asked = { isLocal: false, headers };
  assertMatch(await refused(closed("GET", "/who", far)), /^403 other machines must use HTTPS/);
  assertEquals((await closed("GET", "/who", { ...far, isEncrypted: true })).text, '"ann"\n');
});

Deno.test("a wrong password is named as the cause, and only a script of the dashboard gets no login dialog", async () => {
  const ask = (target: string, more = {}) =>
    closed("GET", target, { headers: { ...basic("ann:guess"), ...more } });
  assertEquals(await refused(ask("/who")), "401 the user name or the password is wrong");
  const page = await ask("/", { accept: "text/html,*/*" });
  assertMatch(page.text, /^The dashboard cannot be opened: the user name or the password is wrong\./);
  const script = await ask("/who", { "sec-fetch-site": "same-origin", "sec-fetch-dest": "empty" });
  assertEquals([page, script].map(({ status, headers }) => [status, "www-authenticate" in headers]), [
    [401, true],
    [401, false],
  ]);
});

Deno.test("a web page from another site can neither read nor change a node's data through the visitor's browser", async () => {
  const from = (host: string, origin?: string): Asked => ({ headers: { host, ...(origin && { origin }) } });
  for (
    const host of ["127.0.0.1:8080", "[::1]:8080", "localhost", "denamo.localhost:1", "NODE1.example:8080"]
  ) {
    assertEquals((await open("GET", "/who", from(host))).status, 200);
    assertEquals((await open("PUT", "/who", from(host, `http://${host}`))).status, 200);
  }
  for (const host of ["evil.example", "127.0.0.1.evil.example", "localhost.evil.example:8080", ""]) {
    assertMatch(
      await refused(open("GET", "/who", from(host))),
      /is not a name of this node|there is no Host header/,
    );
  }
  for (
    const origin of ["http://evil.example", "null", "http://localhost:81", "http://localhost.evil.example"]
  ) {
    assertMatch(
      await refused(open("PUT", "/who", from("localhost", origin))),
      /may not change anything on this node/,
    );
    assertEquals((await open("GET", "/who", from("localhost", origin))).status, 200);
  }
  const fetched = async (site: string, target = "/who") =>
    (await open("GET", target, { headers: { "sec-fetch-site": site } })).status;
  assertEquals([await fetched("none"), await fetched("same-origin")], [200, 200]);
  assertEquals([await fetched("cross-site"), await fetched("same-site")], [403, 403]);
  assertEquals(await fetched("cross-site", "/"), 200);
});

Deno.test("behind a proxy that replaces the Host header, the dashboard may change things, and other pages may not", async () => {
  const named = sender(WHO, { names: ["db.example"], publicOrigin: "http://db.example:8080" });
  const put = async (node: typeof open, origin: string, more = {}) =>
    (await node("PUT", "/who", { headers: { host: "127.0.0.1:9001", origin, ...more } })).status;
  const same = { "sec-fetch-site": "same-origin" };
  assertEquals(
    [await put(open, "https://db.example", same), await put(open, "http://localhost:81", same)],
    [200, 200],
  );
  assertEquals(await put(named, "http://db.example:8080"), 200);
  assertEquals(await put(named, "http://db.example:8080", { host: "db.example" }), 200);
  const forged = { "x-forwarded-host": "evil.example", "x-forwarded-proto": "http" };
  for (const node of [open, named]) {
    assertEquals(await put(node, "http://db.example:81"), 403);
    assertEquals(await put(node, "https://evil.example", { "sec-fetch-site": "cross-site" }), 403);
    assertEquals(await put(node, "https://evil.example"), 403);
    assertEquals(await put(node, "http://evil.example", { ...same, ...forged }), 403);
    assertEquals(await put(node, "http://evil.example", { host: "evil.example" }), 403);
  }
});

Deno.test("without a secret, a proxy on the node's machine does not let other machines in", async () => {
  for (
    const [name, far, near] of [
      ["x-forwarded-for", "127.0.0.1, 203.0.113.9", "127.0.0.1, ::1"],
      ["x-real-ip", "203.0.113.9", "::ffff:127.0.0.1"],
      ["forwarded", "proto=https;For=203.0.113.9", 'for="[::1]:4711";proto=https'],
    ] as const
  ) {
    assertMatch(
      await refused(open("GET", "/who", { headers: { [name]: far } })),
      /^403 requests from other machines must log in/,
    );
    assertEquals((await open("GET", "/who", { headers: { [name]: near } })).status, 200);
    assertEquals(
      (await closed("GET", "/who", { headers: { [name]: far, ...basic("ann:pass:word") } })).status,
      200,
    );
  }
});

Deno.test("if a user is changed or removed, no more events are sent to this user", async () => {
  let isCurrent = true;
  let send: SendText = () => {};
  const events = route("GET /events", {
    summary: "",
    answers: {},
    answer() {
      return eventStream((to) => {
        send = to;
        return () => {};
      });
    },
  });
  const follow = sender([events], {
    hasSecret: true,
    access: { logIn: () => ANN, isCurrent: () => isCurrent },
  });
  const { begin } = await follow("GET", "/events", { headers: basic("ann:pass:word") });
  const heard: string[] = [];
  begin!((text) => void heard.push(textOf(text)));
  send("first");
  isCurrent = false;
  send("second");
  assertEquals(heard, ["first"]);
});
