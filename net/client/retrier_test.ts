/** Tests of the client's calls, such as `set` and `update`. Each test decides how the fake coordinators answer. */

import type { GetOutcome, PutOutcome, PutRequest } from "../../actors/messages/coordinator_protocol.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";
import { addressOf, clientOf, cluster, type TestNode } from "../testing/harness.ts";

const CONTEXT = Uint8Array.of(7);
const DONE: PutOutcome = { ok: true, context: Uint8Array.of(8) };

interface Held {
  readonly text: string;
  readonly writtenMs?: number;
  readonly expiresMs?: number;
  readonly contentType?: string;
}

function found(...values: readonly Held[]): GetOutcome {
  return {
    ok: true,
    context: CONTEXT,
    values: values.map(({ text, writtenMs = 0, ...more }) => {
      const value = encodeUtf8(text);
      return { value, crc32c: crc32c(value), writtenMs, ...more };
    }),
  };
}

function failed(code: "overloaded" | "quorum-unmet" | "too-many-siblings", definite = true): PutOutcome {
  return { ok: false, code, message: "why", definite };
}

/** The writes that a node has received. */
function writes(node: TestNode): PutRequest[] {
  return node.heard("coordinator.put") as PutRequest[];
}

Deno.test("set and delete replace all values, and put replaces only those that its context covers", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => DONE;
  const client = await clientOf(simulation, 1);
  const written = await simulation.complete(client.set("k", "v", { ttlMs: 5 }));
  assertEquals(written, { context: Uint8Array.of(8), sloppy: false });
  await simulation.complete(client.delete("k"));
  await simulation.complete(client.delete("k", { context: CONTEXT }));
  await simulation.complete(client.put("k", "v", { context: CONTEXT }));
  await simulation.complete(client.put("k", "v"));
  const shown = writes(node!).map(({ value, context, kind, ttlMs }) =>
    `${value === null ? "delete" : "write"} ${context?.toHex()} ${kind === "set"} ${ttlMs}`
  );
  assertEquals(shown, [
    "write undefined true 5",
    "delete undefined true undefined",
    "delete 07 false undefined",
    "write 07 false undefined",
    "write undefined false undefined",
  ]);
});

Deno.test("get: a merge receives the winner first, texts() returns all values, and expiresMs says when each value expires", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  const get = () => simulation.complete(client.get("k"));
  node!.answers.get = () => found();
  assertEquals([(await get()).bytes(), (await get()).text()], [undefined, undefined]);
  node!.answers.get = () => ({ ...found({ text: "a" }, { text: "b", expiresMs: 99 }), winner: 1 });
  const both = await get();
  assertEquals(
    [both.text(([winner]) => winner), both.texts(), both.expiresMs],
    ["b", ["a", "b"], [null, 99]],
  );
});

Deno.test("calls on one key run one after the other, and calls on different keys at the same time", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const open: (() => void)[] = [];
  node!.answers.put = ({ origin, correlationId }) => {
    const answer = { correlationId, outcome: DONE };
    open.push(() => void node!.system.ref<{ answer: [unknown, void] }>(origin).tell("answer", answer));
    return null;
  };
  const client = await clientOf(simulation, 1);
  const calls = [client.set("k", "1"), client.set("k", "2"), client.get("k"), client.set("other", "3")];
  await simulation.runFor(50);
  assertEquals([writes(node!).length, node!.heard("coordinator.get").length], [2, 0]);
  for (let round = 0; round < 3; round++) {
    for (const answer of open.splice(0)) answer();
    await simulation.runFor(50);
  }
  await simulation.complete(Promise.all(calls));
  assertEquals(writes(node!).map(({ value }) => new TextDecoder().decode(value!)), ["1", "3", "2"]);
});

Deno.test("a call that waits for an earlier call on the same key still ends at its deadline or when it is aborted", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => null;
  const client = await clientOf(simulation, 1);
  const first = client.set("k", "1").catch((error) => error);
  const controller = new AbortController();
  const aborted = client.set("k", "2", { signal: controller.signal }).catch((error) => error);
  const late = client.set("k", "3", { timeoutMs: 100 }).catch((error) => error);
  const before = simulation.now();
  const error: DenamoError = await simulation.complete(late);
  assertEquals([error.code, error.definite, simulation.now() - before < 150], ["timeout", true, true]);
  controller.abort();
  assertEquals((await simulation.complete(aborted)).code, "aborted");
  await simulation.complete(first);
  assertEquals(writes(node!).length, 1);
});

