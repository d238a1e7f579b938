import type { GetOutcome, PutOutcome, PutRequest } from "../../actors/messages/coordinator_protocol.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";
import { addressOf, clientOf, cluster, type TestNode } from "../testing/harness.ts";

function found(...texts: string[]): GetOutcome {
  const values = texts.map((text) => ({
    value: encodeUtf8(text),
    crc32c: crc32c(encodeUtf8(text)),
    writtenMs: 0,
  }));
  return { ok: true, values, context: encodeUtf8(`context of ${texts}`) };
}

async function failure(simulation: Simulation, call: () => Promise<unknown>): Promise<DenamoError> {
  return await assertRejects(() => simulation.complete(call()), DenamoError);
}

/** Let all nodes read and write one shared map. Returns the map. */
function share(nodes: readonly TestNode[]): Map<string, string> {
  const store = new Map<string, string>();
  const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
  for (const node of nodes) {
    node.answers = {
      get: ({ key }) => {
        const value = store.get(text(key));
        return value === undefined ? found() : found(value);
      },
      put: ({ key, value }) => {
        if (value) store.set(text(key), text(value));
        else store.delete(text(key));
        return { ok: true, context: new Uint8Array(0) };
      },
    };
  }
  return store;
}

Deno.test("put, get and delete work with text and with bytes", async () => {
  const { simulation, nodes } = await cluster(1);
  share(nodes);
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.put("foo", "bär"));
  const got = await simulation.complete(client.get(encodeUtf8("foo")));
  assertEquals([got.texts(), got.values], [["bär"], [encodeUtf8("bär")]]);
  assertEquals(got.checksums, [crc32c(encodeUtf8("bär"))]);
  await simulation.complete(client.delete("foo", { context: got.context, w: 2 }));
  assertEquals((await simulation.complete(client.get("foo"))).values, []);
  const [, del] = nodes[0]!.heard("coordinator.put") as PutRequest[];
  assertEquals([del!.value, del!.context, del!.w], [null, got.context, 2]);
  await client.close();
});

Deno.test("the caller may change the buffers of a key and a value as soon as put has returned", async () => {
  const { simulation, nodes } = await cluster(1);
  const store = share(nodes);
  const client = await clientOf(simulation, 1);
  const key = new Uint8Array(1);
  const value = new Uint8Array(5);
  const writes = ["a", "b", "c"].map((name) => {
    key.fill(name.charCodeAt(0));
    value.fill(name.charCodeAt(0));
    return client.put(key, value);
  });
  value.fill(0);
  await simulation.complete(Promise.all(writes));
  assertEquals([...store], [["a", "aaaaa"], ["b", "bbbbb"], ["c", "ccccc"]]);
  await client.close();
});

Deno.test("an empty value is stored like any other value, and an empty context means the same as no context", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.put("k", "", { context: new Uint8Array(0) }));
  const [put] = node!.heard("coordinator.put") as PutRequest[];
  assertEquals([put!.value, put!.context], [new Uint8Array(0), null]);
});

Deno.test("500 calls at the same time share one connection, and each gets its own answer", async () => {
  const { simulation, nodes } = await cluster(1);
  share(nodes);
  const client = await clientOf(simulation, 1);
  const puts = Array.from({ length: 500 }, (_, i) => client.put(`k${i}`, `${i}`));
  await simulation.complete(Promise.all(puts));
  const gets = Array.from({ length: 500 }, (_, i) => client.get(`k${i}`));
  const values = await simulation.complete(Promise.all(gets));
  assertEquals(values.map((got) => got.texts()[0]), Array.from({ length: 500 }, (_, i) => `${i}`));
});

Deno.test("the error of a failed call contains a code, the replica counts, and whether the call may have happened", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const outcome = { ok: false, code: "quorum-unmet", message: "1 of 2", definite: false } as const;
  node!.answers.put = () => ({ ...outcome, answered: 1, needed: 2 });
  const client = await clientOf(simulation, 1);
  const error = await failure(simulation, () => client.put("k", "v"));
  assertEquals([error.code, error.definite, error.answered, error.needed], ["quorum-unmet", false, 1, 2]);
  assertMatch(error.message, /quorum-unmet: 1 of 2/);
});

