/**
 * A layout declares how a value is written as bytes. The type of the value, its encoder and its checking decoder all
 * follow from this one declaration. Numbers are big-endian. `schema.ts` does the same for MessagePack.
 *
 * @example
 * ```ts
 * import { readWhole } from "./byte_reader.ts";
 * import { encodeWhole, type LaidOut, optional, rest, struct, u16, u8 } from "./binary.ts";
 * import { assertEquals } from "@std/assert";
 *
 * const request = struct({ flags: u8, partition: u16, limit: optional(4, u8), key: rest });
 * const value: LaidOut<typeof request> = { partition: 258, limit: 9, key: Uint8Array.of(7) };
 * const bytes = encodeWhole(request, value);
 * assertEquals([...bytes], [4, 1, 2, 9, 7]);
 * assertEquals(readWhole(bytes, request.read), value);
 * ```
 */

import { type ByteReader, readWhole } from "./byte_reader.ts";
import { ByteWriter } from "./byte_writer.ts";
import { encodeUtf8 } from "./bytes.ts";
import type { HexCache } from "./hex_cache.ts";
import type { Flat, Same } from "./schema.ts";

/**
 * Writes and reads values of one type. A {@link struct} passes `flags` to its fields: a number whose bits store the
 * struct's boolean flags and say which of its optional fields are present.
 */
export interface Layout<T> {
  write(to: ByteWriter, value: T, flags?: number): void;
  /** Calls `from.fail` if the bytes are not valid. Byte arrays in the value share the memory of the input. */
  read(from: ByteReader, flags?: number): T;
  /** Whether `read` may return undefined. A struct then leaves the field out. */
  readonly isOptional?: boolean;
  /** A struct has one set of flag bits for all its fields. This mask selects the bits that this field uses. */
  readonly mask?: number;
  /** Returns the flags to set for this value. */
  flagsOf?(to: ByteWriter, value: T): number;
  /** Whether this layout can write the value: see {@link variants}. By default it can write every value. */
  fits?(value: unknown): boolean;
}

/** The type of the values of a layout. */
export type LaidOut<L> = L extends Layout<infer T> ? T : never;

/** Encodes one value. `readWhole` decodes it. */
export function encodeWhole<T>(
  layout: Layout<T>,
  value: T,
  writer: ByteWriter = new ByteWriter(),
): Uint8Array {
  layout.write(writer, value);
  return writer.result;
}

export const u8: Layout<number> = { write: (to, value) => to.u8(value), read: (from) => from.u8() };
export const u16: Layout<number> = { write: (to, value) => to.u16(value), read: (from) => from.u16() };
export const u32: Layout<number> = { write: (to, value) => to.u32(value), read: (from) => from.u32() };
export const u64: Layout<number> = { write: (to, value) => to.u64(value), read: (from) => from.u64() };
export const boolean: Layout<boolean> = { write: (to, value) => to.u8(+value), read: (from) => from.flag() };
/** A short text: its length in two bytes, and its UTF-8 bytes. */
export const name: Layout<string> = { write: (to, value) => to.name(value), read: (from) => from.name() };

/** All bytes up to the end of the input. */
export const rest: Layout<Uint8Array> = {
  write: (to, value) => to.bytes(value),
  read: (from) => from.rest(),
  fits: (value) => value !== null,
};

const SENTENCE_BYTES = 1024;

/** A text for people, up to the end of the input. It is cut off after 1 KiB, between two characters. */
export const sentence: Layout<string> = {
  write(to, value) {
    const bytes = encodeUtf8(value);
    let end = Math.min(bytes.length, SENTENCE_BYTES);
    while ((bytes[end]! & 0xc0) === 0x80) end--;
    to.bytes(bytes.subarray(0, end));
  },
  read: (from) => from.text(from.left),
};

/** An id of `sizeBytes` bytes. In memory it is a text of hex digits. */
export function hex(sizeBytes: number): Layout<string> {
  return { write: (to, value) => to.hex(value), read: (from) => from.hex(sizeBytes) };
}

/** Like {@link hex}, for an id that occurs again and again. */
export function recurringHex(cache: HexCache): Layout<string> {
  return { write: (to, value) => to.hex(value), read: (from) => from.recurringHex(cache) };
}

/** A byte array with a length prefix. */
export function sized(length: Layout<number>): Layout<Uint8Array> {
  return {
    write(to, value) {
      length.write(to, value.length);
      to.bytes(value);
    },
    read: (from) => from.bytes(length.read(from)),
  };
}

/** A value after its length in bytes. This lets a layout that takes the rest of its input stand before other fields. */
export function enclosed<T>(length: Layout<number>, inner: Layout<T>): Layout<T> {
  const bytes = sized(length);
  return {
    write: (to, value) => bytes.write(to, encodeWhole(inner, value)),
    read: (from) =>
      readWhole(bytes.read(from), inner.read) ?? from.fail("an enclosed value that is not valid"),
  };
}

