import * as fc from "fast-check";
import { concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertNotEquals } from "../../../storage/util/testing/assert.ts";
import type { CapturedPacket, PacketKind } from "../../../storage/env/simulated/links.ts";
import { MESSAGES } from "../../testing/messages.ts";
import { FrameWriter } from "../../wire/frames/frame_writer.ts";
import { ADMIN, ADMIN_REPLY, CONTROL, CONTROL_REPLY } from "../../wire/messages/control.ts";
import { ABOUT, HELLO, PING, PONG, REFUSED, WELCOME } from "../../wire/messages/handshake_messages.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { type Message, writeMessage } from "../../wire/messages/message.ts";
import {
  APPLIED,
  APPLY,
  KEEP,
  PROBE,
  PROBED,
  READ,
  READ_ANSWER,
  READ_HINT,
  STORED,
  WRITE,
  WRITE_ANSWER,
} from "../../wire/messages/replicas.ts";
import {
  CHANGE,
  CHANGED,
  DONE,
  FAILED,
  GET,
  GOT,
  LISTED,
  NOTICE,
  PUT,
  RENEW,
  RENEWED,
} from "../../wire/messages/key_messages.ts";
import { TRANSACT, TRANSACTED } from "../../wire/messages/transaction_messages.ts";
import { READINGS, type Spoken, spokenIn } from "./tap.ts";

function frameOf<T>(message: Message<T>, body: T, number = 0): Uint8Array<ArrayBuffer> {
  const writer = new FrameWriter(LIMITS.frameBytes);
  writer.minor = PROTOCOL_VERSION.minor;
  assert(writeMessage(writer, message, { number }, body));
  return concatBytes(...writer.take());
}

let now = 0;
function unit(way: string, bytes: Uint8Array, what: PacketKind = "unit"): CapturedPacket {
  const [from = "", to = ""] = way.split(">");
  now += 1;
  const arrivedMs = now + 0.5;
  return { connection: 1, from, to, what, bytes, sentMs: now, arrivedMs, held: false };
}

/** The text for a message: its sender and receiver, its name, its key and its contents. */
function wordsOf({ from, to, message, key, text }: Spoken): string {
  return [`${from}>${to}`, message, key, text].filter((part) => part !== null && part !== "").join(" ");
}

const key = encodeUtf8("key1");
const value = encodeUtf8("c0.1");
const nodeInfo = {
  ...{ nodeId: "11".repeat(16), bootId: "22".repeat(8), clusterId: "33".repeat(16), address: "a:1" },
  ...{
    cluster: "denamo",
    hash: "crc16-slots",
    partitions: 16,
    n: 3,
    epoch: 1,
    startNumber: 1,
    pastBootIds: [],
  },
};
const version = PROTOCOL_VERSION;
const members = [{ address: "a:1", zone: "east" }, { address: "b:2", zone: "west" }];
const put = {
  kind: "put",
  key,
  value,
  crc32c: 0,
  context: null,
  w: 0,
  requestId: "44".repeat(16),
  forwarded: false,
} as const;
const place = { partition: 1, epoch: 1, correlationId: 1, from: "", deadline: 1 };
const probe = { from: "", sentAtUs: 1 };
const routed = {
  key,
  change: { kind: "read" },
  deadline: 1,
  createBy: 1,
  waitForReady: false,
  mayUseReserve: false,
  leader: "55".repeat(16),
  believed: {},
  epoch: 1,
} as const;
const failure = {
  ok: false,
  code: "quorum-unmet",
  definite: false,
  message: "",
  answered: 1,
  needed: 2,
} as const;

