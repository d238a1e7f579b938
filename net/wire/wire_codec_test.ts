import fc from "fast-check";
import type { ReadAnswer, WriteAnswer } from "../../actors/dynamo/quorum/answers.ts";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { MESSAGES } from "../testing/messages.ts";
import { type Frame, WireError } from "./frames/frame.ts";
import { FrameReader } from "./frames/frame_reader.ts";
import { FrameWriter } from "./frames/frame_writer.ts";
import { DiallingEnd, ListeningEnd } from "./frames/sent_at.ts";
import { ADMIN, ADMIN_REPLY, CONTROL, CONTROL_REPLY } from "./messages/control.ts";
import { ABOUT, HELLO, PING, PONG, REFUSAL_CODES, REFUSED, WELCOME } from "./messages/handshake_messages.ts";
import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { type Message, readMessage, writeMessage } from "./messages/message.ts";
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
} from "./messages/replicas.ts";
import { CHANGE, CHANGED, DONE, FAILED, GET, GOT, NOTICE, PUT } from "./messages/key_messages.ts";
import { FAILURE_CODES } from "../../actors/dynamo/quorum/failure.ts";
import { HANDICAPS } from "../../actors/dynamo/gossip/suitability.ts";

/** Encode a message as one frame. */
function bytesOf<T>(
  message: Message<T>,
  body: T,
): Uint8Array<ArrayBuffer> {
  const writer = new FrameWriter(LIMITS.frameBytes);
  writer.minor = PROTOCOL_VERSION.minor;
  assert(writeMessage(writer, message, { number: 1 }, body));
  return concatBytes(...writer.take());
}

/** Read a stream that consists of one frame. */
function frameOf(bytes: Uint8Array): Frame {
  const reader = new FrameReader(LIMITS.frameBytes);
  for (let at = 0; at < bytes.length;) {
    reader.next();
    const space = reader.space();
    const count = Math.min(space.length, bytes.length - at);
    space.set(bytes.subarray(at, at + count));
    reader.fed(count);
    at += count;
  }
  const frame = reader.next();
  assert(frame);
  frame.minor = PROTOCOL_VERSION.minor;
  return frame;
}

/** A frame with this message number and these bytes as its body. */
function raw(message: number, body: Uint8Array): Frame {
  const writer = new FrameWriter(LIMITS.frameBytes);
  writer.begin(message, 1, 0);
  writer.bytes(body);
  writer.end();
  return frameOf(concatBytes(...writer.take()));
}

const blob = (most = 200, least = 0) => fc.uint8Array({ minLength: least, maxLength: most });
const hex = (size: number) => fc.uint8Array({ minLength: size, maxLength: size }).map((id) => id.toHex());
const u32 = fc.integer({ min: 0, max: 0xffff_ffff });
const u16 = fc.integer({ min: 0, max: 0xffff });
const u8 = fc.integer({ min: 0, max: 255 });
const words = fc.string({ maxLength: 60, unit: "grapheme" });
const placement = { partition: u16, epoch: fc.maxSafeNat() };
const version = fc.record({ major: fc.constant(PROTOCOL_VERSION.major), minor: fc.constant(0) });
const facts = fc.record({
  ...{ nodeId: hex(16), bootId: hex(8), clusterId: hex(16), address: words, cluster: words, hash: words },
  ...{
    startNumber: u32,
    pastBootIds: fc.array(hex(8), { maxLength: 255 }),
    partitions: u32,
    n: u8,
    epoch: fc.maxSafeNat(),
  },
});
const epoch = fc.option(fc.record({ epoch: fc.maxSafeNat() }), { nil: {} });
const plain = fc.dictionary(fc.string({ minLength: 1, maxLength: 5, unit: "grapheme-ascii" }), fc.nat());
const asked = fc.constantFrom("timeout", "dead", "crashed");

const term = fc.record({ term: hex(24) }, { requiredKeys: [] });
const isAtomic = fc.constantFrom({}, { isAtomic: true });

