/**
 * Tests that every HTTP request that runs gets its answer: if the client closes its sending side, pipelines thousands
 * of requests, or follows them with an invalid one.
 */

import { once } from "node:events";
import { setImmediate } from "node:timers";
import { connect, type Socket } from "node:net";
import { connect as connectWithTls } from "node:tls";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { refuseIfStale } from "../../../net/http/http_message.ts";
import { type Answerer, HttpPort } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { Node } from "../../../net/server/node.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts, Scratch, sleep, until } from "../helpers/harness.ts";

const MIB = 1024 * 1024;
/** How often the tests of races run. The environment variable `RACE_RUNS` raises it. */
const RACE_RUNS = Number(Deno.env.get("RACE_RUNS") ?? 6);
/** The headers with which a client offers to switch to HTTP/2. */
const UPGRADE = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n";
const authority = await newAuthority();
const certified = await signedBy(authority, ["127.0.0.1"], 1);

/** A connection that stays open for reading after `end`. */
class RawClient {
  readonly socket: Socket;
  /** Resolves when the server has closed its side. */
  readonly ended: Promise<unknown>;
  received = "";

  constructor(port: number, usesTls: boolean) {
    const target = { host: "127.0.0.1", port, allowHalfOpen: true };
    this.socket = usesTls ? connectWithTls({ ...target, ca: authority.certificate }) : connect(target);
    this.socket.on("data", (bytes) => this.received += bytes);
    this.ended = once(this.socket, "end").catch(() => {});
  }

  /** Sends the last bytes, closes the sending side, and returns the statuses of all answers. */
  async finish(text: string): Promise<number[]> {
    this.socket.write(text, () => this.socket.end());
    return await this.statuses();
  }

  async statuses(): Promise<number[]> {
    await this.ended;
    this.socket.destroy();
    return [...this.received.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, status]) => Number(status));
  }
}