/** A text in UTF-8, after its length in bytes. */
export function text(length: Layout<number>): Layout<string> {
  const bytes = sized(length);
  return {
    write(to, value) {
      if (value === "") length.write(to, 0);
      else bytes.write(to, encodeUtf8(value));
    },
    read(from) {
      const sizeBytes = length.read(from);
      return sizeBytes === 0 ? "" : from.text(sizeBytes); // most texts are empty, and decoding is slow
    },
  };
}

/** An array: the number of items, then the items. If `count` is null, the items go on up to the end of the input. */
export function array<T>(count: Layout<number> | null, item: Layout<T>): Layout<readonly T[]> {
  return {
    write(to, items) {
      count?.write(to, items.length);
      for (const element of items) item.write(to, element);
    },
    read(from) {
      const items: T[] = [];
      const length = count?.read(from);
      while (length === undefined ? from.left > 0 : items.length < length) items.push(item.read(from));
      return items;
    },
  };
}

/** One of the texts in `words`, encoded as its index. Add new texts only at the end, so that no index changes. */
export function word<T extends string>(words: readonly T[]): Layout<T> {
  return variants(...words.map((word) => constant(word)));
}

/** Writes a value with the first of `layouts` that fits it. One byte before the value holds that layout's index. */
export function variants<L extends readonly Layout<unknown>[]>(...layouts: L): Layout<LaidOut<L[number]>> {
  return {
    write(to, value) {
      let code = 0;
      while (layouts[code]?.fits?.(value) === false) code++;
      if (code === layouts.length) {
        throw new RangeError(`cannot encode ${JSON.stringify(value)}: it fits none of the layout's variants`);
      }
      to.u8(code);
      layouts[code]!.write(to, value);
    },
    read(from) {
      const code = from.u8();
      return (layouts[code] ?? from.fail(`the unknown code ${code}`)).read(from) as LaidOut<L[number]>;
    },
  };
}

/** A field that always has this value. It takes no bytes. */
export function constant<const T>(value: T): Layout<T> {
  return { write() {}, read: () => value, isOptional: value === undefined, fits: (other) => other === value };
}

/** Refuses to read a value for which `isValid` returns false. `problem` describes such a value, for people. */
export function checked<T>(inner: Layout<T>, isValid: (value: T) => boolean, problem: string): Layout<T> {
  return {
    ...inner,
    read(from, flags) {
      const value = inner.read(from, flags);
      return isValid(value) ? value : from.fail(problem);
    },
  };
}

/** A field that may be `none` (null or undefined). In the encoding, the value `written` stands for `none`. */
export function noneAs<T, N extends null | undefined>(inner: Layout<T>, none: N, written: T): Layout<T | N> {
  return {
    write: (to, value) => inner.write(to, value ?? written),
    read(from) {
      const value = inner.read(from);
      return value === written ? none : value;
    },
    isOptional: none === undefined,
  };
}

/** A field that was added in protocol version `minor`. Reading it from an older message returns the value `before`. */
export function since<T, const B>(minor: number, inner: Layout<T>, before: B): Layout<T | B> {
  return {
    ...inner,
    flagsOf: (to, value) => to.minor < minor ? 0 : inner.flagsOf?.(to, value as T) ?? 0,
    write(to, value, flags) {
      if (to.minor >= minor) inner.write(to, value as T, flags);
    },
    read: (from, flags = 0) =>
      from.minor < minor && !(flags & (inner.mask ?? 0)) ? before : inner.read(from, flags),
  };
}

/** A boolean that is stored as the bit `mask` in the flags of its struct. */
export function flag(mask: number): Layout<boolean> {
  return {
    mask,
    flagsOf: (_, value) => value ? mask : 0,
    write() {},
    read: (_, flags) => (flags! & mask) !== 0,
  };
}

/** An optional boolean: true sets the flag bit `yes`, false sets `no`. Without `no`, false decodes as undefined. */
export function option(yes: number, no = 0): Layout<boolean | undefined> {
  return {
    mask: yes | no,
    flagsOf: (_, value) => value === undefined ? 0 : value ? yes : no,
    write() {},
    read: (_, flags) => flags! & no ? false : flags! & yes ? true : undefined,
    isOptional: true,
  };
}

/** A field that may be absent. The bit `mask` in the struct's flags is set if the field is present. */
export function optional<T>(mask: number, inner: Layout<T>): Layout<T | undefined> {
  return { ...flagged(mask, mask, inner, undefined), isOptional: true };
}

/** A field that may be null. `says` tells what a set flag bit `mask` means: a value follows, or the field is null. */
export function nullable<T>(mask: number, says: "follows" | "null", inner: Layout<T>): Layout<T | null> {
  return flagged(mask, says === "follows" ? mask : 0, inner, null);
}