Deno.test("a write that fails for a temporary reason is retried with the same request id", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const outcomes = [failed("overloaded"), failed("overloaded", false), failed("overloaded"), DONE];
  node!.answers.put = () => outcomes.shift()!;
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.set("k", "v"));
  const sent = writes(node!);
  assertEquals(sent.map(({ attempt = 0 }) => attempt), [0, 0, 256, 512]);
  assertEquals(new Set(sent.map(({ requestId }) => requestId)).size, 1);
});

Deno.test("update(): if the write definitely failed, the client reads the key again and calls `change` again", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  let reads = 0;
  node!.answers.get = () => found({ text: `${++reads}` });
  const outcomes = [failed("too-many-siblings"), failed("overloaded"), DONE];
  node!.answers.put = () => outcomes.shift()!;
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.update("k", (count) => `${count}!`, { merge: String }));
  const sent = writes(node!);
  assertEquals(sent.map(({ value }) => new TextDecoder().decode(value!)), ["1!", "2!", "3!"]);
  assertEquals(new Set(sent.map(({ requestId }) => requestId)).size, 3);
});

Deno.test("update: if the outcome of its write is unknown, it retries the same write, and does not call `change` again", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.get = () => found({ text: "100" });
  const outcomes = [failed("overloaded", false), failed("quorum-unmet")];
  node!.answers.put = () => outcomes.shift()!;
  const client = await clientOf(simulation, 1);
  let merges = 0;
  const merge = () => `${++merges}`;
  const error = await assertRejects(
    () => simulation.complete(client.update("k", merge, { merge: String })),
    DenamoError,
  );
  assertEquals([merges, error.code, error.definite], [1, "quorum-unmet", false]);
  assertMatch(error.message, /may have taken effect anyway/);
  const [first, second] = writes(node!);
  assertEquals([first!.requestId, second!.attempt], [second!.requestId, 256]);
});

Deno.test("update: the result is sloppy if only its read was", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => DONE;
  const client = await clientOf(simulation, 1);
  for (const sloppy of [true, false]) {
    node!.answers.get = () => ({ ...found(), sloppy });
    assertEquals(
      (await simulation.complete(client.update("k", () => "v", { merge: String }))).sloppy,
      sloppy,
    );
  }
});

Deno.test("update: the new value expires when the last of the replaced values would have expired, unless a ttl is given", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => DONE;
  const client = await clientOf(simulation, 1);
  const [short, long, never] = [{ text: "a", expiresMs: 5 }, { text: "b", expiresMs: 9 }, { text: "c" }];
  const cases = [
    [found(short, long), {}, { expiresMs: 9 }],
    [found(short, never), {}, {}],
    [found(), {}, {}],
    [found(short), { ttlMs: 1_000 }, { ttlMs: 1_000 }],
    [found(short), { ttlMs: null }, {}],
  ] as const;
  for (const [read, options, expected] of cases) {
    node!.answers.get = () => read;
    await simulation.complete(client.update("k", () => "v", { ...options, merge: () => "" }));
    const { ttlMs, expiresMs } = writes(node!).at(-1)!;
    assertEquals({ ...(ttlMs && { ttlMs }), ...(expiresMs && { expiresMs }) }, { ...expected });
  }
});

Deno.test("update: the new value keeps the content type of the replaced values if they all have the same one", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => DONE;
  const client = await clientOf(simulation, 1);
  const [first, same] = ["a", "b"].map((text) => ({ text, contentType: "text/plain" })) as [Held, Held];
  const other = { text: "c", contentType: "image/png" };
  const cases = [
    [found(first, same), "text/plain"],
    [found(first, other), undefined],
    [found(first, { text: "d" }), undefined],
    [found({ text: "d" }, first), undefined],
    [found(), undefined],
  ] as const;
  for (const [read, expected] of cases) {
    node!.answers.get = () => read;
    await simulation.complete(client.update("k", () => "v", { merge: () => "" }));
    assertEquals(writes(node!).at(-1)!.contentType, expected);
  }
});

/** A function for each kind of call. The name of the function has to be in the stack of the error. */
const CALLERS: Readonly<Record<string, (client: Awaited<ReturnType<typeof clientOf>>) => Promise<unknown>>> =
  {
    get: async function callerOfGet(client) {
      return await client.get("k");
    },
    set: async function callerOfSet(client) {
      return await client.set("k", "v");
    },
    delete: async function callerOfDelete(client) {
      return await client.delete("k");
    },
    put: async function callerOfPut(client) {
      return await client.put("k", "v");
    },
    update: async function callerOfUpdate(client) {
      return await client.update("k", () => "v", { merge: String });
    },
    ping: async function callerOfPing(client) {
      return await client.ping();
    },
    admin: async function callerOfAdmin(client) {
      return await client.admin("status", {});
    },
  };