const post = (path: string, body = "") =>
  `POST ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
const pathsUpTo = (count: number) => Array.from({ length: count }, (_, at) => `/${at}`);
const pipelineOf = (count: number) => pathsUpTo(count).map((path) => post(path, "x")).join("");

for (const [usesTls, hasUsers] of [[false, false], [false, true], [true, true]] as const) {
  const kind = `${usesTls ? "HTTPS" : "HTTP"} ${hasUsers ? "with" : "without"} logins`;

  /** Opens a port that records the paths of the requests that run. By default, it answers each with its path. */
  const openPort = async (
    answer: Answerer = ({ target }) => ({ status: 200, body: `<${target}>` }),
    mib = 64,
  ) => {
    const [port] = freePorts(1) as [number];
    const memory = new MemoryBudget(new RealClock(), mib * MIB);
    const http = await HttpPort.open({ port, ...usesTls && certified }, idleNode({ hasUsers, memory }));
    const paths: string[] = [];
    http.attach(async (request) => {
      request.onLogin?.(() => false);
      await request.body("body", MIB);
      paths.push(request.target);
      return await answer(request);
    });
    return {
      http,
      memory,
      paths,
      dial: () => new RawClient(port, usesTls),
      [Symbol.dispose]: () => http.close(),
    };
  };

  Deno.test(`${kind}: a pipeline of 500 requests is answered in order, and few of them are in memory at once`, async () => {
    let mostWaiting = 0;
    using port: Awaited<ReturnType<typeof openPort>> = await openPort(({ target }) => {
      mostWaiting = Math.max(mostWaiting, port.http.waiting);
      const padding = target.endsWith("00") ? " ".repeat(MIB) : "";
      return { status: 200, body: `<${target}>${padding}` };
    });
    const client = port.dial();
    await client.finish(pipelineOf(500));
    assertEquals(client.received.match(/(?<=<)\/\d+/g), pathsUpTo(500));
    assert(mostWaiting <= 64, `${mostWaiting} requests have waited`);
  });

  Deno.test(`${kind}: requests before an invalid or incomplete one get their answers, and the error comes last`, async () => {
    using port = await openPort(async () => {
      await sleep(5);
      return { status: 204 };
    });
    for (const bad of ["no request\r\n\r\n", post("/cut", "abc").slice(0, -1)]) {
      assertEquals(await port.dial().finish(pipelineOf(3) + bad), [204, 204, 204, 400], bad);
      assertEquals(port.paths.splice(0), pathsUpTo(3));
    }
    assertEquals(await port.dial().finish("GET /no-host HTTP/1.1\r\n\r\nno request\r\n\r\n"), [400]);
    assertEquals(await port.dial().finish(`${pipelineOf(3)}GET /cut HT`), [204, 204, 204]);
    assertEquals(await port.dial().finish(post("/cut", "abc").slice(0, -1)), [400]);
    await until("closed connections", () => port.http.pool.count() === 0);
    await until("released memory", () => port.memory.status().usedBytes === 0);
  });

  Deno.test(`${kind}: requests behind one with Upgrade get their own answers, wherever the input is split`, async () => {
    using port = await openPort();
    const upgrading = (request: string) => request.replace("Host:", `${UPGRADE}Host:`);
    const requests = pathsUpTo(61).map((path, at) => {
      const request = post(path, at % 2 === 0 ? "" : post("/body"));
      return at % 5 < 2 ? upgrading(request) : request;
    });
    const chunked = "POST /61 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n";
    const pipeline = [...requests, upgrading(chunked)].join("");
    for (let run = 0; run < RACE_RUNS; run++) {
      const random = new SimulatedRandom(`${run}`);
      const client = port.dial();
      client.socket.setNoDelay();
      const maxBytes = [pipeline.length, 1_500, 150][run % 3]!;
      for (let at = 0; at < pipeline.length;) {
        const part = pipeline.slice(at, at + 1 + random.integer(maxBytes));
        await new Promise((resolve) => client.socket.write(part, () => setImmediate(resolve)));
        at += part.length;
      }
      await client.finish(post("/62"));
      assertEquals(client.received.match(/(?<=<)\/\w+/g), pathsUpTo(63), `run ${run}`);
      assertEquals(port.paths.splice(0), pathsUpTo(63), `run ${run}`);
    }
  });

  Deno.test(`${kind}: CONNECT is refused after the answers to earlier requests, and nothing behind it runs`, async () => {
    using port = await openPort();
    for (let run = 0; run < RACE_RUNS; run++) {
      const count = run % 40;
      const length = run % 2 === 0 ? "" : "Content-Length: 5\r\n";
      const tunnel = `CONNECT localhost:1 HTTP/1.1\r\nHost: localhost:1\r\n${length}\r\n`;
      const client = port.dial();
      client.socket.write(pipelineOf(count) + tunnel + post("/behind"));
      assertEquals(await client.statuses(), [...Array(count).fill(200), 400]);
      assertEquals(port.paths.splice(0), pathsUpTo(count));
    }
    await until("closed connections", () => port.http.pool.count() === 0);
  });

  Deno.test(`${kind}: a long target gets 414, an invalid host 400, and every response has a date`, async () => {
    using port = await openPort();
    const get = (target: string, host = "a", more = "") =>
      `GET ${target} HTTP/1.1\r\nHost: ${host}\r\n${more}\r\n`;
    const validHosts = ["[::1]:80", "[fe80::1%25eth0]", "my_node.example.:8080", "10.0.0.1", ""];
    const cases: (readonly [string, number])[] = [
      [get(`/${"k".repeat(15_000)}`), 200],
      [get(`/${"k".repeat(20_000)}`), 414],
      [get(`/?${"k".repeat(200_000)}`), 414],
      [get("/", "a", `Cookie: ${"c".repeat(200_000)}\r\n`), 400],
      ["no request\r\n\r\n", 400],
      ...validHosts.map((host) => [get("/", host), 200] as const),
      ...["a b", "a/b", "ann@a", "a:b", "[::1", "a:1:2"].map((host) => [get("/", host), 400] as const),
      ...["http://ann@a/", "http:///"].map((target) => [get(target), 400] as const),
    ];
    for (const [request, status] of cases) {
      const client = port.dial();
      client.socket.write(status === 200 ? request.replace("Host:", "Connection: close\r\nHost:") : request);
      assertEquals(await client.statuses(), [status], request.slice(0, 50));
      assertMatch(client.received, /\r\ndate: \w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT\r\n/i);
    }
    const reused = port.dial();
    reused.socket.write(post("/first", "b".repeat(20_000)));
    await until("the first answer", () => reused.received.includes("</first>"));
    assertEquals(await reused.finish(get(`/${"k".repeat(200_000)}`)), [200, 414]);
  });

  Deno.test(`${kind}: the host of an absolute target replaces the Host header`, async () => {
    using port = await openPort(({ headers, target }) => ({
      status: 200,
      body: `<${headers.host} ${target}>`,
    }));
    const client = port.dial();
    await client.finish(
      ["http://other:81/a?b", "HTTPS://other?b", "/http://other/"].map((url) => post(url)).join(""),
    );
    assertEquals(client.received.match(/<.*?>/g), [
      "<other:81 /a?b>",
      "<other /?b>",
      "<localhost /http://other/>",
    ]);
  });

  Deno.test(`${kind}: input after an invalid request never reaches the parser of another connection`, async () => {
    using port = await openPort();
    const broken = port.dial();
    broken.socket.write(post("/login"));
    await until("the login", () => broken.received.includes("</login>"));
    broken.socket.write("no request\r\n\r\n");
    await broken.ended;
    const other = port.dial();
    other.socket.write(post("/first"));
    await until("the first answer", () => other.received.includes("</first>"));
    assertEquals(await broken.finish(post("/stray")), [200, 400]);
    await until("the end of the broken connection", () => port.http.pool.count() === 1);
    assertEquals(await other.finish(post("/second")), [200, 200]);
    assertEquals(port.paths, ["/login", "/first", "/second"]);
  });

  Deno.test(`${kind}: a pipeline that exceeds the memory ends with 503, after the answers to all that has run`, async () => {
    using port = await openPort(undefined, 0.25);
    const statuses = await port.dial().finish(pipelineOf(100));
    assert(port.paths.length > 1);
    assertEquals(statuses, [...port.paths.map(() => 200), 503]);
  });

  Deno.test(`${kind}: an event stream ends when its client closes the connection`, async () => {
    let openStreams = 0;
    using port = await openPort(() => ({
      status: 200,
      begin() {
        openStreams++;
        return () => openStreams--;
      },
    }));
    const client = port.dial();
    client.socket.write(post("/events"));
    await until("the headers", () => client.received !== "");
    assertEquals(openStreams, 1);
    client.socket.destroy();
    await until("the end of the stream", () => openStreams === 0 && port.http.pool.count() === 0);
  });

  if (hasUsers) continue;

  Deno.test(`${kind}: a write that has waited too long does not run if its client may have left`, async () => {
    const released = Promise.withResolvers<void>();
    using port = await openPort(async (request) => {
      if (request.target === "/0") await released.promise;
      else refuseIfStale(request);
      return { status: 204 };
    });
    const [halfClosed, deep, waiting] = [port.dial(), port.dial(), port.dial()];
    const ends = [halfClosed.finish(pipelineOf(2)), deep.finish(pipelineOf(200))];
    waiting.socket.write(pipelineOf(2));
    await until("the first requests", () => port.paths.length === 3);
    await sleep(LIMITS.defaultDeadlineMs + 100);
    released.resolve();
    for (const statuses of await Promise.all(ends)) assertEquals(statuses.slice(0, 2), [204, 503]);
    await until("both answers", () => waiting.received.split("HTTP/1.1").length === 3);
    assertEquals(await waiting.finish(""), [204, 204]);
  });
}

for (const usesTls of [false, true]) {
  Deno.test(`${usesTls ? "with" : "without"} TLS, HTTP and Redis clients that close their sending side get their sums`, async () => {
    using scratch = new Scratch();
    const [httpPort, redisPort] = freePorts(2) as [number, number];
    await using _ = await Node.start({
      port: 0,
      partitions: 4,
      logLevel: "silent",
      storage: { path: scratch.path, reserveBytes: 0 },
      http: { port: httpPort, ...usesTls && certified },
      resp: { port: redisPort },
    });
    for (let sum = 1; sum <= 5; sum++) {
      const client = new RawClient(httpPort, usesTls);
      assertEquals(await client.finish(post("/v1/increment/k")), [200]);
      assertMatch(client.received, new RegExp(`"sum":${sum},`));
    }
    const redis = new RawClient(redisPort, usesTls);
    await redis.finish("INCR k\r\nINCR k\r\n");
    assertEquals(redis.received, ":6\r\n:7\r\n");
  });
}