/** Adds the fields of `more` to each body. */
function extended(bodies: fc.Arbitrary<object>, more: fc.Arbitrary<object>): fc.Arbitrary<object> {
  return fc.tuple(bodies, more).map(([body, fields]) => ({ ...body, ...fields }));
}

const readAnswer: fc.Arbitrary<ReadAnswer> = fc.oneof(
  fc.constant({ ok: false, code: "incomplete" as const, object: null }),
  extended(fc.constant({ ok: true, object: null }), term),
  extended(fc.record({ ok: fc.constant(true), object: blob(), gcRound: fc.maxSafeNat() }), term),
  extended(
    fc.record({ ok: fc.constant(true), wholeHash: hex(8), object: blob(), gcRound: fc.maxSafeNat() }),
    term,
  ),
  fc.record({
    ok: fc.constant(false),
    code: fc.constant("incomplete" as const),
    object: blob(),
    gcRound: fc.maxSafeNat(),
  }),
  fc.tuple(fc.constantFrom("unreadable", "wrong-epoch", "overloaded", "unavailable"), epoch)
    .map(([code, epoch]) => ({ ok: false, code, ...epoch })),
) as fc.Arbitrary<ReadAnswer>;
const writeAnswer: fc.Arbitrary<WriteAnswer> = fc.oneof(
  extended(fc.constant({ ok: true }), term),
  fc.tuple(fc.constantFrom("wrong-epoch", "corrupt", "future-dot", "ring-changing"), fc.boolean(), epoch)
    .map(([code, definite, epoch]) => ({ ok: false, code, definite, ...epoch })),
) as fc.Arbitrary<WriteAnswer>;

const got = fc.record({
  ok: fc.constant(true),
  values: fc.array(
    fc.record({
      ...{ value: blob(), crc32c: u32, writtenMs: fc.maxSafeNat() },
      ...{ expiresMs: fc.nat(), contentType: fc.constant("a/b") },
    }, { requiredKeys: ["value", "crc32c", "writtenMs"] }),
  ),
  context: blob(),
  winner: u32,
  isDeleted: fc.constant(true),
}, { requiredKeys: ["ok", "values", "context"] });
const clientChange = fc.oneof(
  fc.constant({ kind: "read" }),
  extended(
    fc.record({ kind: fc.constant("compareAndSet"), context: blob(), value: fc.option(blob()) }),
    fc.constantFrom({}, { ttlMs: 1 }, { expiresMs: 0, contentType: "a/b" }),
  ),
  extended(
    fc.record({ kind: fc.constant("increment"), isWhole: fc.boolean(), amount: fc.integer().map(String) }),
    fc.constantFrom({}, { ttlMs: LIMITS.ttlMs }),
  ),
);
const commands = fc.record({
  ...{ kind: fc.constant("commands"), calls: blob(), protocol: fc.constantFrom(2, 3), seed: u32 },
  mayWrite: fc.boolean(),
  user: fc.string(),
  client: u32,
  watched: fc.record({ exists: fc.boolean(), context: blob() }),
  inputs: fc.array(fc.record({ name: blob(), held: fc.option(fc.record({ value: blob() })) })),
}, { requiredKeys: ["kind", "calls", "protocol", "seed", "mayWrite"] });

/** Whether a request allows stand-ins. The field may be absent. */
const standIns = fc.constantFrom({}, { sloppy: true }, { sloppy: false });

/** The fields of a request that are read from the header of its frame, and from the connection. */
const HEADER = { correlationId: fc.constant(1), from: fc.constant("") };

