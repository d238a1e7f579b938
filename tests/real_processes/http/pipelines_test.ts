/**
 * Tests that every HTTP request that runs gets its answer: if the client closes its sending side, pipelines thousands
 * of requests, or follows them with an invalid one.
 */

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectWithTls } from "node:tls";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { refuseIfStale } from "../../../net/http/http_message.ts";
import { type Answerer, HttpPort } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { Node } from "../../../net/server/node.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts, Scratch, sleep, until } from "../helpers/harness.ts";

const MIB = 1024 * 1024;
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