Deno.test("connect fails with the code `connect` if no node answers, and with `bad-request` if an address is not valid", async () => {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("c");
  const error = await failure(
    simulation,
    () => Client.connect([addressOf(1), addressOf(2)], { environment }),
  );
  assertEquals([error.code, error.definite], ["connect", true]);
  const wrong = await failure(simulation, () => Client.connect("nonsense", { environment }));
  assertEquals(wrong.code, "connect");
  const invalid = await failure(simulation, () => Client.connect("n1:x", { environment }));
  assertEquals([invalid.code, invalid.isTemporary], ["bad-request", false]);
});

Deno.test("connect without an address fails with an error that explains what is needed", async () => {
  for (const none of [undefined, null, 3001, "", [], [undefined]]) {
    const error = await assertRejects(() => Client.connect(none as unknown as string), TypeError);
    assertMatch(error.message, /a client needs the address of a node, "host:port"/);
  }
});

Deno.test("connect accepts several addresses in one text, with commas, spaces and a line break", async () => {
  const { simulation } = await cluster(1);
  const environment = simulation.environment("c");
  const client = await simulation.complete(Client.connect(`${addressOf(1)}, n9:3001\n`, { environment }));
  await simulation.complete(client.ping());
});

Deno.test("if a client's first node is unreachable, ping and admin calls fail at once, but a write goes to the next node", async () => {
  const { simulation, nodes } = await cluster(2);
  share(nodes);
  const environment = simulation.environment("c");
  const client = await simulation.complete(Client.connect(["n9:3001", addressOf(2)], { environment }));
  const asks: readonly (() => Promise<unknown>)[] = [() => client.ping(), () => client.admin("status", {})];
  for (const ask of asks) {
    const since = simulation.now();
    const error = await failure(simulation, ask);
    assertEquals([error.code, error.definite, simulation.now() - since < 1_000], ["connect", true, true]);
    assertMatch(error.message, /n9:3001/);
  }
  await simulation.complete(client.set("k", "v"));
});

Deno.test("ping waits for a node that is slow to accept the connection", async () => {
  const { simulation } = await cluster(2);
  const environment = simulation.environment("c");
  const client = await simulation.complete(
    Client.connect([addressOf(2), addressOf(1)], { environment, discover: false }),
  );
  simulation.pauseNode("n2");
  const pinged = client.ping();
  await simulation.runFor(1_000);
  simulation.resumeNode("n2");
  await simulation.complete(pinged);
});

Deno.test("FAULTS 31: a write that may have happened is sent to the next node with the same request id", async () => {
  const { simulation, nodes: [a, b] } = await cluster(2);
  a!.answers.put = () => null;
  const client = await clientOf(simulation, 1, 2);
  const put = client.put("k", "v");
  await simulation.runFor(50);
  simulation.killNode("n1");
  await simulation.complete(put);
  const [first] = a!.heard("coordinator.put") as PutRequest[];
  const [second] = b!.heard("coordinator.put") as PutRequest[];
  assertEquals(first!.requestId, second!.requestId);
  await simulation.complete(client.put("k", "w"));
  const [, third] = b!.heard("coordinator.put") as PutRequest[];
  assert(third!.requestId !== second!.requestId);
});

Deno.test("if a node is killed under load, another node answers every call within a second", async () => {
  const { simulation, nodes } = await cluster(2);
  share(nodes);
  const client = await clientOf(simulation, 1, 2);
  const calls: Promise<unknown>[] = [];
  for (let i = 0; i < 200; i++) {
    const at = simulation.now();
    const call = i % 2 === 0 ? client.put(`k${i}`, "v") : client.get(`k${i}`);
    calls.push(call.then(() => assert(simulation.now() - at < 1000)));
    if (i === 100) simulation.killNode("n1");
    await simulation.runFor(1);
  }
  await simulation.complete(Promise.all(calls));
});

Deno.test("if a node hangs, the client sends the call to another node", async () => {
  const { simulation, nodes } = await cluster(2);
  share(nodes);
  const client = await clientOf(simulation, 1, 2);
  simulation.pauseNode("n1");
  const at = simulation.now();
  await simulation.complete(client.get("k"));
  assert(simulation.now() - at < 4000, `${simulation.now() - at}`);
});