/** Messages of every type, each with its sender and receiver, and with the text that must describe it. */
const CONVERSATION: readonly [way: string, bytes: Uint8Array, words: string][] = [
  ["c>n1", frameOf(HELLO, { version, nodeInfo: null }), "hello as a client"],
  ["n1>c", frameOf(WELCOME, { version, nodeInfo }), `welcome to ${version.major}.${version.minor}`],
  ["n2>n1", frameOf(HELLO, { version, nodeInfo }), "hello as a peer"],
  ["n1>n2", frameOf(REFUSED, { code: "duplicate-id", message: "no" }), "refused duplicate-id"],
  ["c>n1", frameOf(PING, null), "ping"],
  ["n1>c", frameOf(PONG, null), "pong"],
  ["n1>c", frameOf(ABOUT, { clusterId: nodeInfo.clusterId, refusing: null, members }), "about 2 members"],
  ["c>n1", frameOf(GET, { key, r: 2 }, 1), "get key1 R 2"],
  ["n1>n2", frameOf(READ, { ...place, key }, 7), "read key1"],
  ["n2>n1", frameOf(READ_ANSWER, { ok: true, object: null }, 7), "read-answer key1 missing"],
  [
    "n1>c",
    frameOf(GOT, { ok: true, values: [{ value, crc32c: 0, writtenMs: 1 }], context: key }, 1),
    "got key1 [c0.1]",
  ],
  ["c>n1", frameOf(PUT, put, 2), "put key1 = c0.1"],
  [
    "n1>n2",
    frameOf(PUT, { ...put, value: null, w: 1, forwarded: true, attempt: 2 }, 3),
    "put key1 (delete), W 1, forwarded, attempt 2",
  ],
  ["n2>n1", frameOf(WRITE, { ...place, gcRound: 0, key, object: value }, 7), "write key1"],
  ["n1>n2", frameOf(WRITE_ANSWER, { ok: true }, 7), "write-answer key1 ok"],
  ["n1>n2", frameOf(STORED, [7, 8], 0), "stored 2 writes"],
  ["n2>n1", frameOf(DONE, { ok: true, context: key }, 3), "done key1"],
  ["n1>c", frameOf(FAILED, failure, 2), "failed key1 quorum-unmet (1 of 2), in doubt"],
  ["c>n1", frameOf(CHANGE, { key, change: { kind: "read" } }, 4), "change key1 read"],
  [
    "n1>c",
    frameOf(CHANGED, {
      ok: true,
      isWritten: false,
      nowMs: null,
      answer: null,
      got: { ok: true, values: [], context: key },
    }, 4),
    "changed key1 not written",
  ],
  ["n1>n2", frameOf(PROBE, probe), "probe"],
  ["n2>n1", frameOf(PROBED, probe), "probed"],
  ["n1>n2", frameOf(APPLY, routed, 5), "apply key1 read"],
  ["n2>n1", frameOf(APPLIED, { ...failure, declined: "full" }, 5), "applied key1 declined: full"],
  ["n1>c", frameOf(NOTICE, { key }), "notice key1"],
  ["c>n1", frameOf(RENEW, [{ key, state: "" }, { key, state: "old" }], 6), "renew 2 watches"],
  ["n1>c", frameOf(RENEWED, { ok: true, isUnchanged: [true, false] }, 6), "renewed 1 unchanged"],
  ["n1>c", frameOf(LISTED, { ok: true, entries: [], next: key }, 6), "listed 0 entries"],
  ["c>n1", frameOf(TRANSACT, { parts: [{ key, checks: [], changes: [] }] }, 7), "transact key1"],
  ["n1>c", frameOf(TRANSACTED, { ok: true, isCommitted: true, parts: [] }, 7), "transacted key1 committed"],
  ["n2>n1", frameOf(WRITE, { ...place, gcRound: 0, key, object: value }), "write key1 (repair)"],
  [
    "n1>n2",
    frameOf(KEEP, { ...place, gcRound: 0, key, object: value, target: "55".repeat(16) }, 8),
    "keep key1 for 55555555",
  ],
  ["n1>n2", frameOf(READ_HINT, { ...place, key }, 9), "read-hint key1"],
  [
    "n1>n2",
    frameOf(CONTROL, { to: "ring_manager", kind: "prepare", from: "x", body: null }, 1),
    "control ring_manager.prepare",
  ],
  [
    "n2>n1",
    frameOf(CONTROL_REPLY, { to: "x", from: "ring_manager", failure: null, body: null }, 1),
    "control-reply ring_manager.prepare",
  ],
  ["c>n1", frameOf(ADMIN, { kind: "status", body: {} }, 9), "admin status"],
  ["n1>c", frameOf(ADMIN_REPLY, { ok: true, reply: {} }, 9), "admin-reply status"],
];

