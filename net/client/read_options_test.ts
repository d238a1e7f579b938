/** Tests that the client copies its arguments, and refuses those that it cannot honour. */

import { Buffer } from "node:buffer";
import { assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { Cluster } from "../test_cluster/cluster.ts";
import { clientOf, cluster } from "../testing/harness.ts";
import { Client } from "./client.ts";
import { DenamoError } from "./errors.ts";

async function withClient(task: (client: Client) => Promise<void>): Promise<void> {
  const node = { partitions: 4, quorum: { n: 1, r: 1, w: 1 }, storage: { engine: "memory" } } as const;
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1, node });
  await cluster.run(async () => await task(await cluster.connect()));
}

async function keysOf(keys: AsyncIterable<string>): Promise<string[]> {
  return (await Array.fromAsync(keys)).sort();
}

Deno.test("list with a Node Buffer as its prefix finds the keys, and does not change the Buffer", () =>
  withClient(async (client) => {
    for (const name of ["a1", "a2", "b1"]) await client.set(`{k}${name}`, "v");
    const prefix = Buffer.from("{k}a");
    const keys = await Array.fromAsync(client.list({ prefix }), ({ key }) => key);
    assertEquals([keys, prefix.toString()], [["{k}a1", "{k}a2"], "{k}a"]);
  }));

Deno.test("calls with one refilled Node Buffer write and delete the keys that it held at each call", () =>
  withClient(async (client) => {
    const buffer = Buffer.alloc(1);
    await Promise.all(["a", "b", "c"].map((key) => client.set(buffer.fill(key), buffer)));
    const deleting = client.delete(buffer.fill("a"));
    buffer.fill("b");
    await deleting;
    assertEquals(await keysOf(client.keys()), ["b", "c"]);
    assertEquals((await client.get("b")).text(), "b");
  }));

Deno.test("a change of the options, the context or the prefix after a call does not change the call", () =>
  withClient(async (client) => {
    const { context } = await client.set("a", "old");
    const options = { context, contentType: "text/plain" };
    const putting = client.put("a", "new", options);
    context.fill(0);
    options.contentType = "text/html";
    await putting;
    const found = await client.get("a");
    assertEquals([found.texts(), found.contentTypes], [["new"], ["text/plain"]]);
    await client.set("{a}", "v");
    const prefix = Buffer.from("{a}");
    const [keys, entries] = [client.keys({ prefix }), client.list({ prefix })];
    prefix.write("{b}");
    assertEquals([await keysOf(keys), (await Array.fromAsync(entries)).length], [["{a}"], 1]);
  }));

Deno.test("increment adds numbers that JavaScript writes with an exponent", () =>
  withClient(async (client) => {
    assertEquals(await client.increment("small", 1e-7), 1e-7);
    assertEquals(await client.increment("zero", -0), 0);
  }));

/** Passes a value of the wrong type, as a JavaScript program may. */
const wrong = (value: unknown) => value as never;

