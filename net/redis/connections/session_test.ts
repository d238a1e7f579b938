import type { GetOutcome } from "../../../actors/messages/coordinator_protocol.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import { macrotask } from "../../../storage/env/real/clock.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { encodeEntries } from "../../../storage/collections/entries.ts";
import type { KvChange, KvGet, Requester } from "../../../actors/kv/kv_request.ts";
import { Scheduler } from "../../../actors/runtime/scheduler.ts";
import { Stalls } from "../../../actors/runtime/stalls.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import { ringOf } from "../../testing/harness.ts";
import { Session, type SessionServices } from "./session.ts";
import { encodeCommand } from "../testing/redis_client.ts";
import { RequestMetrics } from "../../../actors/kv/request_metrics.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";

/**
 * Serve a client that sends `commands`, and then ends its half of the connection. The store has every key, and its name
 * is the value. `answer` lets the read of a key end. `more` answers other requests. `replies` resolves to everything
 * that the client received. Commands on several keys run key by key.
 */
function served(
  commands: readonly string[],
  more: { change?(user: null, key: Uint8Array): Promise<unknown>; isOrdered?: boolean | undefined } = {},
) {
  const sent = concatBytes(...commands.map((command) => encodeCommand(command.split(" "))));
  const reads = new Map<string, () => void>();
  let received = "";
  let at = 0;
  let isOpen = true;
  const connection: Connection = {
    remote: { host: "c", port: 1 },
    read(into) {
      const part = sent.subarray(at, at + into.length);
      into.set(part);
      at += part.length;
      return Promise.resolve(part.length === 0 ? null : part.length);
    },
    write(bytes) {
      assert(isOpen, "the node writes to a connection that it has closed");
      received += decodeUtf8(bytes);
      return Promise.resolve(bytes.length);
    },
    closeWrite: () => isOpen = false,
    close: () => isOpen = false,
  };
  const getAsync = (_: null, key: Uint8Array) =>
    new Promise<GetOutcome>((resolve) => {
      const values = [{ value: key, crc32c: 0, writtenMs: 0 }];
      reads.set(decodeUtf8(key), () => resolve({ ok: true, context: new Uint8Array(), values }));
    });
  const ask = (user: null, { kind, key }: KvGet | KvChange): Promise<unknown> =>
    kind === "change" ? more.change!(user, key) : getAsync(user, key);
  const submit = (user: null, request: KvGet | KvChange, reply: Requester<unknown>) =>
    ask(user, request).then(reply.answer);
  const server = {
    environment: fake().environment,
    context: { scheduler: new Scheduler(fake().environment.clock) },
    options: {
      hasUsers: false,
      isOrdered: more.isOrdered,
      splitsTransactions: true,
      admission: { isSaturated: false },
      ring: () => ringOf(1),
      peers: { cutOffs: { count: 0, wasCutOffSince: () => false, wasDelayedByCutOff: () => false } },
      metrics: new RequestMetrics(),
      wallMs: () => 0,
      memory: new MemoryBudget(fake().clock),
    },
    scripts: { engine: {} },
    busyKeys: new Map(),
    waitingCommands: 0,
    subscriptions: { countOf: () => 0 },
    stalls: new Stalls(fake().clock),
    kv: { ask, submit, callsInFlight: 0 },
  };
  const session = new Session(1, connection, server as unknown as SessionServices);
  const replies = session.run().then(() => received);
  const answer = (key: string) => {
    reads.get(key)!();
    reads.delete(key);
  };
  return { reads, answer, replies, session };
}

/** Answer all reads. Returns how many there were at the same time. */
async function maxReads({ reads, answer }: Pick<ReturnType<typeof served>, "reads" | "answer">) {
  let peak = 0;
  while (reads.size > 0) {
    peak = Math.max(peak, reads.size);
    for (const key of [...reads.keys()]) answer(key);
    await macrotask();
  }
  return peak;
}

const shown = (key: string) => `$${key.length}\r\n${key}\r\n`;

for (const isOrdered of [undefined, false]) {
  const what = isOrdered === false ? "an unordered pipeline" : "a pipeline";
  Deno.test(`${what} reads only a few keys at a time, to limit the memory that unsent values use`, async () => {
    const keys = Array.from({ length: 1_000 }, (_, i) => `k${i}`);
    const lines = Array.from({ length: 100 }, (_, i) => keys.slice(10 * i, 10 * i + 10));
    const commands = ["GET slow", ...lines.map((line) => `MGET ${line.join(" ")}`)];
    const { reads, answer, replies } = served(commands, { isOrdered });
    await macrotask();
    for (const key of [...reads.keys()].slice(1)) answer(key);
    await macrotask();
    assertEquals([...reads.keys()], ["slow"], "the next commands wait until values were sent");
    assertEquals(await maxReads({ reads, answer }), isOrdered === false ? 30 : 10);
    assertEquals(
      await replies,
      shown("slow") + lines.map((line) => `*10\r\n${line.map(shown).join("")}`).join(""),
    );
  });
}

Deno.test("a split transaction reads only a few keys at a time, to limit the memory that unsent values use", async () => {
  const { replies, ...store } = served([
    "MULTI",
    "GET x",
    "MGET a b c",
    "MGET d e",
    "GET y",
    "GET z",
    "EXEC",
  ]);
  await macrotask();
  assertEquals(await maxReads(store), 3);
  assert(
    (await replies).endsWith(
      `*3\r\n${"abc".split("").map(shown).join("")}*2\r\n${shown("d")}${shown("e")}${shown("y")}${
        shown("z")
      }`,
    ),
  );
});

Deno.test("a client that closes only its sending side of the connection still gets all replies", async () => {
  const { reads, answer, replies } = served(["GET a", "PING"]); // as printf ... | nc does
  await macrotask();
  assertEquals(reads.size, 1);
  answer("a");
  assertEquals(await replies, "$1\r\na\r\n+PONG\r\n");
});

Deno.test("if DEL fails after it has deleted one of its keys, the error says that the command may have taken effect", async () => {
  const failure = { ok: false, code: "quorum-unmet", message: "too few replicas", definite: true };
  const deleted = { ok: true, isWritten: true, answer: encodeEntries([encodeUtf8(":1\r\n")]) };
  const { replies } = served(["DEL a b"], {
    change: (_: null, key: Uint8Array) => Promise.resolve(decodeUtf8(key) === "a" ? deleted : failure),
  });
  assertEquals(
    await replies,
    "-TIMEOUT too few replicas; the command may have taken effect anyway\r\n",
  );
});

Deno.test("if one write of MSET is refused and another is in doubt, the error is TIMEOUT", async () => {
  const { replies } = served(["MSET a 1 b 2"], {
    change: (_: null, key: Uint8Array) =>
      Promise.resolve({
        ok: false,
        code: "quorum-unmet",
        message: "too few replicas",
        definite: decodeUtf8(key) === "a",
      }),
  });
  assertEquals(
    await replies,
    "-TIMEOUT too few replicas; the command may have taken effect anyway\r\n",
  );
});

Deno.test("a transaction keeps no bytes of refused commands, and queues nothing once it is broken", async () => {
  const refused = `WATCH${` ${"x".repeat(1_000)}`.repeat(4)}`;
  const commands = Array.from({ length: 20 }, (_, i) => [`GET k${i}`, refused]).flat();
  const { session, replies } = served(["MULTI", ...commands, "NOPE", "GET late"]);
  assert((await replies).endsWith("+QUEUED\r\n"));
  const buffers = session.transaction!.keys()!.map(({ buffer }) => buffer);
  assertEquals([buffers.length, new Set(buffers).size], [20, 1]);
});