/** Every message, with a generator of bodies for it. */
const SAMPLES: readonly [Message<never>, fc.Arbitrary<unknown>][] = [
  [HELLO, fc.record({ version, facts: fc.option(facts) })],
  [WELCOME, fc.record({ version, facts })],
  [
    REFUSED,
    fc.record({ code: fc.constantFrom(...REFUSAL_CODES), message: words }).chain((refused) =>
      refused.code === "forgotten-start"
        ? fc.record({ startNumber: u32, bootId: hex(8) }).map((forgotten) => ({ ...refused, forgotten }))
        : fc.constant(refused)
    ),
  ],
  [PING, fc.constant(null)],
  [PONG, fc.constant(null)],
  [
    ABOUT,
    fc.record({
      clusterId: hex(16),
      refusing: fc.constantFrom(null, "stopping"),
      members: fc.array(fc.constantFrom({ address: "a:1", zone: "" }, { address: "b:2", zone: "east" })),
    }),
  ],
  [
    GET,
    extended(
      extended(fc.record({ key: blob(), r: u8 }), standIns),
      fc.constantFrom({}, { isLinearizable: true }, { isWatched: true }),
    ),
  ],
  [
    PUT,
    fc.tuple(
      fc.record({
        ...{ key: blob(), value: fc.option(blob(100_000)), context: fc.option(blob()), crc32c: u32 },
        ...{
          w: u8,
          requestId: hex(16),
          forwarded: fc.boolean(),
          kind: fc.constantFrom("put", "set", "import"),
        },
      }),
      standIns,
      fc.constantFrom({}, { asStandIn: true }, { expiresMs: 7 }, { attempt: 256, ttlMs: 9 }, {
        contentType: "text/html",
        afterMs: 5,
      }),
    ).map(([body, said, asStandIn]) => ({ ...body, ...said, ...asStandIn })),
  ],
  [GOT, got],
  [
    DONE,
    fc.record({ ok: fc.constant(true), context: blob(), sloppy: fc.constant(true) }, {
      requiredKeys: ["ok", "context"],
    }),
  ],
  [
    FAILED,
    fc.tuple(
      fc.record({
        ...{ ok: fc.constant(false), code: fc.constantFrom(...FAILURE_CODES) },
        ...{ definite: fc.boolean(), message: words },
      }),
      fc.option(fc.record({ answered: u8, needed: u8 }), { nil: {} }),
      fc.constantFrom({}, { isLate: true }),
    ).map(([failure, counts, late]) => ({ ...failure, ...counts, ...late })),
  ],
  [CHANGE, fc.record({ key: blob(), change: clientChange })],
  [
    CHANGED,
    fc.record({
      ok: fc.constant(true),
      isWritten: fc.boolean(),
      nowMs: fc.option(fc.maxSafeNat()),
      answer: fc.option(blob()),
      got,
    }),
  ],
  [NOTICE, fc.record({ key: blob() })],
  [
    READ,
    extended(
      fc.record({ ...placement, key: blob(), ...HEADER, deadline: fc.constant(LIMITS.defaultDeadlineMs) }),
      isAtomic,
    ),
  ],
  [READ_ANSWER, readAnswer],
  [
    WRITE,
    extended(
      fc.record({ ...placement, ...HEADER, gcRound: fc.maxSafeNat(), key: blob(), object: blob(100_000) }),
      isAtomic,
    ),
  ],
  [WRITE_ANSWER, writeAnswer],
  [
    KEEP,
    fc.record({
      ...{ ...placement, ...HEADER, gcRound: fc.maxSafeNat(), target: hex(16) },
      ...{ key: blob(), object: blob(100_000) },
    }),
  ],
  [
    READ_HINT,
    fc.record({ ...placement, key: blob(), ...HEADER, deadline: fc.constant(LIMITS.defaultDeadlineMs) }),
  ],
  [STORED, fc.array(fc.maxSafeNat())],
  ...[PROBE, PROBED].map((message) => [message, fc.constant({ sentAtUs: 1, from: "" })]),
  [
    APPLY,
    fc.record({
      ...{ key: blob(), leader: hex(16), patient: fc.boolean(), mayUseReserve: fc.boolean() },
      ...{ deadline: fc.constant(LIMITS.defaultDeadlineMs), createBy: fc.constant(-Infinity) },
      epoch: u32,
      believed: fc.record({ handicap: fc.constantFrom(...HANDICAPS), distanceMs: u16.filter(Boolean) }, {
        requiredKeys: [],
      }),
      change: fc.oneof(clientChange, commands),
    }),
  ],
  [
    APPLIED,
    fc.oneof(
      extended(
        got,
        fc.record({
          isWritten: fc.boolean(),
          nowMs: fc.option(u32),
          answer: fc.option(blob()),
          writtenMs: u32,
        }, { requiredKeys: ["isWritten", "nowMs", "answer"] }),
      ),
      fc.record({
        ok: fc.constant(false),
        declined: fc.constantFrom("unable", "full", "newer-ring"),
        code: fc.constantFrom(...FAILURE_CODES),
        definite: fc.boolean(),
        message: words,
      }),
    ),
  ],
  [CONTROL, fc.record({ to: fc.constant("a"), kind: fc.constant("k"), from: fc.constant(""), body: plain })],
  [
    CONTROL_REPLY,
    fc.record({ to: fc.constant("a"), from: fc.constant("b"), failure: fc.option(asked), body: plain }),
  ],
  [ADMIN, fc.record({ kind: fc.constant("status"), body: plain })],
  [
    ADMIN_REPLY,
    fc.oneof(
      fc.record({ ok: fc.constant(true), reply: plain }),
      fc.record({ ok: fc.constant(false), code: asked, message: fc.constant("no") }),
    ),
  ],
] as unknown as readonly [Message<never>, fc.Arbitrary<unknown>][];

