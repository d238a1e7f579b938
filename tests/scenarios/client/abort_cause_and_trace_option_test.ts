/**
 * Checks two options for every call of the client. An aborted call must reject with the signal's reason as its `cause`,
 * and the `trace` function given to `connect` must be invoked once per call and never for background work.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import type { Client } from "../../../net/client/client.ts";
import type { CallOptions } from "../../../net/client/client_options.ts";
import { BatchError, type DenamoError } from "../../../net/client/errors.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { failureOf, nodeName, onStage, others } from "../helpers/stage.ts";

type Call = (client: Client, options: CallOptions) => Promise<unknown>;

/** More keys than a batch sends at once. */
const KEYS = others(150).map((n) => `many:${n}`);

/** The calls for which the nodes record spans. */
const KEY_CALLS: Readonly<Record<string, Call>> = {
  get: (client, options) => client.get("get", options),
  set: (client, options) => client.set("set", 1, options),
  put: (client, options) => client.put("put", 1, options),
  delete: (client, options) => client.delete("delete", options),
  getMany: (client, options) => client.getMany(KEYS, options),
  setMany: (client, options) => client.setMany(KEYS.map((key) => [key, 1]), options),
  deleteMany: (client, options) => client.deleteMany(KEYS, options),
  update: (client, options) => client.update("update", () => "v", { ...options, merge: String }),
  compareAndSet: (client, options) => client.compareAndSet("compareAndSet", 1, options),
  updateAtomically: (client, options) => client.updateAtomically("updateAtomically", () => 1, options),
  increment: (client, options) => client.increment("increment", 1, options),
  commit: (client, options) => client.atomic().set("commit", 1).set("commit too", 1).commit(options),
  transact: (client, options) =>
    client.transact((tx) => tx.get("transact").then(() => tx.set("transact too", 1)), options),
  linearizableGetMany: (client, options) =>
    client.getMany(KEYS.slice(0, 2), { ...options, linearizable: true }),
  lock: (client, options) => client.lock("lock", options).then((lock) => lock.release()),
};
const CALLS: Readonly<Record<string, Call>> = {
  ...KEY_CALLS,
  list: (client, options) => Array.fromAsync(client.list({ ...options, prefix: "{tag}" })),
  keys: (client, options) => Array.fromAsync(client.keys(options)),
  ping: (client, options) => client.ping(options),
  admin: (client, options) => client.admin("status", {}, options),
};
const ABORTABLE_CALLS: Readonly<Record<string, Call>> = {
  ...CALLS,
  watch: (client, options) => Array.fromAsync(client.watch("watch", options)),
};

const REASON = new Error("the visitor has left");

function assertAborted(name: string, error: DenamoError): void {
  const errorsOfKeys = error instanceof BatchError ? error.results as DenamoError[] : [];
  for (const { code, cause } of [error, ...errorsOfKeys]) {
    assertEquals([name, code, cause === REASON], [name, "aborted", true]);
  }
}

Deno.test("every call with an aborted signal rejects with the signal's reason as its cause", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    const signal = AbortSignal.abort(REASON);
    for (const [name, call] of Object.entries(ABORTABLE_CALLS)) {
      assertAborted(name, await failureOf(call(client, { signal })));
    }
    assertAborted("connect", await failureOf(cluster.connect({ signal })));
  }));

Deno.test("every call that is aborted in flight, or behind an earlier call, has the signal's reason as its cause", () =>
  onStage({ nodes: 1 }, async ({ cluster, world, sleep }) => {
    const client = await cluster.connect();
    const connect: Call = (_, { signal }) => cluster.connect({ signal: signal! });
    for (const [name, call] of Object.entries({ ...ABORTABLE_CALLS, connect })) {
      const controller = new AbortController();
      world.pauseNode(nodeName(0));
      const failures = others(2).map(() => failureOf(call(client, { signal: controller.signal })));
      await sleep(10);
      controller.abort(REASON);
      for (const error of await Promise.all(failures)) assertAborted(name, error);
      world.resumeNode(nodeName(0));
      await sleep(2_000);
    }
  }));