Deno.test("recorded network traffic shows the type of each message, and labels a reply with its request's key", () => {
  assertEquals([...READINGS.keys()], MESSAGES.map(({ number }) => number));
  assertEquals([...READINGS.values()].map(({ name }) => name), MESSAGES.map(({ name }) => name));
  const spoken = spokenIn(CONVERSATION.map(([way, bytes]) => unit(way, bytes)));
  assertEquals(spoken.map(wordsOf), CONVERSATION.map(([way, , words]) => `${way} ${words}`));
  assertEquals(new Set(spoken.map(({ message }) => message)), new Set(MESSAGES.map(({ name }) => name)));
  assertEquals(spoken.map(({ sizeBytes }) => sizeBytes), CONVERSATION.map(([, bytes]) => bytes.length));
});

Deno.test("planted bug: the traffic decoder lacks one message type; the test detects it", () => {
  const names = (readings: typeof READINGS) =>
    spokenIn(CONVERSATION.map(([way, bytes]) => unit(way, bytes)), readings).map(wordsOf);
  for (const number of READINGS.keys()) {
    const readings = new Map([...READINGS].filter(([other]) => other !== number));
    assertNotEquals(names(readings), names(READINGS));
  }
});

Deno.test("the traffic decoder recognises lost and repeated messages, however the bytes are split", async () => {
  const frames = [key, encodeUtf8("key2"), encodeUtf8("key3")].map((bytes) =>
    frameOf(GET, { key: bytes, r: 0 })
  );
  const stream = concatBytes(...frames);
  const cut = fc.uniqueArray(fc.integer({ min: 1, max: stream.length - 1 }), { maxLength: 9 });
  await fc.assert(fc.property(cut, fc.nat(9), (places, lost) => {
    const at = [0, ...places.sort((a, b) => a - b), stream.length];
    const units = at.slice(1).map((end, index) => {
      const single = unit("c>n", stream.subarray(at[index], end), index === lost ? "lost" : "unit");
      return { ...single, from: at[index]!, end };
    });
    const spoken = spokenIn(units.map((unit) => ({ ...unit, from: "c" })));
    assertEquals(spoken.map((message) => message.key), ["key1", "key2", "key3"]);
    let begin = 0;
    for (const [index, { length }] of frames.entries()) {
      const end = begin + length;
      const carried = units.filter((unit) => unit.from < end && unit.end > begin);
      const fate = carried.some(({ what }) => what === "lost") ? "lost" : "arrived";
      assertEquals([spoken[index]!.fate, spoken[index]!.sentMs], [fate, carried[0]!.sentMs]);
      assertEquals(spoken[index]!.arrivedMs, Math.max(...carried.map(({ arrivedMs }) => arrivedMs)));
      begin = end;
    }
  }));
  const first = unit("c>n", stream);
  const again = { ...first, what: "again", arrivedMs: first.arrivedMs + 9 } as const;
  const spoken = spokenIn([first, again]);
  assertEquals(spoken.map(({ fate }) => fate), ["arrived", "arrived", "arrived", "again", "again", "again"]);
  assertEquals(spoken.slice(3).map((message) => message.key), ["key1", "key2", "key3"]);
});

Deno.test("recorded network traffic that cannot be decoded is shown as a number of bytes", () => {
  const whole = frameOf(GET, { key, r: 0 });
  const half = whole.subarray(0, 20);
  const noise = new Uint8Array(30).fill(255);
  const summary = (units: readonly CapturedPacket[]) =>
    spokenIn(units).map(({ message, sizeBytes }) => `${message} ${sizeBytes}`);
  assertEquals(summary([unit("a>b", whole), unit("a>b", noise), unit("a>b", whole)]), [
    `get ${whole.length}`,
    "bytes 30",
    `bytes ${whole.length}`,
  ]);
  assertEquals(summary([unit("a>b", half), unit("b>a", whole)]), ["bytes 20", `get ${whole.length}`]);
});

Deno.test("recorded network traffic shows when connections open and close, and messages still in flight", () => {
  const none = new Uint8Array(0);
  const begin = [unit("a>b", none, "connect"), unit("b>a", none, "welcome")];
  const held = { ...unit("a>b", frameOf(PING, null)), held: true, arrivedMs: Infinity };
  const spoken = spokenIn([...begin, held, unit("a>b", none, "end")]);
  assertEquals(spoken.map(wordsOf), ["a>b connect #1", "b>a accept #1", "a>b ping", "a>b end #1"]);
  assertEquals(spoken.map(({ fate }) => fate), ["arrived", "arrived", "under way", "arrived"]);
  assertEquals([spoken[2]!.arrivedMs, spoken[2]!.held], [null, true]);
});