Deno.test("every message type keeps its number in the wire protocol, and no number is used twice", () => {
  const table = MESSAGES.map(({ number, name }) => `${number} ${name}`);
  assertEquals(table, [
    ...["1 hello", "2 welcome", "3 refused", "4 ping", "5 pong", "6 about"],
    ...["16 get", "17 put", "18 got", "19 done", "20 failed", "21 change", "22 changed", "23 notice"],
    ...["32 read", "33 read-answer", "34 write", "35 write-answer", "36 keep", "37 read-hint", "38 stored"],
    ...["39 probe", "40 probed", "41 apply", "42 applied"],
    ...["48 control", "49 control-reply", "50 admin", "51 admin-reply"],
  ]);
  const numbers = MESSAGES.map(({ number }) => number);
  assertEquals(new Set(numbers).size, numbers.length);
  assertEquals(SAMPLES.map(([message]) => message.number), numbers);
});

Deno.test("put: the lease arrives as a time on the node's clock, and has ended if that clock is unknown", () => {
  const none = new Uint8Array(0);
  const put = {
    kind: "put" as const,
    key: none,
    value: null,
    crc32c: 0,
    context: null,
    w: 0,
    requestId: "00".repeat(16),
    forwarded: false,
  };
  const client = new DiallingEnd();
  const leaseAtNode = () => {
    const writer = new FrameWriter(LIMITS.frameBytes);
    writer.stampOf = (localMs) => client.earliestStamp(localMs);
    assert(writeMessage(writer, PUT, { number: 1 }, { ...put, attempt: 256, createBy: 260 }));
    const frame = frameOf(concatBytes(...writer.take()));
    frame.sentAt = 5_000;
    return readMessage(PUT, frame).createBy;
  };
  assertEquals(leaseAtNode(), -Infinity);
  client.sentAt(new ListeningEnd().stamp(5_000), 100);
  assertEquals(leaseAtNode(), 5_159, "160 ms later, less the drift");
});

for (const [message, bodies] of SAMPLES) {
  Deno.test(`${message.name}: a message round-trips, and a damaged message is refused or read to its last byte`, () => {
    fc.assert(
      fc.property(bodies, (body) => {
        const bytes = bytesOf(message, body as never);
        assertEquals(readMessage(message, frameOf(bytes)), body as never);
        const content = bytes.subarray(26);
        for (let size = 0; size < Math.min(content.length, 200); size++) {
          const frame = raw(message.number, content.subarray(0, size));
          wholeOrRefused(message, frame);
        }
        wholeOrRefused(message, raw(message.number, concatBytes(content, Uint8Array.of(1))));
      }),
      { numRuns: 25 },
    );
  });

  Deno.test(`${message.name}: random bytes are either refused or decoded to the last byte`, () => {
    fc.assert(
      fc.property(blob(120), (bytes) => wholeOrRefused(message, raw(message.number, bytes))),
      { numRuns: 300 },
    );
  });
}

