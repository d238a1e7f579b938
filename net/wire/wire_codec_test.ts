import * as fc from "fast-check";
import { concatBytes } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { blob, bytesOf, frameOf, SAMPLES } from "../testing/message_samples.ts";
import { MESSAGES } from "../testing/messages.ts";
import { type Frame, WireError } from "./frames/frame.ts";
import { FrameWriter } from "./frames/frame_writer.ts";
import { DiallingEnd, ListeningEnd } from "./frames/sent_at.ts";
import { ADMIN, CONTROL } from "./messages/control.ts";
import { PING } from "./messages/handshake_messages.ts";
import { type Message, readMessage, writeMessage } from "./messages/message.ts";
import { FAILED, GET, GOT, PUT } from "./messages/key_messages.ts";

/** A frame with this message number and these bytes as its body. */
function raw(message: number, body: Uint8Array): Frame {
  const writer = new FrameWriter(LIMITS.frameBytes);
  writer.begin(message, 1, 0);
  writer.bytes(body);
  writer.end();
  return frameOf(concatBytes(...writer.take()));
}

Deno.test("every message type keeps its number in the wire protocol, and no number is used twice", () => {
  const table = MESSAGES.map(({ number, name }) => `${number} ${name}`);
  assertEquals(table, [
    ...["1 hello", "2 welcome", "3 refused", "4 ping", "5 pong", "6 about"],
    ...["16 get", "17 put", "18 got", "19 done", "20 failed", "21 change", "22 changed", "23 notice"],
    ...["24 renew", "25 renewed", "26 listed", "27 transact", "28 transacted"],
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
  Deno.test(`${message.name}: a message round-trips, and a damaged message is refused or read to its last byte`, async () => {
    await fc.assert(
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

  Deno.test(`${message.name}: random bytes are either refused or decoded to the last byte`, async () => {
    await fc.assert(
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