for (const [verb, caller] of Object.entries(CALLERS)) {
  Deno.test(`the stack of an error from ${verb} contains the caller's line`, async () => {
    const { simulation } = await cluster(1);
    const client = await clientOf(simulation, 1);
    simulation.killNode("n1");
    const error = await simulation.complete(caller(client).catch((error) => error));
    assert(error instanceof DenamoError);
    assertMatch(error.stack!, new RegExp(`callerOf${verb}.*retrier_test\\.ts:\\d+`, "i"));
  });
}

Deno.test("an unknown option is refused, and the error suggests the option that was probably meant", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  const misspelt = (options: object) => options;
  const cases: readonly [() => Promise<unknown>, RegExp][] = [
    [() => client.set("k", "v", misspelt({ ttl: 1_000 })), /set has no option ttl; did you mean ttlMs\?/],
    [
      () => Client.connect("a:1", misspelt({ zonne: "west" })),
      /connect has no option zonne; did you mean zone\?/,
    ],
    [() => client.get("k", misspelt({ timeout: 1 })), /get has no option timeout; did you mean timeoutMs\?/],
    [
      () => client.delete("k", misspelt({ ttlMs: 5 })),
      /delete has no option ttlMs; it knows timeoutMs, signal, trace, w/,
    ],
    [
      () => client.put("k", "v", misspelt({ contxt: CONTEXT })),
      /put has no option contxt; did you mean context\?/,
    ],
    [
      () => client.update("k", () => "v", { merge: String, ...misspelt({ TTLMS: 5 }) }),
      /update has no option TTLMS; did you mean ttlMs/,
    ],
    [() => client.ping(misspelt({ toString: 5 })), /ping has no option toString/],
    [
      () => client.admin("status", {}, misspelt({ signl: 5 })),
      /admin has no option signl; did you mean signal/,
    ],
    [
      () => client.set("k", "v", 1_000 as unknown as object),
      /the options of set must be an object, not number/,
    ],
  ];
  for (const [call, message] of cases) {
    const error = await assertRejects(() => simulation.complete(call()), DenamoError);
    assertEquals([error.code, error.definite], ["bad-request", true]);
    assertMatch(error.message, message);
  }
  assertEquals(node!.seen, []);
});

Deno.test("`put` and `delete` accept a read result as their options and use its context; `set` refuses a read result", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.get = () => found({ text: "old" });
  const client = await clientOf(simulation, 1);
  const read = await simulation.complete(client.get("k"));
  await simulation.complete(client.put("k", "v", read));
  await simulation.complete(client.delete("k", read));
  assertEquals(writes(node!).map(({ context }) => context), [CONTEXT, CONTEXT]);
  await assertRejects(() => simulation.complete(client.set("k", "v", read as object)), DenamoError);
});

Deno.test("update: an async change function is refused, and the process does not crash if the function's promise rejects", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  for (const merge of [async () => await "v", () => Promise.reject(new Error("in merge"))]) {
    const error = await assertRejects(
      () => simulation.complete(client.update("k", merge as unknown as () => string, { merge: String })),
      TypeError,
    );
    assertMatch(error.message, /change must not be async/);
  }
  await simulation.complete(client.set("k", "v")); // the key is not blocked
  assertEquals(writes(node!).length, 1);
});

Deno.test("a write is not retried after `overloaded` if less time is left than the refusal took", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = ({ origin, correlationId }) => {
    const refuse = () =>
      node!.system.ref<{ answer: [unknown, void] }>(origin).tell("answer", {
        correlationId,
        outcome: failed("overloaded"),
      });
    node!.environment.clock.after(3_000, () => void refuse());
    return null;
  };
  const client = await clientOf(simulation, 1);
  const error = await assertRejects(() => simulation.complete(client.put("k", "v")), DenamoError);
  assertEquals([error.code, error.definite, writes(node!).length], ["overloaded", true, 1]);
});

/** A client with `failFast: false`. Its node fails writes with `first`, and then with `quorum-unmet` for ever. */
async function inOutage(...first: PutOutcome[]) {
  const { simulation, nodes: [node] } = await cluster(1);
  const times: number[] = [];
  node!.answers.put = () => {
    times.push(simulation.now());
    return first.shift() ?? failed("quorum-unmet");
  };
  const options = { environment: simulation.environment("c"), failFast: false };
  const client = await simulation.complete(Client.connect(addressOf(1), options));
  const put = (key: string, options = {}): Promise<DenamoError> =>
    assertRejects(() => client.put(key, "v", options), DenamoError);
  return { simulation, client, times, put };
}

