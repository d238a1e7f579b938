/** Formats numbers, times and keys as human-readable text. Has no side effects. */

/** A duration: `240 ms`, `3.2 s`, `5 min`, `2 h 5 min`, `3 d 4 h`. */
export function duration(ms) {
  if (ms > 0 && ms < 0.05) return "<0.1 ms";
  if (ms < 999.5) return `${ms < 9.95 && ms > 0 ? ms.toFixed(1) : Math.round(ms)} ms`;
  if (ms < 9_950) return `${(ms / 1000).toFixed(1)} s`;
  if (ms < 59_500) return `${Math.round(ms / 1000)} s`;
  const minutes = Math.max(1, Math.floor(ms / 60_000));
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/** A number of bytes: `12 B`, `1.5 MiB`. */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const rank = bytes < 1024 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(bytes) / 10));
  const value = bytes / 1024 ** rank;
  return `${rank === 0 ? Math.round(value) : value.toFixed(value < 99.95 ? 1 : 0)} ${units[rank]}`;
}

/** A number with separators between thousands, and one decimal below 100: `0.4`, `12.5`, `1,204`. */
export function number(value) {
  if (value === 0 || Math.abs(value) >= 99.95) return Math.round(value).toLocaleString("en");
  return value.toLocaleString("en", { maximumFractionDigits: 1 });
}

/** A count with its noun: `1 write`, `1,204 writes`. */
export function counted(count, noun) {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/** The time of day, in the time zone of the browser: `14:02:11`. */
export function clock(atMs, withSeconds = true) {
  const time = new Date(atMs);
  const parts = [time.getHours(), time.getMinutes(), ...withSeconds ? [time.getSeconds()] : []];
  return parts.map((part) => String(part).padStart(2, "0")).join(":");
}

/** The time of day, and also the date unless it is today: `Jan 5, 14:02:11`. */
export function moment(atMs) {
  const time = new Date(atMs);
  if (time.toDateString() === new Date().toDateString()) return clock(atMs);
  return `${time.toLocaleDateString("en", { month: "short", day: "numeric" })}, ${clock(atMs)}`;
}

/** The database that holds the locks. The lower numbers are those of Redis. */
export const LOCKS_DATABASE = 16;

export function databaseInWords(database) {
  return database === LOCKS_DATABASE ? "lock" : `db ${database}`;
}

/** Turns a message into a sentence. Addresses at its beginning stay as they are. */
export function sentence(message) {
  const text = /^[a-z]+[,:]? /.test(message) ? message[0].toUpperCase() + message.slice(1) : message;
  return /[.!?]$/.test(text) ? text : `${text}.`;
}

// A key is any sequence of bytes, but people type and read text. So a key is written as its UTF-8 text, and `\x` with
// two hex digits stands for each byte that is not UTF-8, or that a reader could not see or could mistake for something
// else: control characters, unusual spaces, and characters that change the direction of text. `\\` stands for a
// backslash. Every key has exactly one such text, and `keyOf` turns it back into the bytes.

const HIDDEN = /[\p{C}\p{Z}\u{115f}\u{1160}\u{2800}\u{3164}\u{ffa0}]/u;
const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });

/** Write a key as segments of text. An escaped segment stands for characters that cannot be shown. */
export function segmentsOf(key) {
  const segments = [];
  const add = (text, isEscaped) => {
    const last = segments.at(-1);
    if (last?.isEscaped === isEscaped) last.text += text;
    else segments.push({ text, isEscaped });
  };
  for (let at = 0; at < key.length;) {
    const character = characterAt(key, at);
    const bytes = character === null ? key.subarray(at, at + 1) : ENCODER.encode(character);
    if (character === "\\") add("\\\\", true);
    else if (character === " " || (character !== null && !HIDDEN.test(character))) add(character, false);
    else add(Array.from(bytes, (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join(""), true);
    at += bytes.length;
  }
  return segments;
}

/** The UTF-8 character that begins at a position; null if there is none. */
function characterAt(bytes, at) {
  const length = bytes[at] < 0x80 ? 1 : bytes[at] < 0xe0 ? 2 : bytes[at] < 0xf0 ? 3 : 4;
  const some = bytes.subarray(at, at + length);
  const character = DECODER.decode(some);
  // Invalid bytes decode to U+FFFD, so encoding the result again does not give the same bytes.
  return ENCODER.encode(character).join() === some.join() ? character : null;
}

export function keyText(key) {
  return segmentsOf(key).map(({ text }) => text).join("");
}

/** Converts a typed key to bytes. Any escape other than `\\` and `\xHH` is taken literally. */
export function keyOf(text) {
  const parts = text.split(/(\\\\|\\x[0-9a-fA-F]{2})/);
  return Uint8Array.from(parts.flatMap((part, index) => {
    if (index % 2 === 0) return [...ENCODER.encode(part)];
    return part === "\\\\" ? 0x5c : parseInt(part.slice(2), 16);
  }));
}

/** A key as a part of a URL. Everything but letters and digits is percent-encoded. */
export function keyPath(key) {
  return Array.from(key, (byte) => {
    const character = String.fromCharCode(byte);
    return /[A-Za-z0-9]/.test(character) ? character : `%${byte.toString(16).padStart(2, "0").toUpperCase()}`;
  }).join("");
}

/** A value as people can read it: indented JSON, text, or the bytes in hex. Long values are cut. */
export function valueText(value, limit = 4_000) {
  const shown = value.subarray(0, limit);
  const isCut = value.length > limit;
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(shown, { stream: isCut });
    // deno-lint-ignore no-control-regex -- a text with these characters is shown as bytes
    if (/[\x00-\x08\x0e-\x1f\x7f]/.test(text)) throw new Error("not a text");
    if (!isCut && /^\s*[[{]/.test(text)) {
      try {
        const indented = JSON.stringify(JSON.parse(text), null, 2);
        // Parsing rounds large numbers and drops repeated names. Then the text is shown as it is.
        const isSame = indented.replace(/\s/g, "") === text.replace(/\s/g, "");
        if (isSame) return { kind: "JSON", text: indented, isCut };
      } catch {
        // It only looks like JSON.
      }
    }
    return { kind: "text", text, isCut };
  } catch {
    const some = shown.subarray(0, limit / 4);
    const lines = [];
    for (let at = 0; at < some.length; at += 16) {
      lines.push(some.subarray(at, at + 16).toHex().match(/../g).join(" "));
    }
    return { kind: "bytes", text: lines.join("\n"), isCut: some.length < value.length };
  }
}