/** Let a node answer each write after this delay. */
function answersWritesAfter(node: TestNode, delayMs: number, outcome: PutOutcome = DONE): void {
  node.answers.put = ({ origin, correlationId }) => {
    const answer = { correlationId, outcome };
    node.environment.clock.after(
      delayMs,
      () => void node.system.ref<{ answer: [unknown, void] }>(origin).tell("answer", answer),
    );
    return null;
  };
}

Deno.test("a call succeeds if its answer arrived while the client's process was suspended, even after the deadline", async () => {
  const { simulation, nodes } = await cluster(1);
  answersWritesAfter(nodes[0]!, 100);
  const client = await clientOf(simulation, 1);
  const writing = client.put("k", "v");
  await simulation.runFor(50);
  simulation.pauseNode("c");
  await simulation.runFor(60_000);
  simulation.resumeNode("c");
  await simulation.complete(writing);
});

Deno.test("a slow write is not sent to a second node while the first one is alive", async () => {
  const { simulation, nodes } = await cluster(2);
  for (const node of nodes) answersWritesAfter(node, 8_000);
  const client = await clientOf(simulation, 1, 2);
  await simulation.complete(client.put("k", "v", { timeoutMs: 20_000 }));
  assertEquals(nodes.reduce((sum, node) => sum + node.heard("coordinator.put").length, 0), 1);
});

Deno.test("if a node is stopping, its clients send their calls to another node", async () => {
  const { simulation, nodes } = await cluster(2);
  share(nodes);
  const client = await clientOf(simulation, 1, 2);
  const slow = nodes[0]!.answers.get;
  nodes[0]!.answers.get = () => null; // while this read is open, the node keeps its connections
  void client.get("hold", { timeoutMs: 3000 }).catch(() => {});
  await simulation.runFor(10);
  nodes[0]!.answers.get = slow;
  await simulation.complete(nodes[0]!.listener.ask("drain", {}, { timeoutMs: 100 }));
  await simulation.complete(Promise.all(["a", "b", "c"].map((key) => client.put(key, "v"))));
  assertEquals(nodes[1]!.heard("coordinator.put").length, 3);
});

Deno.test("a call that is unsafe to repeat does not fail over when its node begins to shut down", async () => {
  const { simulation, nodes } = await cluster(2);
  share(nodes);
  const client = await clientOf(simulation, 1, 2);
  const join = client.admin("join", { known: "n9:3001" }, { timeoutMs: 2000 });
  let ended = false;
  join.catch(() => {}).finally(() => ended = true);
  await simulation.runFor(10);
  await simulation.complete(nodes[0]!.listener.ask("drain", {}, { timeoutMs: 100 }));
  await simulation.complete(Promise.all([client.put("k", "v"), client.get("k")]));
  assertEquals([nodes[1]!.seen.length, ended], [2, false]);
  const error = await failure(simulation, () => join);
  assertEquals([error.code, error.definite], ["timeout", false]);
  // No request is open now, so the client closes the connection.
  await simulation.runFor(50);
  assertEquals(await simulation.complete(nodes[0]!.listener.ask("drain", {}, { timeoutMs: 100 })), {
    waiting: 0,
  });
  assertEquals(
    (await simulation.complete(nodes[0]!.listener.ask("describe", {}, { timeoutMs: 100 }))).clients,
    0,
  );
  await simulation.complete(client.put("k", "w"));
});

Deno.test("if all nodes are stopping, a read asks each of them once and then fails", async () => {
  const { simulation, nodes } = await cluster(3);
  for (const node of nodes) {
    node.answers.get = () => ({ ok: false, code: "stopping", message: "", definite: true });
  }
  const client = await clientOf(simulation, 1, 2, 3);
  assertEquals((await failure(simulation, () => client.get("k"))).code, "stopping");
  assertEquals(nodes.map((node) => node.seen.length), [1, 1, 1]);
});

Deno.test("if a write times out after it was sent, the error says that the write may have happened", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers = { get: () => null, put: () => null };
  const client = await clientOf(simulation, 1);
  const put = await failure(simulation, () => client.put("k", "v", { timeoutMs: 500 }));
  assertEquals([put.code, put.definite], ["timeout", false]);
  const get = await failure(simulation, () => client.get("k", { timeoutMs: 500 }));
  assertEquals([get.code, get.definite], ["timeout", true]);
  simulation.killNode("n1");
  await simulation.runFor(100);
  const unsent = await failure(simulation, () => client.put("k", "v", { timeoutMs: 500 }));
  assertEquals([unsent.code, unsent.definite], ["connect", true]);
});