Deno.test("in an outage, the pauses grow and vary, and the call reports its cause and its doubt by its deadline", async () => {
  const { simulation, times, put } = await inOutage(failed("quorum-unmet", false));
  const error = await simulation.complete(put("k", { timeoutMs: 20_000 }));
  assertEquals([error.code, error.definite, error.isTemporary], ["quorum-unmet", false, true]);
  const tookMs = simulation.now() - times[0]!;
  assert(tookMs > 18_800 && tookMs < 20_000, `${tookMs}`);
  const pauses = times.slice(1).map((at, index) => at - times[index]!);
  const [min, max] = [Math.min(...pauses.slice(4)), Math.max(...pauses)];
  assert(pauses[0]! < 120 && min >= 500 && max - min > 250, `${pauses}`);
});

Deno.test("with failFast: false, a failure that waiting cannot mend is not repeated", async () => {
  const { simulation, times, put } = await inOutage(failed("too-many-siblings"));
  const error = await simulation.complete(put("k"));
  assertEquals([error.code, error.isTemporary, times.length], ["too-many-siblings", false, 1]);
});

Deno.test("close and an abort end a pause at once, and the call stays in doubt", async () => {
  for (const code of ["closed", "aborted"]) {
    const { simulation, client, put } = await inOutage(failed("quorum-unmet", false));
    const controller = new AbortController();
    const call = put("k", { signal: controller.signal });
    await simulation.runFor(2_000);
    if (code === "closed") await client.close();
    else controller.abort();
    const error = await simulation.complete(call, 0);
    assertEquals([error.code, error.definite], [code, false]);
  }
});

Deno.test("in an outage, a client repeats a few hundred calls per second, however many fail", async () => {
  const { simulation, times, put } = await inOutage();
  await simulation.complete(Promise.all(Array.from({ length: 3_000 }, (_, n) => put(`k${n}`))));
  const perSecond = (times.length - 3_000) / 5;
  assert(perSecond > 100 && perSecond < 500, `${perSecond}`);
});

Deno.test("after an abort or close, a set waits for its lease or its refusal, and is not sent again", async () => {
  const late = { ...failed("overloaded"), isLate: true };
  for (const code of ["closed", "aborted"]) {
    for (const answer of [null, late, failed("quorum-unmet")]) {
      const { simulation, nodes } = await cluster(2);
      const options = { environment: simulation.environment("c") };
      const client = await simulation.complete(Client.connect([addressOf(1), addressOf(2)], options));
      await simulation.runFor(100);
      const controller = new AbortController();
      for (const node of nodes) {
        node.answers.put = () => {
          if (code === "closed") void client.close();
          else controller.abort();
          return answer;
        };
      }
      const call = client.set("k", "v", { signal: controller.signal });
      const error = await assertRejects(() => simulation.complete(call, 1_100), DenamoError);
      const isLeased = nodes.flatMap((node) =>
        writes(node).map(({ createBy }) => node.environment.clock.now() < createBy!)
      );
      assertEquals([error.code, error.definite, isLeased], [code, answer !== null, [answer !== null]]);
      await simulation.complete(client.close(), 0);
    }
  }
});

Deno.test("a call that is refused after one of its attempts or keys may have written ends as `timeout`, in doubt", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  const options = { timeoutMs: 500 };
  const endAfter = async (first: PutOutcome, call: () => Promise<unknown>) => {
    const outcomes = [first];
    node!.answers.put = () => outcomes.pop() ?? failed("overloaded");
    const { code, definite } = await assertRejects(() => simulation.complete(call()), DenamoError);
    return [code, definite];
  };
  const set = () => client.set("k", "v", options);
  const deleteMany = () => client.deleteMany(["a", "b"], options);
  assertEquals(await endAfter(failed("overloaded", false), set), ["timeout", false]);
  assertEquals(await endAfter(DONE, deleteMany), ["timeout", false]);
  assertEquals(await endAfter(failed("overloaded"), deleteMany), ["overloaded", true]);
});

Deno.test("a write that is sent again with a longer lease does not wait for the client's backlog again", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  const outcomes = [{ ...failed("overloaded"), isLate: true }];
  node!.answers.put = () => outcomes.pop() ?? DONE;
  const ended: number[] = [];
  await simulation.complete(
    Promise.all(Array.from({ length: 500 }, (_, at) => client.set(`k${at}`, "v").then(() => ended.push(at)))),
  );
  assert(ended.indexOf(0) < 100, `${ended.indexOf(0)} have ended before it`);
});
