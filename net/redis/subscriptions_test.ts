import { ReplyError } from "../../actors/datatypes/reply.ts";
import { Slices } from "../../actors/runtime/slices.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { type SubscriptionKind, Subscriptions } from "./subscriptions.ts";
import { MemoryBudget } from "../../actors/runtime/memory_budget.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { ReplyOutput } from "./output.ts";
import { MessagePool, type SharedBytes } from "./shared_bytes.ts";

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

function setUp() {
  const memory = new MemoryBudget(fake().clock);
  const subscriptions = new Subscriptions(
    new Slices(new RealClock(), Infinity),
    new MessagePool(memory),
    () => true,
    () => {},
  );
  const subscribe = (kind: SubscriptionKind, texts: readonly string[], client = new Stuck()) => {
    const names = texts.map(encodeUtf8);
    subscriptions.checkRoom(client, kind, names);
    for (const name of names) subscriptions.add(client, kind, name);
    return client;
  };
  return { memory, subscriptions, subscribe };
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
  assertThrows(() => subscribe("pattern", ["*a"]), ReplyError, "the patterns of a node may cost at most");
  assertThrows(
    () => subscribe("pattern", ["a"], greedy),
    ReplyError,
    "the patterns of a node may cost at most",
  );
  subscribe("pattern", ["*", "[-+]sdown", costly[0]!]);
  subscriptions.forget(greedy);
  subscribe("pattern", ["*a"]);
});

Deno.test("the subscriptions of a node are limited, and so is the work of a query", async () => {
  const { subscriptions, subscribe } = setUp();
  const greedy = subscribe("channel", Array.from({ length: LIMITS.subscriptions }, (_, i) => `room${i}`));
  assertThrows(() => subscribe("channel", ["more"], greedy), ReplyError, "at most 100000 subscriptions");
  subscribe("channel", ["room0"], greedy);
  subscribe("channel", ["+switch-master"]);
  const found = async (pattern: string) =>
    (await subscriptions.report({ kind: "channel", names: null, pattern: encodeUtf8(pattern), prefixes: [] }))
      .found;
  assertEquals([(await found("*m9999?"))?.length, await found("*".padEnd(1024, "a"))], [10, null]);
});