Deno.test("a client connects again to a node that has restarted", async () => {
  const simulation = new Simulation({ seed: 5 });
  await cluster(1, simulation);
  const client = await clientOf(simulation, 1);
  simulation.killNode("n1");
  await simulation.runFor(1000);
  const put = client.put("k", "v");
  await simulation.runFor(1000);
  await cluster(1, simulation);
  await simulation.complete(put);
});

Deno.test("an abort signal ends a call, and the error says whether the call may have had an effect", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => null;
  const client = await clientOf(simulation, 1);
  const controller = new AbortController();
  const put = client.put("k", "v", { signal: controller.signal });
  put.catch(() => {});
  await simulation.runFor(10);
  controller.abort();
  const error = await assertRejects(() => put, DenamoError);
  assertEquals([error.code, error.definite], ["aborted", false]);
  const before = await assertRejects(() => client.put("k", "v", { signal: controller.signal }), DenamoError);
  assertEquals([before.code, before.definite], ["aborted", true]);
});

Deno.test("an abort signal ends only the admin call that was given this signal", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => null;
  const client = await clientOf(simulation, 1);
  const controller = new AbortController();
  const put = client.put("k", "v", { timeoutMs: 1_000 });
  const join = client.admin("join", { known: addressOf(2) }, { signal: controller.signal });
  put.catch(() => {});
  join.catch(() => {});
  await simulation.runFor(10);
  controller.abort();
  assertEquals((await failure(simulation, () => join)).code, "aborted");
  assertEquals((await failure(simulation, () => put)).code, "timeout");
});

Deno.test("a read fails if a value does not match its CRC-32C", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  const bad = { value: encodeUtf8("b"), crc32c: 1, writtenMs: 1 };
  node!.answers.get = () => ({ ok: true, values: [bad], context: new Uint8Array(0) });
  const client = await clientOf(simulation, 1);
  assertEquals((await failure(simulation, () => client.get("k"))).code, "corrupt");
});

Deno.test("update merges the siblings, writes with their context, and retries temporary failures", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.get = () => found("a", "b");
  const merge = (siblings: string[]) => siblings.join("");
  let tries = 0;
  node!.answers.put = () =>
    ++tries < 3
      ? { ok: false, code: "ring-changing", message: "", definite: true }
      : { ok: true, context: new Uint8Array(0) };
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.update<string>("k", (both) => both, { merge }));
  const puts = node!.heard("coordinator.put") as PutRequest[];
  assertEquals(puts.length, 3);
  for (const put of puts) {
    assertEquals([put.value, put.context], [encodeUtf8("ab"), encodeUtf8("context of a,b")]);
  }
  assertEquals(new Set(puts.map(({ requestId }) => requestId)).size, 3);
  await simulation.complete(client.update<string>("k", () => null, { merge }));
  assertEquals((node!.heard("coordinator.put").at(-1) as PutRequest).value, null);
  await simulation.complete(client.update<string>("k", () => undefined, { merge }));
  assertEquals(node!.heard("coordinator.put").length, 4);
});

Deno.test("update fails at its deadline at the latest, and at once if a retry cannot help", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.put = () => ({ ok: false, code: "overloaded", message: "", definite: true });
  const client = await clientOf(simulation, 1);
  const at = simulation.now();
  const late = await failure(
    simulation,
    () => client.update("k", () => "v", { merge: String, timeoutMs: 2000 }),
  );
  assert(simulation.now() - at <= 2100);
  assertEquals(late.code, "overloaded");
  node!.answers.put = () => ({ ok: false, code: "bad-context", message: "", definite: true });
  const before = node!.seen.length;
  assertEquals(
    (await failure(simulation, () => client.update("k", () => "v", { merge: String }))).code,
    "bad-context",
  );
  assertEquals(node!.seen.length, before + 2);
});

Deno.test("a client limits its pending calls, and closing the client ends all of them", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.get = () => null;
  const client = await clientOf(simulation, 1);
  const codes: string[] = [];
  for (let i = 0; i <= LIMITS.requestsInFlight; i++) {
    client.submitGet(encodeUtf8("k"), {}, (outcome) => void codes.push(outcome.ok ? "ok" : outcome.code));
  }
  assertEquals(codes, ["overloaded"]);
  await client[Symbol.asyncDispose]();
  assertEquals(codes.length, LIMITS.requestsInFlight + 1);
  assertEquals((await assertRejects(() => client.get("k"), DenamoError)).code, "closed");
});