function flagged<T, N>(mask: number, present: number, inner: Layout<T>, none: N): Layout<T | N> {
  return {
    mask,
    flagsOf: (_, value) => value === none ? mask ^ present : present,
    write(to, value, flags) {
      if ((flags! & mask) === present) inner.write(to, value as T);
    },
    read: (from, flags) => (flags! & mask) === present ? inner.read(from) : none,
  };
}

/** The fields of a frame's header that can be copied into a decoded message. The frame's reader provides them. */
export interface FrameHeader {
  readonly number: number;
  readonly sender: string;
  readonly deadline: number;
}

/** A field that travels in the header of the frame, and takes no bytes of the body. */
export function inHeader<T>(get: (header: FrameHeader) => T): Layout<T> {
  return { write() {}, read: (from) => get(from as ByteReader & FrameHeader) };
}

/** Converts times between this side's monotonic clock and the four bytes on the wire. A frame's writer provides it. */
export interface InstantWriter {
  stampOf(localMs: number): number;
}

/** The reverse of {@link InstantWriter}. A frame's reader provides it. */
export interface InstantReader {
  instantOf(stamp: number): number;
}

/**
 * A time on the local monotonic clock, in milliseconds. It is sent as a time on the receiver's clock. The conversion
 * errs on the early side, so a deadline never expires later at the receiver than at the sender
 * (`net/wire/frames/sent_at.ts`).
 */
export const instant: Layout<number> = {
  write: (to, value) => to.u32((to as ByteWriter & InstantWriter).stampOf(value)),
  read: (from) => (from as ByteReader & InstantReader).instantOf(from.u32()),
};

type FieldLayouts = { readonly [name: string]: Layout<unknown> };
type OptionalNames<F> = { [K in keyof F]: undefined extends LaidOut<F[K]> ? K : never }[keyof F];
type StructOf<F> = Flat<
  & { readonly [K in keyof F as Exclude<K, "flags" | OptionalNames<F>>]: LaidOut<F[K]> }
  & { readonly [K in keyof F as Extract<K, OptionalNames<F>>]?: LaidOut<F[K]> }
>;

/**
 * Returns the binary layout of an object whose fields are encoded one after the other. The field with the name `flags`
 * is not part of the value: it holds the flags of the fields after it. An unknown flag is refused.
 *
 * Every request runs this code. A loop over the fields would be several times slower than code written by hand, because
 * V8 optimises a property access only if it always sees the same name. So each struct gets its own functions, generated
 * with `new Function`. This is safe, because only the names of the fields and a bit mask are inserted into their
 * source.
 */
export function struct<F extends FieldLayouts>(fields: F): Layout<StructOf<F>> {
  const all = Object.keys(fields);
  const names = all.filter((name) => name !== "flags");
  const having = (part: keyof Layout<unknown>) => names.filter((name) => fields[name]![part]);
  const known = names.reduce((sum, name) => sum | (fields[name]!.mask ?? 0), 0);
  /**
   * Generates code: one copy of `source` for each field name in `some`, with that name in place of `NAME`. For a field
   * `key`, the generated code has its layout in the variable `$key`, and its decoded value in `_key`.
   */
  const each = (some: string[], source: string) =>
    some.map((name) => source.replaceAll("NAME", name)).join("");
  const flagsAt = all.includes("flags") ? all.indexOf("flags") : names.length;
  const [early, late] = [names.slice(0, flagsAt), names.slice(flagsAt)];
  const flags = all.slice(flagsAt, flagsAt + 1);
  const source = `
    const { ${each(all, "NAME: $NAME,")} } = fields;
    return {
      write(to, value) {
        ${each(early, "$NAME.write(to, value.NAME);")}
        const flags = 0 ${each(having("flagsOf"), "| $NAME.flagsOf(to, value.NAME)")};
        ${each(flags, "$flags.write(to, flags);")}
        ${each(late, "$NAME.write(to, value.NAME, flags);")}
      },
      read(from) {
        ${each(early, "const _NAME = $NAME.read(from);")}
        const flags = 0 ${each(flags, "| $flags.read(from)")};
        if (flags & ~${known}) from.fail("an unknown bit in the flags " + flags);
        ${each(late, "const _NAME = $NAME.read(from, flags);")}
        const value = { ${each(names.filter((name) => !fields[name]!.isOptional), "NAME: _NAME,")} };
        ${each(having("isOptional"), "if (_NAME !== undefined) value.NAME = _NAME;")}
        return value;
      },
      fits: (value) => true ${each(having("fits"), "&& $NAME.fits(value.NAME)")},
    };`;
  return new Function("fields", source)(fields);
}

/**
 * Gives a layout the public type `T`. The JSR registry demands that public types are written out, not inferred.
 * The call compiles only if `T` and the layout have exactly the same fields.
 */
export function published<T>(): <U>(layout: Layout<U> & Same<T, U>) => Layout<T> {
  return (layout) => layout as unknown as Layout<T>;
}
