import { ReplyError } from "../datatypes/reply.ts";
import { Slices } from "../../../actors/runtime/slices.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { type SubscriptionKind, Subscriptions } from "./subscriptions.ts";
import { MemoryBudget } from "../../../actors/runtime/memory_budget.ts";
import { fake } from "../../../actors/runtime/testing/fake.ts";
import { ReplyOutput } from "../protocol/output.ts";
import { MessagePool, type SharedBytes } from "../protocol/shared_bytes.ts";

/** A client that reads nothing. */
class Stuck extends ReplyOutput {
  readonly user = null;
  readonly remote = "";
  isClosed = false;

  pushShared(parts: readonly SharedBytes[]): void {
    for (const part of parts) this.share(part);
  }

  close(): void {
    this.isClosed = true;
    this.clear();
  }
}

function setUp(sliceWork = Infinity) {
  const timers: (() => void)[] = [];
  const after = (_: number, task: () => void) => (timers.push(task), { cancel() {} });
  const memory = new MemoryBudget(fake().clock);
  const subscriptions = new Subscriptions(
    new Slices({ after }, sliceWork),
    new MessagePool(memory),
    () => true,
    () => {},
    (error) => {
      throw error;
    },
  );
  const subscribe = (kind: SubscriptionKind, texts: readonly string[], client = new Stuck()) => {
    const names = texts.map(encodeUtf8);
    names.forEach(subscriptions.limitChecker(client, kind));
    for (const name of names) subscriptions.add(client, kind, name);
    return client;
  };
  return { timers, memory, subscriptions, subscribe };
}

Deno.test("the unread messages of all subscribers together are limited, and the slowest are disconnected", () => {
  const { memory, subscriptions, subscribe } = setUp();
  const stuck = Array.from({ length: 40 }, (_, i) => subscribe("channel", [`c${i}`]));
  const reader = subscribe("pattern", ["c*"]);
  const payload = new Uint8Array(1024 * 1024);
  for (let i = 0; i < 200; i++) {
    subscriptions.deliver({ channel: encodeUtf8(`c${i % 40}`), payload, isSharded: false });
    reader.clear();
    const heldBytes = stuck.reduce((sum, { unreadBytes }) => sum + unreadBytes, 0);
    assert(heldBytes <= memory.maxRequestBytes + payload.length, `${heldBytes} bytes are unread`);
  }
  assert(!reader.isClosed && stuck.some(({ isClosed }) => !isClosed));
});

Deno.test("costly patterns are limited, but a Sentinel client can always subscribe", () => {
  const { subscriptions, subscribe } = setUp();
  const costly = Array.from({ length: LIMITS.patternCost / 1024 }, (_, i) => `*${i}`.padEnd(1024, "a"));
  const greedy = subscribe("pattern", costly);
  assertThrows(() => subscribe("pattern", ["*a"]), ReplyError, "may have a total cost of at most");
  assertThrows(
    () => subscribe("pattern", ["a"], greedy),
    ReplyError,
    "may have a total cost of at most",
  );
  subscribe("pattern", ["*", "[-+]sdown", costly[0]!]);
  subscriptions.forget(greedy);
  subscribe("pattern", ["*a"]);
});

const rooms = (count: number, prefix = "room", length = 0) =>
  Array.from({ length: count }, (_, i) => `${prefix}${i}`.padEnd(length));

Deno.test("subscriptions are limited by bytes, one connection gets half, and the bytes come back in slices", () => {
  const { timers, memory, subscriptions, subscribe } = setUp(250_000);
  const refuse = (names: string[], client?: Stuck) =>
    assertThrows(() => subscribe("channel", names, client), ReplyError, "at most 16777216 bytes");
  refuse(rooms(3_121, "a", 1024));
  const greedy = ["a", "b"].map((prefix) => subscribe("channel", rooms(3_120, prefix, 1024)));
  subscribe("channel", rooms(1, "a", 1024), greedy[0]);
  refuse(rooms(4, "c", 1024));
  const sentinel = subscribe("channel", rooms(12, "+switch-master"));
  for (const client of [...greedy, sentinel]) subscriptions.forget(client);
  assert(memory.status().usedBytes > memory.maxSubscriptionBytes * 0.9);
  for (const task of timers) task();
  assertEquals(memory.status().usedBytes, 0);
});

Deno.test("a message reaches many subscribers in slices: each at most once, and none that has left", async () => {
  const { timers, subscriptions, subscribe } = setUp(1_000);
  const clients = rooms(200).map(() => subscribe("channel", ["c"]));
  const channel = encodeUtf8("c");
  const count = subscriptions.deliver({ channel, payload: channel, isSharded: false });
  const next = clients.findIndex(({ unreadBytes }) => unreadBytes === 0);
  assert(next > 0 && next < 50, `${next} clients in the first slice`);
  for (const at of [0, next]) subscriptions.remove(clients[at]!, "channel", channel);
  subscribe("channel", ["c"], clients[0]);
  subscriptions.removeAll(clients[next + 1]!);
  for (const task of timers) task();
  assertEquals(await count, 198);
  assertEquals([0, next, next + 1].map((at) => clients[at]!.unreadBytes), [clients[1]!.unreadBytes, 0, 0]);
});

Deno.test("the work of a query is limited", async () => {
  const { subscriptions, subscribe } = setUp();
  subscribe("channel", rooms(10_000, "a-large-room"));
  const found = async (pattern: string) =>
    (await subscriptions.report({ kind: "channel", names: null, pattern: encodeUtf8(pattern), prefixes: [] }))
      .found;
  assertEquals([(await found("*m999?"))?.length, await found("*".padEnd(1024, "a"))], [10, null]);
});
