/**
 * Requests for a key, and their outcomes. Clients send requests to nodes. A coordinator may also forward a write to the
 * coordinator of another node. `PROTOCOL.md`, "Requests", has the layouts.
 */

import type { Traced } from "../../../actors/runtime/tracing.ts";
import {
  type Failure,
  FAILURE_CODES,
  type GetRequest,
  type GetSuccess,
  type PutRequest,
  type PutSuccess,
} from "../../../actors/coordinator/protocol.ts";
import { isContentType, type SiblingValue } from "../../../actors/objects/object.ts";
import { encodeUtf8 } from "../../../actors/runtime/bytes.ts";
import { LIMITS } from "../../../actors/runtime/limits.ts";
import { type Frame, WireError } from "../frame.ts";
import type { FrameWriter } from "../frame_writer.ts";
import { ADDED } from "./handshake.ts";
import { flags, type Message, ordinal, shortUtf8, word } from "./message.ts";

const DELETE = 1, CONTEXT = 2, FORWARDED = 4, STRICT = 8, SLOPPY = 16, AS_STAND_IN = 32, TTL = 64;
const EXPIRES = 128, REPLACE = 256, AGAIN = 512, ADDS = 1024, TYPED = 2048, AGED = 4096;
const PUT_FLAGS = 2 * AGED - 1;
/** The flags for options that most writes do not use. */
const OPTIONS = PUT_FLAGS & ~(DELETE | CONTEXT | FORWARDED);
const DEFINITE = 1, COUNTS = 2;

/** Encode the sloppy quorum option as a flag. Returns 0 if the option is unset, so that the node uses its default. */
function sloppyBit(sloppy: boolean | undefined): number {
  return sloppy === undefined ? 0 : sloppy ? SLOPPY : STRICT;
}

/** Decode the sloppy quorum option from the flags `bits`, and add it to the request. An unset option stays absent. */
function withSloppy<T extends object>(request: T, bits: number): T {
  const said = bits & (STRICT | SLOPPY);
  return said === 0 ? request : { ...request, sloppy: said === SLOPPY };
}

export const GET: Message<Pick<GetRequest, "key" | "r" | "sloppy">> = {
  number: 16,
  name: "get",
  encode(writer, { key, r, sloppy }) {
    writer.u8(sloppyBit(sloppy));
    writer.u8(r);
    writer.bytes(key);
  },
  decode(frame) {
    const bits = flags(frame, STRICT | SLOPPY);
    return withSloppy({ r: frame.u8(), key: frame.rest() }, bits);
  },
};

/** The fields of a {@link PutRequest} that are in the body of the message, and not in the header of its frame. */
export type PutBody = Omit<PutRequest, "origin" | "ticket" | "deadline" | keyof Traced>;

export const PUT: Message<PutBody> = {
  number: 17,
  name: "put",
  encode(writer, body) {
    const { key, value, context, ttlMs, expiresMs } = body;
    const { contentType, ageMs } = writer.minor < ADDED.types ? {} as PutBody : body;
    writer.u16(
      (value ? 0 : DELETE) | (context ? CONTEXT : 0) | (body.forwarded ? FORWARDED : 0) |
        sloppyBit(body.sloppy) | (body.asStandIn ? AS_STAND_IN : 0) | (ttlMs === undefined ? 0 : TTL) |
        (expiresMs === undefined ? 0 : EXPIRES) | (body.replace ? REPLACE : 0) | (body.again ? AGAIN : 0) |
        (body.adds ? ADDS : 0) | (contentType === undefined ? 0 : TYPED) | (ageMs === undefined ? 0 : AGED),
    );
    writer.u8(body.w);
    writer.hex(body.requestId);
    writer.u32(body.crc32c);
    if (ttlMs !== undefined) writer.u64(ttlMs);
    if (expiresMs !== undefined) writer.u64(expiresMs);
    if (contentType !== undefined) writeContentType(writer, contentType);
    if (ageMs !== undefined) writer.u64(ageMs);
    writer.u16(key.length);
    writer.bytes(key);
    if (context) {
      writer.u32(context.length);
      writer.bytes(context);
    }
    if (value) writer.bytes(value);
  },
  decode(frame) {
    const bits = flags(frame, PUT_FLAGS);
    const w = frame.u8();
    const requestId = frame.hex(16);
    const crc32c = frame.u32();
    const options = bits & OPTIONS ? optionsIn(frame, bits) : null;
    const body = {
      key: frame.bytes(frame.u16()),
      context: bits & CONTEXT ? frame.bytes(frame.u32()) : null,
      value: bits & DELETE ? null : frame.rest(),
      crc32c,
      w,
      requestId,
      forwarded: (bits & FORWARDED) !== 0,
    };
    return options === null ? body : withSloppy({ ...body, ...options }, bits);
  },
};