Deno.test("ping succeeds if the node answers", async () => {
  const { simulation } = await cluster(1);
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.ping());
});

Deno.test("an admin request that changes the cluster is not sent again when its connection breaks", async () => {
  const { simulation } = await cluster(1);
  const client = await clientOf(simulation, 1);
  const join = client.admin("join", { known: "n2:3001" }, { timeoutMs: 20_000 });
  join.catch(() => {});
  await simulation.runFor(10);
  simulation.killNode("n1");
  const error = await failure(simulation, () => join);
  assertEquals([error.code, error.definite], ["lost", false]);
});

Deno.test("over a faulty network, no write waits forever, and every acknowledged write is stored", async () => {
  const simulation = new Simulation({ seed: 11 });
  const { nodes } = await cluster(3, simulation);
  const store = share(nodes);
  const client = await clientOf(simulation, 1, 2, 3);
  Object.assign(simulation.network.faults, { slowRate: 0.05, slowMs: 50, resetRate: 0.02, lossRate: 0.01 });
  let failed = 0;
  for (let i = 0; i < 300; i++) {
    const call = client.put(`k${i}`, "v", { timeoutMs: 2000 });
    await simulation.complete(call.then(() => assert(store.has(`k${i}`)), () => failed++));
  }
  assert(failed < 100, `${failed} failed`);
});

// --- attempts and leases (`actors/dynamo/quorum/attempts.ts`) -----------------------------------------------------

/** Let nodes record when each write arrives, and how much of its lease is left. `answer` gives their answers. */
function recordAttempts(nodes: readonly TestNode[], simulation: Simulation, answer: () => PutOutcome | null) {
  const attempts: { readonly attempt: number; readonly at: number; readonly leftMs: number }[] = [];
  for (const node of nodes) {
    node.answers.put = ({ attempt = 0, createBy }) => {
      attempts.push({ attempt, at: simulation.now(), leftMs: createBy! - node.environment.clock.now() });
      return answer();
    };
  }
  return attempts;
}

const DONE: PutOutcome = { ok: true, context: new Uint8Array(0) };

Deno.test("a write whose connection breaks is re-sent only after its lease has ended at the first node", async () => {
  const { simulation, nodes } = await cluster(2);
  const answers = [null, DONE];
  const attempts = recordAttempts(nodes, simulation, () => answers.shift()!);
  const client = await clientOf(simulation, 1, 2);
  const set = client.set("k", "v");
  await simulation.runFor(20);
  simulation.killNode("n1");
  await simulation.complete(set);
  const [first, second] = attempts;
  assertEquals([first!.attempt, second!.attempt], [0, 256]);
  assert(first!.leftMs > 100 && second!.at >= first!.at + first!.leftMs, JSON.stringify(attempts));
});

Deno.test("a put is re-sent at once when its connection breaks, and a set only after its lease", async () => {
  for (const call of ["put", "set"] as const) {
    const { simulation, nodes } = await cluster(2);
    const answers = [null, DONE];
    const attempts = recordAttempts(nodes, simulation, () => answers.shift()!);
    const client = await clientOf(simulation, 1, 2);
    const write = client[call]("k", "v");
    await simulation.runFor(20);
    simulation.killNode("n1");
    await simulation.complete(write);
    const [first, second] = attempts;
    assertEquals([second!.attempt, second!.at >= first!.at + first!.leftMs], [256, call === "set"]);
  }
});

Deno.test("a write that no other node takes fails only after its lease has ended", async () => {
  const { simulation, nodes } = await cluster(1);
  const crashed = { ok: false, code: "unavailable", message: "", definite: false } as const;
  const attempts = recordAttempts(nodes, simulation, () => crashed);
  const client = await clientOf(simulation, 1);
  assertEquals((await failure(simulation, () => client.set("k", "v"))).definite, false);
  const { at, leftMs } = attempts.at(-1)!;
  assert(leftMs > 100 && simulation.now() >= at + leftMs);
});

