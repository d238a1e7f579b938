import { type EncodedReply, ReplyError } from "../../actors/datatypes/reply.ts";
import { Slices } from "../../actors/runtime/slices.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { type SubscriptionKind, Subscriptions } from "./subscriptions.ts";

/** A client that reads nothing. */
class Stuck {
  readonly user = null;
  readonly protocol = 2;
  readonly remote = "";
  unreadBytes = 0;
  isClosed = false;

  push(message: unknown): void {
    this.unreadBytes += (message as EncodedReply).bytes.length;
  }

  close(): void {
    this.isClosed = true;
  }
}

function setUp() {
  const subscriptions = new Subscriptions(new Slices(new RealClock(), Infinity), () => true, () => {});
  const subscribe = (kind: SubscriptionKind, texts: readonly string[], client = new Stuck()) => {
    const names = texts.map(encodeUtf8);
    subscriptions.checkRoom(client, kind, names);
    for (const name of names) subscriptions.add(client, kind, name);
    return client;
  };
  return { subscriptions, subscribe };
}

Deno.test("the unread messages of all subscribers together are limited, and the slowest are disconnected", () => {
  const { subscriptions, subscribe } = setUp();
  const stuck = Array.from({ length: 40 }, () => subscribe("channel", ["c"]));
  const reader = subscribe("channel", ["c"]);
  const message = { channel: encodeUtf8("c"), payload: new Uint8Array(1024 * 1024), isSharded: false };
  for (let i = 0; i < 20; i++) {
    subscriptions.deliver(message);
    reader.unreadBytes = 0;
    const heldBytes = stuck.reduce((sum, one) => sum + (one.isClosed ? 0 : one.unreadBytes), 0);
    assert(heldBytes <= LIMITS.allSubscribersOutputBytes, `${heldBytes} bytes are unread`);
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
