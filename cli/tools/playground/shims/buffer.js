/** The part of `node:buffer` that a simulated node uses. Other encodings throw. */

const ENCODERS = {
  utf8: (text) => new TextEncoder().encode(text),
  hex: (text) => (text.match(/../g) ?? []).map((pair) => parseInt(pair, 16)),
};
const DECODERS = {
  hex: (byte) => byte.toString(16).padStart(2, "0"),
  latin1: (byte) => String.fromCharCode(byte),
};

export class Buffer extends Uint8Array {
  static from(source, ...rest) {
    return typeof source === "string"
      ? new Buffer(ENCODERS[rest[0] ?? "utf8"](source))
      : new Buffer(source, ...rest);
  }

  static byteLength(text) {
    return ENCODERS.utf8(text).length;
  }

  static compare(a, b) {
    const at = a.findIndex((byte, index) => byte !== b[index]);
    return Math.sign(at < 0 || at === b.length ? a.length - b.length : a[at] - b[at]);
  }

  toString(encoding) {
    return [...this].map(DECODERS[encoding]).join("");
  }
}

export function isUtf8(bytes) {
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    return true;
  } catch {
    return false;
  }
}