/** Check that a body is either decoded to its last byte, or refused with a WireError. */
function wholeOrRefused(message: Message<never>, frame: Frame): void {
  try {
    readMessage(message, frame);
    assertEquals(frame.left, 0);
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
  }
}

Deno.test("planted bug: a decoder does not read all bytes of a message; the codec detects this", () => {
  const careless: Message<Uint8Array> = {
    number: 200,
    name: "careless",
    encode: (writer, bytes) => writer.bytes(bytes),
    decode: (frame) => frame.bytes(1),
  };
  assertThrows(() => readMessage(careless, raw(200, new Uint8Array(2))), WireError, "too many");
});

Deno.test("a message that announces more items than its body can hold is refused before memory is allocated for them", () => {
  const body = new Uint8Array(9);
  new DataView(body.buffer).setUint32(5, 0xffff_ffff);
  assertThrows(() => readMessage(GOT, raw(GOT.number, body)), WireError, "cut short");
});

Deno.test("an unknown failure code or flag is refused", () => {
  assertThrows(() => readMessage(FAILED, raw(FAILED.number, Uint8Array.of(99, 0))), WireError, "code 99");
  assertThrows(() => readMessage(FAILED, raw(FAILED.number, Uint8Array.of(0, 128))), WireError, "flags 128");
});

Deno.test("the decoder of one message type refuses a frame of another type", () => {
  assertThrows(() => readMessage(GET, raw(PUT.number, new Uint8Array(9))), WireError, 'expected "get"');
});

Deno.test("a message that cannot be encoded does not change the rest of the output", () => {
  const writer = new FrameWriter(LIMITS.frameBytes);
  writeMessage(writer, GET, { number: 1 }, { key: Uint8Array.of(1), r: 0 });
  assertThrows(() => writeMessage(writer, ADMIN, { number: 2 }, { kind: "x", body: undefined }));
  writeMessage(writer, PING, { number: 3 }, null);
  const frames = concatBytes(...writer.take());
  assertEquals(frames.length, 26 + 3 + 26);
});

/** Check that a control message with these MessagePack bytes is refused. */
function refusedControl(bytes: readonly number[] | Uint8Array): void {
  const frame = raw(CONTROL.number, Uint8Array.from(bytes));
  assertEquals(assertThrows(() => readMessage(CONTROL, frame), WireError).code, "bad-body");
}

Deno.test("FAULTS 5: a control message that announces a huge array, map or byte string is refused", () => {
  for (const type of [0xdd, 0xdf, 0xc6]) refusedControl([type, 255, 255, 255, 255]);
});

Deno.test("FAULTS 6: a control message with 10^6 nested arrays is refused", () => {
  refusedControl(new Uint8Array(1_000_000).fill(0x91));
});

Deno.test("FAULTS 7: __proto__ and duplicate keys are refused, and no prototype is changed", () => {
  const key = (text: string) => [0xa0 | text.length, ...new TextEncoder().encode(text)];
  const control = (body: readonly number[]) => [0x94, ...key("a"), ...key("k"), ...key("b"), ...body];
  refusedControl(control([0x81, ...key("__proto__"), 0x81, ...key("x"), 1]));
  refusedControl(control([0x82, ...key("x"), 1, ...key("x"), 2]));
  assertEquals(({} as Record<string, unknown>)["x"], undefined);
});

Deno.test("FAULTS 8: NaN, extension types and integers over 2^53 are refused, not rounded", () => {
  const control = (...body: readonly number[]) => [0x94, 0xa1, 97, 0xa1, 107, 0xa1, 98, ...body];
  refusedControl(control(0xcb, 0x7f, 0xf8, 0, 0, 0, 0, 0, 0));
  refusedControl(control(0xd4, 1, 2));
  refusedControl(control(0xcf, 0, 0x20, 0, 0, 0, 0, 0, 1));
});
