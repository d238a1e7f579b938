/**
 * Tests a node's HTTP API over real connections: health checks, metrics, the manual's examples, watches, TLS and
 * authentication, and malformed or slow requests. Responses must conform to the OpenAPI document.
 */

import { fileURLToPath } from "node:url";
import Ajv from "ajv/2020";
import { Validator } from "@seriousme/openapi-schema-validator";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { percentEncode } from "../../../net/http/testing/api.ts";
import type { HttpOptions } from "../../../actors/node/options.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { Client } from "../../../net/client/client.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import {
  freePorts,
  isInstalled,
  newSecret,
  ROOT,
  Scratch,
  ServerProcess,
  until,
} from "../helpers/harness.ts";
import { connectWithTls, openSecuredPort } from "../helpers/secured_http.ts";
import { addUser, createSecurity } from "../helpers/security.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { HttpPort } from "../../../net/http/http_port.ts";
import { ENVELOPE_TYPE } from "../../../net/http/negotiation.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";

/** A node with an HTTP port. */
class HttpNode implements AsyncDisposable {
  /** The options of a native client. */
  login = {};
  #init: RequestInit & { client?: Deno.HttpClient } = {};

  private constructor(readonly node: Node, readonly url: string, readonly scratch: Scratch) {}

  /** Start a node with a secret and TLS. Its requests are those of a user. */
  static async startSecured(): Promise<HttpNode> {
    using files = new Scratch();
    const security = await createSecurity(files.path);
    const http = await HttpNode.start({
      ...security.operator,
      http: { port: freePorts(1)[0]!, ...security.certified },
    });
    await using operator = await Client.connect(http.node.address, security.operator);
    await addUser(security, operator);
    http.login = security.login;
    http.#init = {
      client: Deno.createHttpClient({ caCerts: [security.ca] }),
      headers: { authorization: security.authorization },
    };
    return http;
  }

  static async start(more: NodeOptions = {}): Promise<HttpNode> {
    const scratch = new Scratch();
    const port = more.http?.port ?? freePorts(1)[0]!;
    const node = await Node.start({
      port: 0,
      partitions: 4,
      logLevel: "silent",
      storage: { path: scratch.path, reserveBytes: 0 },
      ...more,
      http: { port, ...more.http },
    });
    return new HttpNode(node, `${more.http?.certificate ? "https" : "http"}://localhost:${port}`, scratch);
  }

  fetch(path: string, init?: RequestInit): Promise<Response> {
    return fetch(`${this.url}${path}`, { ...this.#init, ...init });
  }

  /** Send a request, and read the answer. */
  async ask(path: string, init?: RequestInit) {
    const response = await this.fetch(path, init);
    return { status: response.status, headers: response.headers, text: await response.text() };
  }

  /** Returns the operations of the node's OpenAPI document. */
  async operations(): Promise<{ method: string; path: string; isStream: boolean }[]> {
    type Operation = { responses: Record<number, { content?: object }> };
    const document = JSON.parse((await this.ask("/v1/openapi.json")).text);
    return Object.entries<Record<string, Operation>>(document.paths).flatMap(([path, operations]) =>
      Object.entries(operations).map(([method, { responses }]) => ({
        method: method.toUpperCase(),
        path,
        isStream: "text/event-stream" in (responses[200]?.content ?? {}),
      }))
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#init.client?.close();
    await this.node.stop();
    this.scratch[Symbol.dispose]();
  }
}

/** Send bytes on a new connection, and return everything that comes back until the connection is closed. */
async function exchange(
  connecting: Promise<Deno.Conn>,
  ...parts: readonly (string | Uint8Array)[]
): Promise<string> {
  using connection = await connecting;
  for (const part of parts) {
    await connection.write(typeof part === "string" ? new TextEncoder().encode(part) : part).catch(() => {});
  }
  return await new Response(connection.readable).text().catch(() => "");
}

Deno.test("HTTP: a node answers health checks, and returns its metrics", async () => {
  await using http = await HttpNode.start();
  const { node } = http;
  await using client = await Client.connect(node.address);
  for (let n = 0; n < 3; n++) await client.set(`k${n}`, "v");
  assertEquals((await http.ask("/healthz")).status, 200);
  const ready = await http.ask("/readyz");
  // A single node cannot keep three copies. It is ready, and tells unauthenticated clients nothing about its problems.
  assertEquals([ready.status, ready.text], [200, "ready\n"]);
  const { text } = await http.ask("/metrics");
  assertMatch(text, /^denamo_requests_total\{operation="write",outcome="ok"\} 3$/m);
  assertMatch(text, /^denamo_request_duration_seconds_count 3$/m);
  assertMatch(text, /^denamo_keys 3$/m);
  assertMatch(text, /^denamo_actor_restarts_total\{actor="coordinator"\} 0$/m);
  for (const line of text.trimEnd().split("\n")) {
    assert(/^(# (HELP|TYPE) \w+ .+|\w+(\{\w+="[^"]*"(,\w+="[^"]*")?\})? -?[\d.e+-]+)$/.test(line), line);
  }
  assertEquals(
    [(await http.ask("/nothing")).status, (await http.ask("/metrics", { method: "POST" })).status],
    [404, 405],
  );
  const second = Node.start({
    port: 0,
    http: { port: Number(new URL(http.url).port) },
    storage: { persist: false, path: `${http.scratch.path}/second` },
  });
  assertMatch((await assertRejects(() => second)).message, /http: cannot listen on 127\.0\.0\.1/);
  await node.stop();
  await assertRejects(() => http.ask("/healthz"));
});

Deno.test({
  name: "HTTP: the examples in the manual work as they are written",
  ignore: !isInstalled("curl"),
  async fn() {
    await using http = await HttpNode.start();
    const page = Deno.readTextFileSync(new URL("cli/docs/develop/http.md", ROOT));
    const block = Array.from(page.matchAll(/^```sh\n(.*?)^```$/gms), ([, lines]) => lines).join("");
    const answers: string[] = [];
    for (const line of block.trimEnd().split("\n")) {
      const script = line.replace("http://127.0.0.1:8080", http.url).replace("curl", "curl -sS --fail");
      const { code, stdout, stderr } = await new Deno.Command("sh", { args: ["-c", script] }).output();
      assertEquals([code, new TextDecoder().decode(stderr)], [0, ""], line);
      answers.push(new TextDecoder().decode(stdout));
    }
    const [put, get, list, remove, health, , user, envelope, sum, , entries, batch, transaction] = answers;
    assertEquals([user, JSON.parse(envelope!).values[0].value], Array(2).fill('{"name":"ann"}'));
    assertEquals(JSON.parse(sum!).sum, 5);
    assertEquals(JSON.parse(entries!).entries[0].key, "task:{ann}:1");
    assertEquals(JSON.parse(batch!)[1].values[0].value, "1");
    assertEquals(JSON.parse(transaction!).writes[1].sum, 1);
    assertEquals([put, get, remove], ["", "two pizzas", ""]);
    assertEquals(JSON.parse(list!), { keys: [{ key: "order/7" }], cursor: null });
    assertEquals(JSON.parse(health!).severity, "degraded"); // a single node cannot keep three copies
  },
});

Deno.test({
  name: "HTTP: Prometheus finds nothing wrong with the metrics and the alerts",
  ignore: !isInstalled("promtool"),
  async fn() {
    await using http = await HttpNode.start();
    const promtool = async (args: string[], input = "") => {
      const child = new Deno.Command("promtool", { args, stdin: "piped", stdout: "piped", stderr: "piped" })
        .spawn();
      await new Response(input).body!.pipeTo(child.stdin);
      const { code, stdout, stderr } = await child.output();
      return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
    };
    assertEquals(await promtool(["check", "metrics"], (await http.ask("/metrics")).text), {
      code: 0,
      text: "",
    });
    const configuration = fileURLToPath(new URL("cli/conf/prometheus.yaml", ROOT));
    const { code, text } = await promtool(["check", "config", configuration]);
    assertEquals(code, 0, text);
    assertMatch(text, /[1-9]\d* rules found/);
  },
});

Deno.test("HTTP: a node does not start if its TLS certificate or its key is not valid", async () => {
  using scratch = new Scratch();
  const authority = await newAuthority();
  const [first, second] = [await signedBy(authority, ["a"], 1), await signedBy(authority, ["b"], 1)];
  const start = (http: Omit<HttpOptions, "port">) =>
    Node.start({
      port: 0,
      http: { port: freePorts(1)[0]!, ...http },
      logLevel: "silent",
      storage: { path: scratch.path },
    });
  for (
    const [http, problem] of [
      [{ ...first, certificate: "hello" }, "http.certificate is not a valid certificate in PEM format"],
      [{ ...first, key: first.certificate }, "http.key is not a valid key in PEM format"],
      [{ ...first, key: second.key }, "http.key does not belong to http.certificate"],
    ] as const
  ) await assertRejects(() => start(http), Error, problem);
});

Deno.test("HTTP: if other machines can read a node's metrics, its status says so", async () => {
  const plainHttp = async (host: string) => {
    await using http = await HttpNode.start({ http: { port: freePorts(1)[0]!, host } });
    await using client = await Client.connect(http.node.address);
    return (await client.admin("status", {})).plainHttp?.split(":")[0] ?? null;
  };
  assertEquals([await plainHttp("127.0.0.1"), await plainHttp("0.0.0.0")], [null, "0.0.0.0"]);
});

/** An address of this machine that counts as that of another one. */
const OUTER = Deno.networkInterfaces().find(({ family, address }) =>
  family === "IPv4" && !address.startsWith("127.")
);

Deno.test({
  name: "HTTP: other machines can read a node's metrics without HTTPS, and nothing else",
  ignore: OUTER === undefined,
  async fn() {
    const port = freePorts(1)[0]!;
    await using _http = await HttpNode.start({ http: { port, host: "0.0.0.0" } });
    const ask = async (path: string, method = "GET") => {
      const response = await fetch(`http://${OUTER!.address}:${port}${path}`, { method });
      return [response.status, /"message":"(.*?):/.exec(await response.text())?.[1] ?? ""];
    };
    for (const path of ["/healthz", "/readyz", "/metrics"]) assertEquals(await ask(path), [200, ""]);
    const refusal = [403, "other machines must use HTTPS"];
    for (const path of ["/", "/v1/status", "/v1/keys/a"]) assertEquals(await ask(path), refusal);
    assertEquals(await ask("/v1/keys/a", "PUT"), refusal);
  },
});

Deno.test("FAULTS 18: an HTTP port without free file descriptors keeps its clients, and accepts new ones later", async () => {
  using scratch = new Scratch();
  const [port, httpPort] = freePorts(2) as [number, number];
  const place = ["-p", `${port}`, "--http-port", `${httpPort}`, "--storage-path", scratch.path];
  using files = new Scratch();
  const security = await createSecurity(files.path);
  const { secretFlags, certificateFlags, authorization } = security;
  await using server = new ServerProcess(
    [...place, ...secretFlags, ...certificateFlags, "--partitions", "4"],
    { files: 120 },
  );
  await server.serving();
  await using operator = await Client.connect(`127.0.0.1:${port}`, security.operator);
  await addUser(security, operator);
  using client = Deno.createHttpClient({ caCerts: [security.ca] });
  const isWell = async () => {
    const response = await fetch(`https://127.0.0.1:${httpPort}/healthz`, {
      client,
      signal: AbortSignal.timeout(2_000),
    });
    await response.body?.cancel();
    return response.ok;
  };
  assertEquals(await isWell(), true);
  // The stream of events is in use all the time.
  const { body } = await fetch(`https://127.0.0.1:${httpPort}/v1/events`, {
    client,
    headers: { authorization },
  });
  const events = body!.getReader();
  assert((await events.read()).value);
  const idle = await Promise.all(
    Array.from(
      { length: 300 },
      () => Deno.connect({ hostname: "127.0.0.1", port: httpPort }).catch(() => null),
    ),
  );
  await until(
    "the node is out of file descriptors, or closes connections",
    () =>
      Promise.race(
        idle.map((connection) => connection?.read(new Uint8Array(1)).then(() => true, () => true) ?? true),
      ),
  );
  for (let n = 0; n < 3; n++) assert((await events.read()).value, "the old connection is served");
  for (const connection of idle) connection?.close();
  await until("it answers", isWell);
  await events.cancel();
});

Deno.test("FAULTS 9: keys and values with any bytes are the same through HTTP and the native port", async () => {
  await using http = await HttpNode.start();
  await using client = await Client.connect(http.node.address);
  const all = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  for (
    const key of [all, Uint8Array.of(0xff), Uint8Array.of(0), new TextEncoder().encode("a/b%2F\r\n?#+ ä")]
  ) {
    const path = `/v1/keys/${percentEncode(key)}`;
    assertEquals((await http.ask(path, { method: "PUT", body: all })).status, 204);
    const { values } = await client.get(key);
    assertEquals(values, [all]);
    await client.set(key, key);
    assertEquals(new Uint8Array(await (await fetch(http.url + path)).arrayBuffer()), key);
  }
  const { text } = await http.ask("/v1/status");
  assertEquals(JSON.parse(text).store.engine.keys, 4);
});

Deno.test("FAULTS 10: HTTP refuses an empty key and oversized keys and values, with the same error messages as denamo's own protocol", async () => {
  await using http = await HttpNode.startSecured();
  await using client = await Client.connect(http.node.address, http.login);
  const value = new Uint8Array(LIMITS.valueBytes);
  assertEquals((await http.ask("/v1/keys/a", { method: "PUT", body: value })).status, 204);
  const over = new Uint8Array(LIMITS.valueBytes + 1);
  for (
    const [key, body, status] of [
      ["", value, 400],
      ["k".repeat(LIMITS.keyBytes + 1), new Uint8Array(1), 413],
      ["b", over, 413],
    ] as const
  ) {
    const answer = await http.ask(`/v1/keys/${key}`, { method: "PUT", body });
    const { error } = JSON.parse(answer.text);
    const native = await assertRejects(() => client.set(key, body));
    assertEquals([answer.status, `${error.code}: ${error.message}`], [status, native.message]);
  }
  // The size of a body that comes in chunks is not known before.
  const chunks = ReadableStream.from([value, new Uint8Array(1)]);
  const answer = await http.ask("/v1/keys/b", { method: "PUT", body: chunks });
  assertEquals([answer.status, (await http.ask("/v1/keys/b")).status], [413, 404]);
});

/** An HTTP port with short time limits, which counts the requests that it gets. */
async function openPort() {
  const http = await openSecuredPort({ headersMs: 300, requestMs: 900 });
  const paths: string[] = [];
  const bodies: Uint8Array[] = [];
  http.answerWith(async ({ target, body }) => {
    paths.push(target);
    bodies.push(await body("body", 100));
    return { status: 200, body: bodies.at(-1)! };
  });
  return { ...http, paths, bodies };
}

Deno.test("FAULTS 14: a request whose headers or body come too slowly is answered with 408, and its connection closed", async () => {
  using http = await openPort();
  const headers = "PUT /a HTTP/1.1\r\nHost: a\r\n";
  for (const slow of ["", headers, `${headers}Content-Length: 9\r\n\r\nabc`]) {
    assertMatch(
      await exchange(connectWithTls(http.port), slow),
      /^HTTP\/1\.1 408 Request Timeout\r\nconnection: close/,
    );
  }
  const good = await exchange(
    connectWithTls(http.port),
    `${headers}Connection: close\r\nContent-Length: 3\r\n\r\n`,
    "abc",
  );
  assertMatch(good, /^HTTP\/1\.1 200 OK.*abc$/s);
});

Deno.test("HTTP: an answer says how long its connection may be idle, and the node closes a silent one", async () => {
  using http = await openSecuredPort({ silentMs: 3_000 });
  http.answerWith(() => ({ status: 204 }));
  using connection = await connectWithTls(http.port);
  await connection.write(new TextEncoder().encode("GET /a HTTP/1.1\r\nHost: a\r\n\r\n"));
  const bytes = new Uint8Array(4096);
  const answer = new TextDecoder().decode(bytes.subarray(0, await connection.read(bytes) ?? 0));
  assertMatch(answer, /^HTTP\/1\.1 204 .*\r\nkeep-alive: timeout=75\r\n.*Connection: keep-alive\r\n/s);
  assertEquals(await connection.read(bytes).catch(() => null), null);
});

Deno.test("FAULTS 15: if a client disconnects before it has sent a whole HTTP request, nothing is done", async () => {
  using http = await openPort();
  const headers = "PUT /a HTTP/1.1\r\nHost: a\r\n";
  for (const body of ["Content-Length: 9\r\n\r\nabc", "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n"]) {
    using connection = await connectWithTls(http.port);
    await connection.write(new TextEncoder().encode(headers + body));
  }
  await until("both requests were seen", () => http.paths.length === 2);
  await exchange(connectWithTls(http.port), `${headers}Connection: close\r\n\r\n`);
  assertEquals([http.paths.length, http.bodies.length], [3, 1]);
});

Deno.test("FAULTS 17: HTTP request smuggling: a request with an ambiguous body length gets 400, and the smuggled request is not read", async () => {
  using http = await openPort();
  const hidden = "GET /hidden HTTP/1.1\r\nHost: a\r\n\r\n";
  for (
    const headers of [
      `Content-Length: ${5 + hidden.length}\r\nTransfer-Encoding: chunked`,
      `Transfer-Encoding: chunked\r\nContent-Length: ${5 + hidden.length}`,
      "Content-Length: 5\r\nContent-Length: 6",
      "Content-Length: +5",
      "Content-Length: 5, 5",
      "Transfer-Encoding: xchunked",
      "Transfer-Encoding: identity\r\nTransfer-Encoding: chunked",
      "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked",
      "Transfer-Encoding : chunked",
      "Transfer-Encoding:\x0bchunked",
      " Transfer-Encoding: chunked",
      "X: a\r\n b\r\nTransfer-Encoding: chunked",
      "X: a\nTransfer-Encoding: chunked",
      "Host: b\r\nTransfer-Encoding: chunked",
    ]
  ) {
    const request = `POST /first HTTP/1.1\r\nHost: a\r\n${headers}\r\n\r\n0\r\n\r\n${hidden}`;
    const answer = await exchange(connectWithTls(http.port), request);
    assertMatch(answer, /^HTTP\/1\.1 400 Bad Request/, headers);
    assertEquals([answer.match(/HTTP\/1\.1/g)?.length, http.paths.splice(0)], [1, []], headers);
  }
});

Deno.test("HTTP: a thousand headers cannot hide the header of a proxy, or a condition", async () => {
  await using http = await HttpNode.start();
  const put = async (count: number, last: string) => {
    const head = `PUT /v1/keys/k HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${
      "a: b\r\n".repeat(count - 3)
    }`;
    return Number(
      (await exchange(Deno.connect({ port: Number(new URL(http.url).port) }), `${head}${last}\r\n\r\n`))
        .split(" ")[1],
    );
  };
  for (const [last, status] of [["X-Forwarded-For: 192.0.2.1", 403], ["If-Match: *", 412]] as const) {
    assertEquals([await put(1_100, last), await put(257, last), await put(256, last)], [400, 400, status]);
  }
});

Deno.test("HTTP: requests that a client sends without waiting are answered in their order", async () => {
  using http = await openPort();
  const requests = ["/1", "/2", "/3"].map((path, at) =>
    `GET ${path} HTTP/1.1\r\nHost: a\r\n${
      at === 2 ? "Connection: close\r\n" : ""
    }Content-Length: 1\r\n\r\n${at}`
  );
  const answers = await exchange(connectWithTls(http.port), requests.join(""));
  assertEquals([...answers.matchAll(/\r\n\r\n(\d)/g)].map(([, body]) => body), ["0", "1", "2"]);
  assertEquals(http.paths.splice(0), ["/1", "/2", "/3"]);
});

Deno.test("HTTP: while slow clients download large values, further requests for large values get 503, and requests for small values succeed", async () => {
  using http = await openPort();
  const large = new Uint8Array(LIMITS.minRequestsBytes / 4);
  http.answerWith(({ target }) => ({ status: 200, body: target === "/large" ? large : "small" }));
  const ask = async (path: string) => {
    const response = await http.fetch(path);
    await response.body?.cancel();
    return response.status;
  };
  const slow = await Promise.all(Array.from({ length: 4 }, async () => {
    const connection = await connectWithTls(http.port);
    await connection.write(new TextEncoder().encode("GET /large HTTP/1.1\r\nHost: a\r\n\r\n"));
    await connection.read(new Uint8Array(1));
    return connection;
  }));
  assertEquals([await ask("/large"), await ask("/small")], [503, 200]);
  for (const connection of slow) connection.close();
  await until("large values are sent again", async () => await ask("/large") === 200);
});

Deno.test("HTTP: HEAD has the headers of GET and no body, also on a connection that is used again", async () => {
  await using http = await HttpNode.start();
  await http.ask("/v1/keys/a", { method: "PUT", body: "four" });
  const request = (method: string, more = "") =>
    `${method} /v1/keys/a HTTP/1.1\r\nHost: localhost\r\n${more}\r\n`;
  const port = Number(new URL(http.url).port);
  const both = await exchange(
    Deno.connect({ port }),
    request("HEAD"),
    request("GET", "Connection: close\r\n"),
  );
  const [head, get] = both.split("HTTP/1.1 200 OK\r\n").slice(1) as [string, string];
  assertMatch(head, /^content-length: 4\r$/m);
  assertMatch(head, /\r\n\r\n$/);
  assertMatch(get, /^content-length: 4\r$.*\r\n\r\nfour$/ms);
});

Deno.test("HTTP: a watch sends each state as an event, also one that is larger than the socket's buffer", async () => {
  await using http = await HttpNode.startSecured();
  const { body, headers } = await http.fetch("/v1/watch/a", { signal: AbortSignal.timeout(60_000) });
  assertEquals(headers.get("content-type"), "text/event-stream");
  const events = body!.pipeThrough(new TextDecoderStream()).getReader();
  const read = async (end: string) => {
    for (let tail = ""; !tail.includes(end);) {
      tail = tail.slice(-100) + (await events.read()).value!.toString();
    }
  };
  await read('event: state\ndata: {"context":"00","values":[]}\n\n');
  // Nobody reads meanwhile. If the node sent every state, it would close the connection for its unread bytes.
  for (const letter of "wxyz") {
    await http.ask("/v1/keys/a", { method: "PUT", body: letter.repeat(6_000_000) });
  }
  await http.ask("/v1/keys/a", { method: "PUT", body: "last" });
  await read('"value":"last"');
  await events.cancel();
});

Deno.test("HTTP: a node refuses watches beyond its limit, until a watcher closes its connection", async () => {
  await using http = await HttpNode.startSecured();
  const open: Response[] = [];
  const watch = async () => {
    open.push(await http.fetch("/v1/watch/a"));
    return open.at(-1)!.status;
  };
  while (open.length < LIMITS.httpWatches) assertEquals(await watch(), 200);
  assertEquals([await watch(), (await http.ask("/v1/keys/a")).status], [503, 404]);
  await open.shift()!.body!.cancel();
  await until("the node takes a watch again", async () => await watch() === 200);
  for (const { body } of open) await body!.cancel();
});

Deno.test("HTTP: after the HTTP server's actor crashes, it is restarted and answers requests again", async () => {
  await using http = await HttpNode.start();
  for (let crashes = 1; crashes <= 2; crashes++) {
    const events = await fetch(`${http.url}/v1/events`, { signal: AbortSignal.timeout(30_000) });
    http.node.crash("http");
    await events.text(); // the stream has ended
    assertEquals((await http.ask("/healthz")).status, 200);
    await until("the actor runs again", async () => (await http.ask("/v1/health")).status === 200);
    const { text } = await http.ask("/metrics");
    assertMatch(text, new RegExp(`^denamo_actor_restarts_total\\{actor="http"\\} ${crashes}$`, "m"));
  }
});

Deno.test("HTTP: when a node stops, it answers the requests that it is reading, and then closes the connections", async () => {
  await using http = await HttpNode.start();
  const { body } = await fetch(`${http.url}/v1/events`);
  const port = Number(new URL(http.url).port);
  using connection = await Deno.connect({ hostname: "127.0.0.1", port });
  const send = (text: string) => connection.write(new TextEncoder().encode(text));
  await send(
    "PUT /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\nExpect: 100-continue\r\n\r\n",
  );
  const ready = new Uint8Array(25);
  assertEquals(await connection.read(ready), ready.length);
  assertMatch(new TextDecoder().decode(ready), /^HTTP\/1\.1 100 Continue/);
  const stopped = http.node.stop();
  await until("the node is stopping", async () => /is stopping/.test((await http.ask("/readyz")).text));
  await until("new requests are refused", async () => (await http.ask("/v1/keys/b")).status === 503);
  const refused = await http.ask("/v1/keys/b", { method: "PUT", body: "new" });
  assertMatch(`${refused.status} ${refused.text}`, /^503 .*"code":"stopping".*"definite":true/s);
  const watch = await http.ask("/v1/watch/b");
  assertMatch(`${watch.status} ${watch.text}`, /^200 event: failure\ndata: .*"code":"stopping".*\n\n$/);
  const page = await http.ask("/", { headers: { accept: "text/html" } });
  assertMatch(`${page.status} ${page.text}`, /^503 The dashboard cannot be opened: this node is stopping\./);
  await send("four");
  const answer = await new Response(connection.readable).text();
  assertMatch(answer, /^HTTP\/1\.1 20\d .*connection: close/s);
  await stopped;
  await body!.pipeTo(new WritableStream()).catch(() => {}); // the stream has ended, too
});

Deno.test("HTTP: a starting node answers event streams with a failure event, a browser with a sentence, and the rest with 503", async () => {
  await using running = await HttpNode.start();
  const operations = (await running.operations()).filter(({ path }) => path !== "/healthz");
  const [port] = freePorts(1) as [number];
  const starting = await HttpPort.open({ port, url: "https://example.com/denamo/" }, idleNode());
  const ask = async (method: string, target: string, accept = "*/*") => {
    const response = await fetch(`http://127.0.0.1:${port}${target}`, { method, headers: { accept } });
    return [response.status, response.headers.get("content-type"), await response.text()];
  };
  const error =
    '{"error":{"code":"unavailable","message":"this node is starting or stopping","definite":true}}';
  const failureEvent = [200, "text/event-stream", `event: failure\ndata: ${error}\n\n`];
  const refusal = [503, "application/json", `${error}\n`];
  try {
    for (const { method, path, isStream } of operations) {
      const target = path.replace("{key}", "a%2Fb");
      assertEquals(await ask(method, target), isStream ? failureEvent : refusal, `${method} ${path}`);
    }
    assertEquals(await ask("GET", "/denamo/v1/overview"), failureEvent);
    assertEquals(await ask("GET", "/v1/watch/?key=.."), failureEvent);
    assertEquals(await ask("HEAD", "/v1/events"), [200, "text/event-stream", ""]);
    assertEquals(await ask("POST", "/v1/events"), refusal);
    assertEquals(await ask("GET", "/v1/keys/a", "text/event-stream"), refusal);
    assertEquals(await ask("GET", "/"), refusal);
    assertEquals(await ask("GET", "/v1/keys/a", "text/html"), refusal);
    for (const dashboard of ["/", "/denamo/"]) {
      assertEquals(await ask("GET", dashboard, "text/html,*/*"), [
        503,
        "text/plain; charset=utf-8",
        "The dashboard cannot be opened: this node is starting or stopping.\n\nReload this page in a moment.\n",
      ]);
    }
  } finally {
    starting.close();
  }
});

Deno.test("HTTP: every read ignores If-Modified-Since", async () => {
  await using http = await HttpNode.start();
  await http.ask("/v1/keys/a", { method: "PUT", body: "value" });
  const statusOf = async (path: string, init: RequestInit) => {
    const response = await http.fetch(path.replace("{key}", "a"), init);
    await response.body?.cancel();
    return response.status;
  };
  const headers = { "if-modified-since": "Fri, 01 Jan 2100 00:00:00 GMT" };
  const reads = (await http.operations()).filter(({ method }) => method === "GET").map(({ path }) => path);
  for (const path of [...reads, "/", "/page/main.js"]) {
    for (const method of ["GET", "HEAD"]) {
      const expected = await statusOf(path, { method });
      assertEquals(await statusOf(path, { method, headers }), expected, `${method} ${path}`);
    }
  }
  assertEquals((await http.ask("/v1/keys/a", { headers })).text, "value");
});

Deno.test("HTTP: every route with a key in its path answers an unescaped slash with 400", async () => {
  await using http = await HttpNode.start();
  await http.ask("/v1/keys/a%2Fb", { method: "PUT", body: "1" });
  const operations = (await http.operations()).filter(({ path }) => path.includes("{"));
  assert(operations.length > 0);
  for (const { method, path } of operations) {
    const { status, text } = await http.ask(path.replace(/\{.*\}/, "a/b"), { method });
    assertMatch(`${status} ${text}`, /^400 .*"bad-request".*write each \/ as %2F/, `${method} ${path}`);
  }
});

Deno.test("HTTP: the OpenAPI document is valid, and all answers have the shapes that it promises", async () => {
  await using http = await HttpNode.start();
  const document = JSON.parse((await http.ask("/v1/openapi.json")).text);
  const names = Object.values<object>(document.paths).flatMap(Object.values).map((operation) =>
    operation.operationId
  );
  assertEquals([...new Set(names)].filter(Boolean), names, "each operation has a name of its own");
  const ajv = new Ajv.default({ strict: false, allErrors: true });
  // The validators run last. They block the event loop, and after such a stall the node closes its connections.
  const checks: (() => void)[] = [];
  const ask = async (method: string, path: string, place: string, body?: string) => {
    const answer = await http.ask(place, {
      method,
      headers: { accept: `${ENVELOPE_TYPE}, application/json` },
      ...(body && { body }),
    });
    const { responses } = document.paths[path][method.toLowerCase()];
    const described = responses[answer.status] ?? responses.default;
    const schema = described.content?.[answer.headers.get("content-type")!]?.schema;
    if (schema === undefined) return assertEquals(answer.text, "", `${method} ${place}: ${answer.text}`);
    const { $ref } = schema;
    checks.push(() => {
      const validate = ajv.compile($ref === undefined ? schema : { $ref: `api${$ref}` });
      assert(
        validate(JSON.parse(answer.text)),
        `${method} ${place}: ${ajv.errorsText(validate.errors)} ${answer.text}`,
      );
    });
  };
  await ask("PUT", "/v1/keys/{key}", "/v1/keys/a", "x");
  await ask("GET", "/v1/keys/{key}", "/v1/keys/a");
  await ask("GET", "/v1/keys/{key}", "/v1/keys/b");
  await ask("GET", "/v1/keys/{key}", "/v1/keys/b?r=9");
  await ask("POST", "/v1/batch", "/v1/batch", '[{"op":"get","key":"a"},{"op":"get","key":""}]');
  await ask("POST", "/v1/batch", "/v1/batch", '[{"op":"delete","key":""}]');
  const transaction = JSON.stringify({
    checks: [{ key: "new", etag: null }],
    writes: [{ op: "put", key: "new", value: "1" }, { op: "increment", key: "sum" }],
  });
  await ask("POST", "/v1/transaction", "/v1/transaction", transaction);
  await ask("POST", "/v1/transaction", "/v1/transaction", transaction); // its check fails now
  await ask("POST", "/v1/increment/{key}", "/v1/increment/a");
  await ask("POST", "/v1/increment/{key}", "/v1/increment/{t}");
  await ask("GET", "/v1/list", "/v1/list?prefix={t}");
  await ask("GET", "/v1/explain/{key}", "/v1/explain/a");
  await ask("PUT", "/v1/background", "/v1/background", '{"maxBytesPerS":1000000,"isPaused":false}');
  await ask("PUT", "/v1/background", "/v1/background", "[]");
  await ask("POST", "/v1/members/cancel", "/v1/members/cancel");
  await ask("POST", "/v1/members/restore-votes", "/v1/members/restore-votes");
  for (const path of Object.keys(document.paths)) {
    const { get } = document.paths[path];
    const isJson = get?.responses[200].content?.["application/json"] !== undefined;
    if (isJson && !path.includes("{") && !path.includes("/members/")) await ask("GET", path, path);
  }
  assertEquals(await new Validator().validate(structuredClone(document)), { valid: true });
  ajv.addSchema({ $id: "api", ...document });
  for (const check of checks) check();
});

Deno.test("HTTP: a resumed upload, a body that nothing reads and an unknown field are refused", async () => {
  await using http = await HttpNode.start();
  const statusOf = async (method: string, path: string, body: string, headers = {}) =>
    (await http.ask(path, { method, body, headers })).status;
  const context = (await http.ask("/v1/keys/a")).headers.get("x-denamo-context")!;
  assertEquals(await statusOf("PUT", "/v1/keys/a", "foobar", { "x-denamo-context": context }), 204);
  assertEquals(await statusOf("PUT", "/v1/keys/a", "bar", { "content-range": "bytes 3-5/6" }), 400);
  assertEquals(await statusOf("DELETE", "/v1/keys/a", "{}"), 400);
  assertEquals(await statusOf("DELETE", "/v1/keys/a", "", { "x-denamo-context": context }), 400);
  assertEquals((await http.ask("/v1/keys/a", { headers: { range: "bytes=3-" } })).text, "bar");
  assertEquals(
    await statusOf("PUT", "/v1/background", '{"maxBytesPerS":null,"isPaused":true,"forMs":9}'),
    400,
  );
  assertEquals(await statusOf("POST", "/v1/members/rebalance", '{"epoch":7}'), 400);
  assertEquals(await statusOf("POST", "/v1/members/rebalance", ""), 200);
  assertEquals((await http.ask("/v1/members/rebalance")).status, 200);
});

Deno.test("HTTP: through any member, a membership change can first be previewed and then be made", async () => {
  await using first = await HttpNode.start();
  await using second = await HttpNode.start();
  const post = (http: HttpNode, path: string) => http.ask(path, { method: "POST" });
  const join = `/v1/members/join?address=${second.node.address}`;
  const plan = JSON.parse((await first.ask(join)).text);
  assertEquals([plan.epoch, plan.members], [1, 2]);
  const outdated = await post(first, `${join}&epoch=7`);
  assertEquals([outdated.status, JSON.parse(outdated.text).error.code], [409, "outdated-plan"]);
  assertEquals((await post(first, `${join}&epoch=${plan.epoch}`)).status, 200);
  await until(
    "no partition moves",
    async () => JSON.parse((await first.ask("/v1/status")).text).moves === null,
  );
  const state = JSON.parse((await first.ask(`/v1/status?node=${second.node.id}`)).text);
  assertEquals([state.address, state.members], [second.node.address, 2]);
  const nobody = await post(first, `/v1/members/join?address=127.0.0.1:${freePorts(1)[0]}`);
  assertMatch(nobody.text, /"code":"unreachable".*"definite":true/);
  const unknown = await post(first, "/v1/members/leave?node=nobody");
  assertMatch(unknown.text, /nobody is not a member; the members are /);
  for (const query of ["", "?machine=", "?machine=localhost:3001", `?node=${second.node.id},`]) {
    assertEquals((await post(first, `/v1/members/leave${query}`)).status, 400);
  }
  for (const all of ["machine=localhost", `node=${first.node.id},${second.node.address}`]) {
    assertMatch((await first.ask(`/v1/members/leave?${all}`)).text, /"last-member"/);
  }
  const risky = await post(first, `/v1/members/leave?node=${second.node.address}`);
  assertMatch(risky.text, /"code":"unconfirmed".*only 1 copy/);
  await until("the member may leave", async () => {
    const left = await post(first, `/v1/members/leave?node=${second.node.address}&confirmed=true`);
    return left.status === 200;
  });
  assertEquals(
    (await second.node.terminated).reason,
    "this node has left the cluster, and no longer holds data",
  );
});

Deno.test("HTTP: with a secret, users log in over HTTPS, and may do what their role allows", async () => {
  const authority = await newAuthority();
  const certificate = await signedBy(authority, ["localhost"], 1);
  const secrets = [newSecret()];
  await using http = await HttpNode.start({ secrets, http: { port: freePorts(1)[0]!, ...certificate } });
  await using root = await Client.connect(http.node.address, { secrets });
  const password = "a random text of 24 letters";
  for (const role of ["read", "admin"] as const) {
    const rights = { role, prefixes: role === "read" ? ["a"] : [] };
    assertEquals(await root.admin("changeUser", { name: role, rights, password }), { ok: true });
  }
  using browser = Deno.createHttpClient({ caCerts: [authority.certificate] });
  const ask = async (user: string, path: string, method = "GET") => {
    const headers = user === "" ? {} : { authorization: `Basic ${btoa(`${user}:${password}`)}` };
    return (await http.ask(path, { method, headers, client: browser } as RequestInit)).status;
  };
  assertEquals(
    [await ask("", "/healthz"), await ask("", "/v1/status"), await ask("bob", "/v1/status")],
    [200, 401, 401],
  );
  assertEquals([await ask("", "/readyz"), await ask("read", "/metrics")], [200, 200]);
  assertEquals([await ask("", "/metrics"), await ask("bob", "/metrics")], [401, 401]);
  assertEquals([await ask("read", "/v1/status"), await ask("read", "/v1/partitions")], [200, 403]);
  assertEquals([await ask("read", "/v1/keys/a"), await ask("read", "/v1/keys/b")], [404, 403]);
  assertEquals(
    [await ask("read", "/v1/keys/a", "PUT"), await ask("read", "/v1/members/cancel", "POST")],
    [403, 403],
  );
  assertEquals([await ask("admin", "/v1/keys/a", "PUT"), await ask("admin", "/v1/partitions")], [204, 200]);
});

Deno.test("HTTP: the health report warns before any certificate of a chain expires, until it is replaced", async () => {
  const authority = await newAuthority();
  const [short, long] = [
    await signedBy(authority, ["localhost"], 3),
    await signedBy(authority, ["localhost"], 90),
  ];
  const port = freePorts(1)[0]!;
  await using http = await HttpNode.start({ http: { port, ...short } });
  await using client = await Client.connect(http.node.address);
  const warning = async () =>
    (await client.admin("status", {})).health.problems.find(({ code }) => code === "certificate-expires")
      ?.message;
  assertEquals(await warning(), 'the certificate "CN=localhost" in http.certificate expires in 2 days');
  await http.node.renew({ http: { port, ...long } });
  assertEquals(await warning(), undefined);
  await http.node.renew({
    http: { port, ...long, certificate: long.certificate + "\n" + short.certificate },
  });
  assertMatch(await warning() ?? "", /in http.certificate expires in 2 days/);
});

Deno.test("HTTP: a node that the command starts may read its free disk space, and has it in its metrics", async () => {
  using scratch = new Scratch();
  const [port, httpPort] = freePorts(2);
  await using server = new ServerProcess([
    "-p",
    `${port}`,
    "--http-port",
    `${httpPort}`,
    "--storage-path",
    scratch.path,
  ]);
  await server.serving();
  assertMatch(
    await (await fetch(`http://127.0.0.1:${httpPort}/metrics`)).text(),
    /^denamo_disk_free_bytes [1-9]/m,
  );
});

Deno.test("the health report warns before the certificate of a node with only a Redis port expires", async () => {
  using scratch = new Scratch();
  const resp = { port: freePorts(1)[0]!, ...await signedBy(await newAuthority(), ["localhost"], 3) };
  const storage = { path: scratch.path, reserveBytes: 0 };
  await using node = await Node.start({ port: 0, partitions: 4, logLevel: "silent", storage, resp });
  await using client = await Client.connect(node.address);
  const { problems } = await client.admin("health", {});
  assertEquals(problems.map(({ code }) => code), ["certificate-expires", "under-replicated"]);
});

Deno.test("the status lists the Redis port's certificate next to that of the HTTP port, unless they are the same", async () => {
  const authority = await newAuthority();
  const [ofHttp, ofRedis] = await Promise.all(
    [90, 3].map((days) => signedBy(authority, ["localhost"], days)),
  );
  for (
    const [files, settings, warning] of [
      [{}, ["http.certificate"], undefined],
      [ofHttp, ["http.certificate"], undefined],
      [
        ofRedis,
        ["http.certificate", "resp.certificate"],
        'the certificate "CN=localhost" in resp.certificate expires in 2 days',
      ],
    ] as const
  ) {
    using scratch = new Scratch();
    const [httpPort, redisPort] = freePorts(2) as [number, number];
    const ports = { http: { port: httpPort, ...ofHttp }, resp: { port: redisPort, ...files } };
    const storage = { path: scratch.path, reserveBytes: 0 };
    await using node = await Node.start({ port: 0, partitions: 4, logLevel: "silent", storage, ...ports });
    await using client = await Client.connect(node.address);
    const { certificates, health } = await client.admin("status", {});
    assertEquals(certificates.map(({ setting }) => setting), [...settings]);
    assertEquals(health.problems.find(({ code }) => code === "certificate-expires")?.message, warning);
  }
});

Deno.test("an HTTP body waits for its memory, and a client that holds it without reading is disconnected", async () => {
  const { clock } = fake();
  const memory = new MemoryBudget(clock);
  using http = await openSecuredPort(undefined, { memory });
  const large = new Uint8Array(memory.maxRequestBytes);
  http.answerWith(async ({ method, body, hold }) => {
    if (method === "PUT") return { status: 200, body: `${(await body("body", large.length)).length}` };
    await hold.take(large.length);
    return { status: 200, body: large };
  });
  using stuck = await connectWithTls(http.port);
  await stuck.write(new TextEncoder().encode("GET /a HTTP/1.1\r\nHost: a\r\n\r\n"));
  await until("the read waits for memory", () => memory.status().waiting === 1);
  await clock.advance(1);
  const answer = http.fetch("/a", { method: "PUT", body: large });
  await until("the body waits", () => memory.status().waiting === 1);
  assertEquals(memory.status().usedBytes - memory.connectionBytes, large.length);
  await clock.advance(20_000);
  assertEquals([await (await answer).text(), memory.status().refused], [`${large.length}`, 1]);
  await until("all bytes are back", () => memory.status().usedBytes === memory.connectionBytes);
});