const REFUSED: Readonly<Record<string, readonly [(client: Client) => unknown, RegExp]>> = {
  "a list without a prefix": [(c) => c.list(wrong({})), /needs the option prefix/],
  "a list with an undefined prefix": [(c) => c.list({ prefix: wrong(undefined) }), /needs the option prefix/],
  "a bound without the prefix": [(c) => c.list({ prefix: "{k}", from: "7" }), /from is a whole key/],
  "a cursor that is none": [(c) => c.list({ prefix: "{k}", cursor: "undefined" }), /the cursor is not valid/],
  "a limit in a second argument of list": [
    (c) => Reflect.apply(c.list, c, [{ prefix: "{k}" }, { limit: 1 }]),
    /in one object/,
  ],
  "a limit in a second argument of keys": [
    (c) => Reflect.apply(c.keys, c, [{ prefix: "k" }, { limit: 1 }]),
    /in one object/,
  ],
  "swapped bounds of a reverse list": [
    (c) => c.list({ prefix: "{k}", from: "{k}9", to: "{k}1", reverse: true }),
    /lower bound/,
  ],
  "a database that does not exist": [(c) => c.get("k", { database: 17 }), /database: expected/],
  "text as sloppy": [(c) => c.set("k", "v", wrong({ sloppy: "false" })), /sloppy: expected true or false/],
  "text as timeoutMs": [(c) => c.get("k", wrong({ timeoutMs: "50" })), /timeoutMs: expected a number/],
  "a timeoutMs above the limit": [(c) => c.get("k", { timeoutMs: 60_001 }), /at most 60000/],
  "empty text as a context": [(c) => c.delete("k", wrong({ context: "" })), /context: expected/],
  "a list as a context": [(c) => c.put("k", "v", wrong({ context: [1] })), /context: expected/],
  "a read that was not awaited": [(c) => c.delete("k", wrong(Promise.resolve())), /an object, not promise/],
  "null as the options": [(c) => c.set("k", "v", wrong(null)), /an object, not null/],
  "a controller as the signal": [(c) => c.get("k", wrong({ signal: new AbortController() })), /AbortSignal/],
  "ttlMs with expiresAtMs": [(c) => c.set("k", "v", { ttlMs: 1, expiresAtMs: 1 }), /not both/],
  "seconds as expiresAtMs": [(c) => c.set("k", "v", { expiresAtMs: 4102444800 }), /not of seconds/],
  "seconds in a compare-and-set": [
    (c) => c.compareAndSet("k", "v", { expiresAtMs: 4102444800 }),
    /not of seconds/,
  ],
  "NaN as a limit": [(c) => c.list({ prefix: "{k}", limit: NaN }).next(), /limit: expected a whole number/],
  "a negative limit": [(c) => c.list({ prefix: "{k}", limit: -1 }).next(), /limit: expected a whole number/],
  "a fraction as a limit": [
    (c) => c.list({ prefix: "{k}", limit: 1.5 }).next(),
    /limit: expected a whole number/,
  ],
  "NaN as an amount": [(c) => c.increment("k", NaN), /finite number, not NaN/],
  "options in place of an amount": [(c) => c.increment("k", wrong({ timeoutMs: 1 })), /not object/],
  "a value in place of the change of update": [
    (c) => c.update("k", wrong("v"), { merge: String }),
    /needs a function/,
  ],
  "an update without options": [(c) => c.update("k", () => "v", wrong(undefined)), /merge.*updateAtomically/],
  "a value in place of merge": [
    (c) => c.update("k", () => "v", wrong({ merge: true })),
    /merge: expected a function/,
  ],
  "a fraction as the limit of keys": [(c) => c.keys({ limit: 0.5 }).next(), /limit: expected a whole number/],
  "a value in place of change": [(c) => c.updateAtomically("k", wrong("v")), /needs a function/],
  "r with a linearizable read": [(c) => c.get("k", { linearizable: true, r: 1 }), /leave out the option r/],
  "w with a linearizable set": [
    (c) => c.set("k", "v", { linearizable: true, w: 1 }),
    /leave out the option w/,
  ],
  "sloppy with a linearizable deleteMany": [
    (c) => c.deleteMany(["k"], { linearizable: true, sloppy: false }),
    /leave out the option sloppy/,
  ],
  "a context with a linearizable delete": [
    (c) => c.delete("k", { linearizable: true, context: null }),
    /use compareAndSet/,
  ],
  "a linearizable put": [
    (c) => c.put("k", "v", { linearizable: true } as never),
    /has no option linearizable/,
  ],
  "sloppy with a linearizable read": [
    (c) => c.get("k", { linearizable: true, sloppy: true }),
    /leave out the option sloppy/,
  ],
  "w with compareAndSet": [(c) => c.compareAndSet("k", "v", wrong({ w: 1 })), /no option w/],
  "sloppy with increment": [(c) => c.increment("k", 1, wrong({ sloppy: true })), /no option sloppy/],
  "r with updateAtomically": [(c) => c.updateAtomically("k", () => "v", wrong({ r: 1 })), /no option r/],
  "a time to live of a delete": [(c) => c.compareAndSet("k", null, { ttlMs: 5 }), /a delete has no expiry/],
  "a fraction as the ttlMs of an increment": [(c) => c.increment("k", 1, { ttlMs: 0.5 }), /ttlMs = 0.5/],
  "an empty content type": [(c) => c.compareAndSet("k", "v", { contentType: "" }), /content type must/],
  "seconds as the lease of a lock": [(c) => c.lock("k", { ttlMs: 30 }), /ttlMs: expected a whole number/],
  "NaN as the timeout of a lock": [(c) => c.lock("k", { timeoutMs: NaN }), /timeoutMs: expected a number/],
  "a misspelt request": [(c) => c.admin(wrong("staus"), wrong({})), /did you mean status/],
  "a misspelt field of a request": [
    (c) => c.admin("leave", wrong({ epoc: 1 })),
    /leave: epoc: expected no field/,
  ],
  "a misspelt field inside a request": [
    (c) =>
      c.admin(
        "changeUser",
        wrong({ name: "a", rights: { role: "read", prefixes: [], prefix: "p" }, password: null }),
      ),
    /rights.prefix: expected no field/,
  ],
  "text as discover": [() => Client.connect("a:1", wrong({ discover: "no" })), /discover: expected/],
  "one text as the secrets": [
    () => Client.connect("a:1", wrong({ secrets: "" })),
    /secrets: expected a list/,
  ],
  "a password without a user": [() => Client.connect("a:1", { password: "p" }), /require the option user/],
  "a user with secrets": [() => Client.connect("a:1", { user: "u", secrets: ["s"] }), /not both/],
};

for (const [name, [call, message]] of Object.entries(REFUSED)) {
  Deno.test(`the client refuses ${name}, and sends nothing`, async () => {
    const { simulation, nodes: [node] } = await cluster(1);
    const client = await clientOf(simulation, 1);
    const error = await assertRejects(() => simulation.complete(Promise.try(call, client)), DenamoError);
    assertEquals([error.code, error.definite, node!.seen], ["bad-request", true, []]);
    assertMatch(error.message, message);
  });
}

Deno.test("connect refuses a malformed address, even if another address works", async () => {
  const { simulation } = await cluster(1);
  const connecting = Client.connect("n1:3001,n2:x", { environment: simulation.environment("c") });
  await assertRejects(() => simulation.complete(connecting), DenamoError, "n2:x is not host:port");
});
