/** The kinds of values that people type: on the command line, in a `DENAMO_*` variable, or in a configuration file. */

import { leftoverInName } from "./leftovers.ts";
import { LIMITS } from "./limits.ts";
import { didYouMean } from "./suggest.ts";

/** A kind of value. Its parsers return `undefined` if the input is not valid. */
export interface ValueKind<T> {
  /** Describes the expected values. An error message shows this text after the word "expected". */
  readonly expected: string;
  /** The name of the value in help, for example `PORT`; empty for a flag without a value. */
  readonly placeholder: string;
  /** The type `T` as source code, from which `NodeOptions` is generated. Default `string`. */
  readonly type?: string;
  /** Returns a suggestion for the error message about an invalid value. Empty if there is none. */
  hint?(text: string): string;
  fromText(text: string): T | undefined;
  fromJson(value: unknown): T | undefined;
}

/** Returns the error message for an invalid value. `shown` is the value as its source spells it. */
export function mismatch(
  { expected, hint }: Pick<ValueKind<unknown>, "expected" | "hint">,
  text: string,
  shown: string = `"${text}"`,
): string {
  return `expected ${expected}, not ${shown}${hint?.(text) ?? ""}`;
}

/** Create the parsers for a type of value that is written as a string both on the command line and in JSON. */
export function parsed<T>(expected: string, placeholder: string, fromText: (text: string) => T | undefined) {
  const fromJson = (value: unknown) => typeof value === "string" ? fromText(value) : undefined;
  return { expected, placeholder, fromText, fromJson };
}

function textThat(
  expected: string,
  placeholder: string,
  isValid: (text: string) => boolean,
): ValueKind<string> {
  return parsed(expected, placeholder, (text) => isValid(text) ? text : undefined);
}

export function text(placeholder = "TEXT"): ValueKind<string> {
  return textThat("text", placeholder, () => true);
}

/** A name such as that of a cluster: a short text without control characters, so that it fits in a line of a log. */
export function label(placeholder = "NAME"): ValueKind<string> {
  const expected = `text of 1 to ${LIMITS.nameBytes} bytes without control characters`;
  return textThat(expected, placeholder, (text) => {
    const fits = text !== "" && new TextEncoder().encode(text).length <= LIMITS.nameBytes;
    return fits && text.isWellFormed() && !/\p{Cc}/u.test(text);
  });
}

export function name(placeholder = "NAME"): ValueKind<string> {
  return textThat("text that is not empty", placeholder, (text) => text !== "");
}

function zoneProblem(text: string): string | null {
  return leftoverInName(text) ?? (label().fromText(text) ? null : `must have 1 to ${LIMITS.nameBytes} bytes`);
}

export const zone: ValueKind<string> = {
  ...textThat("a literal name", "ZONE", (text) => zoneProblem(text) === null),
  hint: (text) => zoneProblem(text) === null ? "" : `; it ${zoneProblem(text)}`,
};

/** The path of a directory. Its user must also call `pathProblem` in `leftovers.ts`, which needs the disk. */
export const directory: ValueKind<string> = { ...name("DIR"), expected: "a literal path" };

function numberThat(expected: string, placeholder: string, isValid: (value: number) => boolean) {
  const fromJson = (value: unknown) => typeof value === "number" && isValid(value) ? value : undefined;
  const fromText = (text: string) => DECIMAL.test(text) ? fromJson(Number(text)) : undefined;
  return { expected, placeholder, type: "number", fromText, fromJson };
}
const DECIMAL = /^-?\d*\.?\d+(e-?\d+)?$/i;

export function integer(min: number, max: number, placeholder = "NUMBER"): ValueKind<number> {
  const isValid = (value: number) => Number.isInteger(value) && value >= min && value <= max;
  const kind = numberThat(`an integer from ${min} to ${max}`, placeholder, isValid);
  return {
    ...kind,
    fromText: (text) => /^-?\d{1,15}$/.test(text) ? kind.fromText(text) : undefined,
    hint: (text) => /^[\d.]+ ?[a-z]*$/i.test(text) ? UNIT_HINTS[placeholder] ?? "" : "",
  };
}

/** The advice for a number that may be in another unit, such as `2` or `2GB`, by the placeholder of its kind. */
const UNIT_HINTS: Readonly<Record<string, string>> = {
  MIB: "; write a number of MiB without a unit, such as 2048 for 2 GiB",
  MS: "; write a number of milliseconds without a unit",
};