/** Read the options that most writes do not use. `bits` contains the flags of the write. */
function optionsIn(frame: Frame, bits: number): Partial<PutBody> {
  return {
    ...(bits & TTL && { ttlMs: ttlIn(frame) }),
    ...(bits & EXPIRES && { expiresMs: frame.u64() }),
    ...(bits & TYPED && { contentType: contentTypeIn(frame) }),
    ...(bits & AGED && { ageMs: frame.u64() }),
    ...(bits & AS_STAND_IN && { asStandIn: true }),
    ...(bits & REPLACE && { replace: true }),
    ...(bits & AGAIN && { again: true }),
    ...(bits & ADDS && { adds: true }),
  };
}

/** Write a value's content type, prefixed by its length. An empty string means that the value has no content type. */
function writeContentType(writer: FrameWriter, contentType = ""): void {
  writer.u8(contentType.length);
  if (contentType !== "") writer.bytes(encodeUtf8(contentType));
}

function contentTypeIn(frame: Frame): string {
  const sizeBytes = frame.u8();
  const text = sizeBytes === 0 ? "" : frame.text(sizeBytes);
  if (text !== "" && !isContentType(text)) {
    throw new WireError("bad-body", "the content type of a value is not valid");
  }
  return text;
}

function ttlIn(frame: Frame): number {
  const ttlMs = frame.u64();
  if (!(ttlMs >= 1 && ttlMs <= LIMITS.ttlMs)) {
    throw new WireError("bad-body", `a time to live must be 1 to ${LIMITS.ttlMs} ms, not ${ttlMs}`);
  }
  return ttlMs;
}

/** On the wire, this time of expiry means that the value never expires. */
const NEVER = Number.MAX_SAFE_INTEGER;
/** Size of the header before each value: checksum, write time, expiry time and length. */
const VALUE_HEADER_BYTES = 24;

/** The answer to a read that met its quorum. */
export const GOT: Message<GetSuccess> = {
  number: 18,
  name: "got",
  encode(writer, { values, context }) {
    writer.u32(context.length);
    writer.bytes(context);
    writer.u32(values.length);
    for (const { value, crc32c, writtenMs, expiresMs = NEVER, contentType } of values) {
      writer.u32(crc32c);
      writer.u64(writtenMs);
      writer.u64(expiresMs);
      if (writer.minor >= ADDED.types) writeContentType(writer, contentType);
      writer.u32(value.length);
      writer.bytes(value);
    }
  },
  decode(frame) {
    const context = frame.bytes(frame.u32());
    const count = frame.u32();
    if (count * VALUE_HEADER_BYTES > frame.left) {
      throw new WireError("bad-body", `the message is too short for the ${count} values that it announces`);
    }
    const values: SiblingValue[] = [];
    for (let i = 0; i < count; i++) {
      const crc32c = frame.u32();
      const writtenMs = frame.u64();
      const expiresMs = frame.u64();
      const contentType = frame.minor < ADDED.types ? "" : contentTypeIn(frame);
      const found = { value: frame.bytes(frame.u32()), crc32c, writtenMs };
      const isPlain = expiresMs === NEVER && contentType === "";
      values.push(
        isPlain ? found : {
          ...found,
          ...(expiresMs !== NEVER && { expiresMs }),
          ...(contentType !== "" && { contentType }),
        },
      );
    }
    return { ok: true, values, context };
  },
};

/** The answer to a write that met its quorum. */
export const DONE: Message<PutSuccess> = {
  number: 19,
  name: "done",
  encode: (writer, { context }) => writer.bytes(context),
  decode: (frame) => ({ ok: true, context: frame.rest() }),
};

/** The answer to a request that failed. */
export const FAILED: Message<Failure> = {
  number: 20,
  name: "failed",
  encode(writer, { code, definite, message, answered, needed }) {
    const counts = answered !== undefined && needed !== undefined;
    writer.u8(ordinal(FAILURE_CODES, code));
    writer.u8((definite ? DEFINITE : 0) | (counts ? COUNTS : 0));
    if (counts) {
      writer.u8(answered);
      writer.u8(needed);
    }
    writer.bytes(shortUtf8(message));
  },
  decode(frame) {
    const code = word(FAILURE_CODES, frame.u8());
    const bits = flags(frame, DEFINITE | COUNTS);
    const counts = bits & COUNTS ? { answered: frame.u8(), needed: frame.u8() } : {};
    return { ok: false, code, definite: (bits & DEFINITE) !== 0, ...counts, message: frame.text(frame.left) };
  },
};
