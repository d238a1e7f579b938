/**
 * Tests the HTTP port with more connections and uploads than its memory budget allows. The port must account for their
 * memory, delay or reject the excess, and answer every request.
 */

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectWithTls, createSecureContext } from "node:tls";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { ownHeap } from "../../../cli/common/garbage.ts";
import { type Answerer, HttpPort } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { RealClock } from "../../../storage/env/real/clock.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, ROOT, Scratch, until } from "../helpers/harness.ts";

const MIB = 1024 * 1024;
const authority = await newAuthority();
const certified = await signedBy(authority, ["127.0.0.1"], 1);
const secureContext = createSecureContext({ ca: authority.certificate });

Deno.test("each of 1,500 simultaneous fetches of a user gets an answer, and their connections count as memory", async () => {
  const [port] = freePorts(1);
  const flags = ["--http-port", `${port}`, "--memory", "320", "--partitions", "4"];
  // On a very busy machine, this client needs more than five seconds for its side of the handshakes.
  using scratch = new Scratch();
  const preload = `import { LIMITS } from "${ROOT}storage/util/limits.ts"; LIMITS.handshakeMs = 25_000;`;
  Deno.writeTextFileSync(`${scratch.path}/preload.js`, preload);
  const runtimeFlags = ["--preload", `${scratch.path}/preload.js`];
  await using fleet = await Fleet.start({ nodes: 1, isSecured: true, flags, runtimeFlags });
  const { ca, authorization } = fleet.security;
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const get = async (key: number) => {
    const response = await fetch(`https://127.0.0.1:${port}/v1/keys/${key}`, {
      client,
      headers: { authorization },
    });
    return `${(await response.json()).error.code}`;
  };
  const codes = await Promise.all(
    Array.from({ length: 1_500 }, (_, key) => get(key).catch(({ cause }) => `${cause}`)),
  );
  assertEquals(
    codes.filter((code) => !["not-found", "overloaded", "timeout"].includes(code)).slice(0, 3),
    [],
  );
  const { usedBytes, maxBytes } = (await fleet.status(0))!.requestMemory;
  assert(usedBytes > MIB && usedBytes < 0.35 * maxBytes, `${usedBytes} of ${maxBytes} bytes`);
});

/** Opens a port whose clients log in. */
async function openPort(stack: DisposableStack, usesTls: boolean, budgetBytes: number, answer: Answerer) {
  const endpoint = { host: "127.0.0.1", port: freePorts(1)[0]! };
  const memory = new MemoryBudget(new RealClock(), budgetBytes);
  const http = await HttpPort.open(
    { ...endpoint, ...usesTls && certified },
    idleNode({ hasUsers: true, memory }),
  );
  stack.defer(() => http.close());
  http.attach((request) => {
    request.onLogin?.(() => false);
    return answer(request);
  });
  /** Sends a request on a new connection, which stays open. */
  const put = (path: string, body: Uint8Array): Socket => {
    const socket = usesTls ? connectWithTls({ ...endpoint, secureContext }) : connect(endpoint);
    stack.defer(() => socket.destroy());
    socket.on("error", () => {}).write(
      `PUT ${path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n\r\n`,
    );
    socket.write(body);
    return socket;
  };
  return { memory, put };
}

async function statusOf(socket: Socket): Promise<number> {
  return Number(`${await once(socket, "data")}`.split(" ")[1]);
}

for (const usesTls of [false, true]) {
  const scheme = usesTls ? "HTTPS" : "HTTP";

  Deno.test(`${scheme}: an idle connection keeps neither the body of its last request nor that of the answer`, async () => {
    using stack = new DisposableStack();
    const buffers: WeakRef<ArrayBufferLike>[] = [];
    const { put } = await openPort(stack, usesTls, 64 * MIB, async (request) => {
      const [received, body] = [
        await request.body("value", MIB),
        new Uint8Array(Number(request.target.slice(1))),
      ];
      buffers.push(new WeakRef(received.buffer), new WeakRef(body.buffer));
      return { status: 200, body };
    });
    for (const answerBytes of [100_000, MIB]) {
      assertEquals(await statusOf(put(`/${answerBytes}`, new Uint8Array(MIB))), 200);
    }
    const heap = ownHeap();
    await until("garbage", () => {
      heap.collect();
      assertEquals(buffers.map((buffer) => buffer.deref()?.byteLength ?? 0), [0, 0, 0, 0]);
      return true;
    });
  });

  Deno.test(`${scheme}: the port does not read an upload that waits for its memory`, async () => {
    using stack = new DisposableStack();
    const [value, granted] = [new Uint8Array(16 * MIB), Promise.withResolvers<void>()];
    const { put } = await openPort(stack, usesTls, 256 * MIB, async ({ target, body }) => {
      if (target === "/waits") await granted.promise;
      return { status: (await body("value", value.length)).length === value.length ? 204 : 400 };
    });
    const waiting = put("/waits", value);
    for (let other = 0; other < 2; other++) assertEquals(await statusOf(put("/", value)), 204);
    assert(waiting.writableLength > 0, "the port has read the whole body");
    granted.resolve();
    assertEquals(await statusOf(waiting), 204);
  });

  Deno.test(`${scheme}: the first bytes of waiting uploads count as memory, and uploads beyond it get 503`, async () => {
    using stack = new DisposableStack();
    const granted = Promise.withResolvers<void>();
    const { put, memory } = await openPort(stack, usesTls, 3 * MIB, async ({ target }) => {
      if (target === "/waits") await granted.promise;
      return { status: 204 };
    });
    const statuses = Array.from({ length: 20 }, () => statusOf(put("/waits", new Uint8Array(200_000))));
    assertEquals(await Promise.race(statuses), 503);
    assertEquals(await statusOf(put("/", new Uint8Array(100))), 204);
    assert(memory.status().usedBytes > MIB);
    granted.resolve();
    assertEquals(new Set(await Promise.all(statuses)), new Set([204, 503]));
    stack.dispose();
    await until("all bytes are back", () => memory.status().usedBytes === 0);
  });
}