/** A TCP port. Port 0, which stands for any free port, is not allowed. */
export const port: ValueKind<number> = integer(1, 65535, "PORT");

export function number(min: number, max: number): ValueKind<number> {
  const isValid = (value: number) => value >= min && value <= max;
  return numberThat(`a number from ${min} to ${max}`, "NUMBER", isValid);
}

/** A URL that begins with `http://` or `https://`. */
export const http = textThat(
  "http[s]://HOST:PORT/PATH",
  "URL",
  (text) => /^https?:$/.test(URL.parse(text)?.protocol ?? ""),
);

export const boolean: ValueKind<boolean> = {
  expected: "true or false",
  placeholder: "true|false",
  type: "boolean",
  // Also accept `True`, as Python writes it.
  fromText: (text) => /^true$/i.test(text) ? true : /^false$/i.test(text) ? false : undefined,
  fromJson: (value) => typeof value === "boolean" ? value : undefined,
};

/** One of several words. Case does not matter. */
export function choice<const W extends string>(...words: readonly W[]): ValueKind<W> {
  const quoted = words.map((word) => `"${word}"`);
  const expected = words.length === 1 ? quoted[0]! : `one of ${quoted.join(", ")}`;
  return {
    ...parsed(expected, words.join("|"), (text) => words.find((word) => word === text.toLowerCase())),
    type: quoted.join(" | "),
    hint: (text) => didYouMean(text, words),
  };
}

/** An address as `host:port`. An IPv6 host is in brackets. */
export const address: ValueKind<string> = textThat("host:port", "HOST:PORT", (text) => {
  const [, port] = /^(?:\[[0-9a-f:.]+\]|[^:\s[\]]+):(\d{1,5})$/i.exec(text) ?? [];
  return Number(port) >= 1 && Number(port) <= 65535;
});

/** A host without a port. An IPv6 address may be in brackets. */
export const host: ValueKind<string> = {
  ...parsed("a host name or address without a port", "HOST", (text) => {
    const bare = /^\[(.*:.*)\]$/.exec(text)?.[1] ?? text;
    return /^([^\s:/[\]]+|[0-9a-f.]*:[0-9a-f.]*:[0-9a-f:.]*(%\w+)?)$/i.test(bare) ? bare : undefined;
  }),
  hint: (text) => {
    const [, name, port] = /^(.+):(\d+)$/.exec(address.fromText(text) ?? "") ?? [];
    return name === undefined ? "" : `; write --host ${name.replace(/^\[|\]$/g, "")} -p ${port}`;
  },
};

/** An address that other nodes can connect to. Wildcards such as 0.0.0.0 are refused. */
export const reachable: ValueKind<string> = textThat(
  "host:port of a specific host, not a wildcard like 0.0.0.0 or [::]",
  address.placeholder,
  (text) =>
    address.fromText(text) !== undefined && label().fromText(text) !== undefined &&
    !/^([0.*]+|\[(::ffff:)?[0:.]+\]):\d+$/i.test(text),
);

/**
 * A list: an array in JSON, or text separated by commas or spaces. Values that may contain spaces need another
 * `separator`.
 */
export function list<T>(item: ValueKind<T>, separator: RegExp = /[,\s]+/): ValueKind<readonly T[]> {
  const whole = (items: (T | undefined)[]) =>
    items.some((item) => item === undefined) ? undefined : items as T[];
  const parts = (text: string) => text.split(separator).filter((part) => part !== "");
  return {
    expected: `a list of ${item.expected}`,
    placeholder: `${item.placeholder},…`,
    type: `readonly ${item.type ?? "string"}[]`,
    hint: (text) => {
      const wrong = parts(text).find((part) => item.fromText(part) === undefined);
      return wrong === undefined ? "" : item.hint?.(wrong) ?? "";
    },
    fromText: (text) => whole(parts(text).map(item.fromText)),
    fromJson: (value) =>
      Array.isArray(value)
        ? whole(value.map((part) => item.fromJson(typeof part === "string" ? part.trim() : part)))
        : undefined,
  };
}

/** When a write is synced: before its acknowledgement (`always`), a number of milliseconds after it, or `never`. */
export const sync: ValueKind<"always" | "never" | number> = {
  expected: '"always", "never", or milliseconds from 1 to 60000',
  placeholder: "always|never|MS",
  fromText: (text) => text === "always" || text === "never" ? text : intervalMs.fromText(text),
  fromJson: (value) => value === "always" || value === "never" ? value : intervalMs.fromJson(value),
};
const intervalMs = integer(1, 60_000);