Deno.test("a call that is aborted between two retries has the signal's reason as its cause", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    const client = await cluster.connect({ to: [0], failFast: false });
    await Promise.all([cluster.stop(1), cluster.stop(2)]);
    await sleep(10_000);
    const controller = new AbortController();
    const failure = failureOf(
      client.get("k", { linearizable: true, signal: controller.signal, timeoutMs: 60_000 }),
    );
    await sleep(3_000);
    controller.abort(REASON);
    const error = await failure;
    assertAborted("get", error);
    assertMatch(error.message, /before the request was sent/);
  }));

Deno.test("an error that no signal has caused has no cause", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const client = await cluster.connect();
    assert(!("cause" in await failureOf(client.get(""))));
  }));

const traceIdOf = (n: number) => `${n + 1}`.padStart(32, "0");
const traceparentOf = (n: number) => `00-${traceIdOf(n)}-${"ab".repeat(8)}-01`;

Deno.test("every call asks the trace function once, synchronously, and in the caller's async context", () =>
  onStage({ nodes: 1 }, async ({ cluster, sleep }) => {
    const storage = new AsyncLocalStorage<string>();
    const returned: (string | undefined)[] = [];
    const trace = () => {
      returned.push(storage.getStore());
      return storage.getStore();
    };
    const [client, observer] = [await cluster.connect({ trace }), await cluster.connect()];
    for (const [n, [name, call]] of Object.entries(CALLS).entries()) {
      const running = storage.run(traceparentOf(n), () => call(client, {}));
      assertEquals(returned.splice(0), [traceparentOf(n)], name);
      await running;
      assertEquals(returned, [], name);
      const spans = await observer.admin("trace", { id: traceIdOf(n) });
      assertEquals(spans.length > 0, name in KEY_CALLS, name);
      await sleep(2_000); // a node records only a limited number of traces per second
    }
  }));

Deno.test("no call with a trace of its own asks the trace function", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    let asked = 0;
    const client = await cluster.connect({ trace: () => traceparentOf(++asked) });
    for (const call of Object.values(CALLS)) await call(client, { trace: traceparentOf(0) });
    assertEquals(asked, 0);
  }));

Deno.test("retries, watches, lock renewals and other background work do not ask the trace function", () =>
  onStage({ nodes: 3 }, async ({ cluster, sleep }) => {
    let asked = 0;
    const client = await cluster.connect({ failFast: false, trace: () => traceparentOf(++asked) });
    const watch = client.watch("k");
    const states = Array.fromAsync(watch);
    const lock = await client.lock("l", { ttlMs: 3_000 });
    await sleep(30_000);
    assertEquals(lock.signal.aborted, false);
    await lock.release();
    assertEquals(asked, 1, "only the call of lock asks");

    await Promise.all([cluster.stop(1), cluster.stop(2)]);
    const retried = client.get("k", { linearizable: true, timeoutMs: 60_000 });
    await sleep(5_000);
    await cluster.start(1);
    await retried;
    await watch.return!();
    await states;
    assertEquals(asked, 2, "the retried call asks once");
  }));

const USELESS_TRACES: Readonly<Record<string, () => unknown>> = {
  "returns undefined": () => undefined,
  "returns null": () => null,
  "returns malformed text": () => "not a traceparent",
  "returns the all-zero ids of an inactive span": () => `00-${"0".repeat(32)}-${"0".repeat(16)}-00`,
  "throws": () => {
    throw new Error("there is no current request");
  },
};

for (const [behaviour, trace] of Object.entries(USELESS_TRACES)) {
  Deno.test(`every call succeeds if the trace function ${behaviour}`, () =>
    onStage({ nodes: 1 }, async ({ cluster }) => {
      const client = await cluster.connect({ trace: trace as () => string });
      for (const call of Object.values(CALLS)) await call(client, {});
    }));
}

Deno.test("connect rejects a trace option that is not a function", () =>
  onStage({ nodes: 1 }, async ({ cluster }) => {
    const error = await failureOf(cluster.connect({ trace: traceparentOf(0) as never }));
    assertMatch(error.message, /bad-request: connect: trace: expected a function/);
  }));
