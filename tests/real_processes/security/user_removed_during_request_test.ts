/**
 * Removes a user while that user's HTTP request is in flight. A write that has not yet started must not be executed,
 * and the user's idle connections must be closed.
 */

import { once } from "node:events";
import { connect } from "node:net";
import { Admission } from "../../../actors/kv/admission.ts";
import { Coalescer } from "../../../actors/kv/coalescer.ts";
import { Kv } from "../../../actors/kv/kv.ts";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { freePorts, newSecret, Scratch, until } from "../helpers/harness.ts";

Deno.test.afterEach(removeSubstitutes);

/** Starts a node with the key `k` and the user `ann`. */
async function start(stack: AsyncDisposableStack) {
  const [secrets, password, port] = [[newSecret()], newSecret(), freePorts(1)[0]!];
  const storage = { path: stack.use(new Scratch()).path, reserveBytes: 0, sync: "never" } as const;
  const node = stack.use(
    await Node.start({ secrets, port: 0, partitions: 1, logLevel: "silent", storage, http: { port } }),
  );
  const root = stack.use(await Client.connect(node.address, { secrets }));
  await root.admin("changeUser", { name: "ann", rights: { role: "write", prefixes: [] }, password });
  await root.set("k", "old");
  return {
    remove: () => root.admin("changeUser", { name: "ann", rights: null, password: null }),
    read: async () => new TextDecoder().decode((await root.get("k")).values[0]),
    /** Sends the headers of a request as `ann`. Resolves when the node has answered, or asks for the body. */
    async begin(request: string, body = "") {
      const socket = connect(port, "127.0.0.1");
      stack.defer(() => void socket.destroy());
      let received = "";
      socket.on("data", (bytes) => received += bytes).write(
        `${request}?timeout=60000 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic ${
          btoa(`ann:${password}`)
        }\r\n` +
          (body && `Expect: 100-continue\r\nContent-Length: ${body.length}\r\n`) + "\r\n",
      );
      await once(socket, "data");
      return {
        socket,
        sendBody: () => socket.write(body),
        answer: () => until("the answer", () => /HTTP\/1.1 (204|.*\n$(?<!\r\n))/s.test(received) && received),
      };
    },
  };
}

Deno.test("an HTTP batch or write whose body comes after the removal of its user does not run", async () => {
  await using stack = new AsyncDisposableStack();
  const { begin, remove, read } = await start(stack);
  const requests = [
    await begin("POST /v1/batch", '[{"op":"put","key":"k","value":"new"}]'),
    await begin("POST /v1/batch", '[{"op":"get","key":"k"}]'),
    await begin("PUT /v1/keys/k", "new"),
  ];
  await remove();
  for (const { sendBody, answer } of requests) {
    sendBody();
    assertMatch(`${await answer()}`, /connection: close.*"forbidden".*"definite":true/s);
  }
  assertEquals(await read(), "old");
});

Deno.test("the idle HTTP connection of a removed user ends", async () => {
  await using stack = new AsyncDisposableStack();
  const { begin, remove } = await start(stack);
  const { socket } = await begin("GET /v1/keys/k");
  await remove();
  await until("the end of the connection", () => socket.readableEnded);
});

/** Each function holds the calls at one place, and passes `onHeld` a function that lets a call go on. */
const WAITS: Record<string, (onHeld: (release: () => void) => void) => void> = {
  "its turn in a batch": (onHeld) =>
    substituteMethod(Kv.prototype, "submit", (submit) =>
      function (this: Kv, ...args) {
        onHeld(() => submit.apply(this, args));
      }),
  "a permit"(onHeld) {
    substituteMethod(Admission.prototype, "tryEnter", () => () => false);
    substituteMethod(Admission.prototype, "wait", () => (_, begin) => onHeld(begin));
  },
  "its key": (onHeld) =>
    substituteMethod(Coalescer.prototype, "join", () =>
      function (this: Coalescer, _, call) {
        onHeld(() => this.onReady(call));
        return false;
      }),
};

for (const [what, hold] of Object.entries(WAITS)) {
  Deno.test(`an HTTP write that waits for ${what} while its user is removed does not run`, async () => {
    await using stack = new AsyncDisposableStack();
    const { begin, remove, read } = await start(stack);
    const { sendBody, answer } = await begin("POST /v1/batch", '[{"op":"put","key":"k","value":"new"}]');
    sendBody();
    const release = await new Promise<() => void>(hold);
    removeSubstitutes();
    await remove();
    release();
    assertMatch(`${await answer()}`, /"forbidden"/);
    assertEquals(await read(), "old");
  });
}