Deno.test("after a write was re-sent, the answer to its first attempt does not end the call", async () => {
  const { simulation, nodes: [a, b] } = await cluster(2);
  answersWritesAfter(a!, 0);
  answersWritesAfter(b!, 2_000);
  const client = await clientOf(simulation, 1, 2);
  await simulation.runFor(100);
  simulation.pauseNode("n1");
  const began = simulation.now();
  const sets = ["k", "l"].map((key) => client.set(key, "v").then(() => simulation.now() - began));
  await simulation.runFor(1_500);
  simulation.resumeNode("n1");
  const tookMs = await simulation.complete(Promise.all(sets));
  assert(a!.heard("coordinator.put").length > 0, "the first node has answered");
  assert(Math.min(...tookMs) >= 2_000, `${tookMs}`);
});

Deno.test("a re-sent write that is refused stays in doubt, unless a late answer has refused its first attempt, too", async () => {
  const refused = { ok: false, code: "overloaded", message: "", definite: true } as const;
  const isDefiniteAfter = async (first: PutOutcome, delayMs = 0) => {
    const { simulation, nodes: [a, b] } = await cluster(2);
    answersWritesAfter(a!, delayMs, first);
    answersWritesAfter(b!, 3_000, refused);
    const client = await clientOf(simulation, 1, 2);
    await simulation.runFor(100);
    simulation.pauseNode("n1");
    const sets = ["k", "l"].map((key) => assertRejects(() => client.set(key, "v"), DenamoError));
    await simulation.runFor(1_500);
    simulation.resumeNode("n1");
    return (await simulation.complete(Promise.all(sets))).every(({ definite }) => definite);
  };
  assertEquals(await isDefiniteAfter(refused), true);
  assertEquals(await isDefiniteAfter(refused, 10_000), false);
  assertEquals(await isDefiniteAfter({ ...refused, definite: false }), false);
  assertEquals(await isDefiniteAfter(DONE), false);
});

Deno.test("a write that is refused as late is sent again at once, with twice the lease and the same number", async () => {
  const { simulation, nodes } = await cluster(1);
  const late = { ok: false, code: "overloaded", message: "", definite: true, isLate: true } as const;
  const answers = [late, late, DONE];
  const attempts = recordAttempts(nodes, simulation, () => answers.shift()!);
  const client = await clientOf(simulation, 1);
  await simulation.complete(client.set("k", "v", { timeoutMs: 10_000 }));
  assertEquals(attempts.map(({ attempt, leftMs }) => [attempt, Math.round(leftMs / 100)]), [
    [0, 10],
    [0, 20],
    [0, 40],
  ]);
});

Deno.test("the first write after minutes without traffic still has its lease", async () => {
  const { simulation, nodes } = await cluster(2);
  const attempts = recordAttempts(nodes, simulation, () => DONE);
  const client = await clientOf(simulation, 1, 2);
  await simulation.runFor(240_000);
  await simulation.complete(client.set("k", "v"));
  assert(attempts[0]!.leftMs > 100, `${attempts[0]!.leftMs}`);
});

Deno.test("a large write is not re-sent because its node says nothing for a few seconds", async () => {
  const { simulation, nodes } = await cluster(2);
  const attempts = recordAttempts(nodes, simulation, () => DONE);
  const client = await clientOf(simulation, 1, 2);
  simulation.pauseNode("n1");
  const puts = ["k", "l"].map((key) => client.put(key, new Uint8Array(6 << 20), { timeoutMs: 60_000 }));
  await simulation.runFor(4_000);
  simulation.resumeNode("n1");
  await simulation.complete(Promise.all(puts));
  assertEquals(attempts.map(({ attempt }) => attempt), [0, 0]);
});

Deno.test("the errors for the client's own full queue name setMany and getMany", async () => {
  const { simulation, nodes: [node] } = await cluster(1);
  node!.answers.get = () => null;
  const client = await clientOf(simulation, 1);
  const messages = new Set<string>();
  const onError = ({ code, message }: DenamoError) => code === "overloaded" && messages.add(message);
  const calls = Array.from(
    { length: LIMITS.requestsInFlight + 1 },
    (_, n) => client.get(`k${n}`, { timeoutMs: 200 }).catch(onError),
  );
  await simulation.complete(Promise.all(calls));
  assertEquals([...messages].map((message) => message.includes("setMany or getMany")), [true, true]);
});
