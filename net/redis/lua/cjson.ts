/** The library `cjson`, with the default settings and the error messages that it has in Redis. */

import { decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { type HostLibrary, type LuaStack, ScriptWriter } from "./stack.ts";

const MAX_LEVELS = 1_000;
/** An array with holes is refused if it is longer than this, and more than half of it is holes. */
const SHORT_ARRAY = 10;
const ESCAPED: Readonly<Record<string, string>> = {
  '"': '"',
  "\\": "\\",
  "/": "/",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
};
/** For each byte value, its escaped form in a JSON string. */
const BYTE_TEXTS = Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  const letter = Object.keys(ESCAPED).find((letter) => ESCAPED[letter] === character);
  if (letter !== undefined) return `\\${letter}`;
  return byte < 32 || byte === 127 ? `\\u${byte.toString(16).padStart(4, "0")}` : character;
});

export const CJSON: HostLibrary = {
  encode(lua) {
    if (lua.top !== 1) lua.refuse(1, "expected 1 argument");
    const encoder = new JsonEncoder(lua);
    encoder.value(1, 1);
    return lua.result(encoder.output.result);
  },
  decode(lua) {
    if (lua.top !== 1) lua.refuse(1, "expected 1 argument");
    new JsonDecoder(lua, lua.text(1)).document();
    return 1;
  },
};

class JsonEncoder {
  readonly output: ScriptWriter;

  constructor(readonly lua: LuaStack) {
    this.output = new ScriptWriter(lua.machine);
  }

  value(index: number, level: number): void {
    const { lua } = this;
    const type = lua.type(index);
    if (type === "string") this.#string(lua.text(index));
    else if (type === "number") this.#write(this.#numberText(index));
    else if (type === "boolean") this.#write(String(lua.boolean(index)));
    else if (type === "nil" || type === "userdata") this.#write("null"); // cjson.null is the only userdata
    else if (type !== "table") lua.fail(`Cannot serialise ${type}: type not supported`);
    else if (level > MAX_LEVELS) lua.fail(`Cannot serialise, excessive nesting (${level})`);
    else {
      const length = this.#arrayLength(index);
      if (length > 0) this.#array(index, length, level);
      else this.#object(index, level);
    }
  }

  #array(table: number, length: number, level: number): void {
    for (let position = 1; position <= length; position++) {
      this.#write(position === 1 ? "[" : ",");
      this.lua.pushEntry(table, position);
      this.value(this.lua.top, level + 1);
      this.lua.pop();
    }
    this.#write("]");
  }

  #object(table: number, level: number): void {
    const { lua } = this;
    let count = 0;
    this.#write("{");
    lua.forEach(table, (key, value) => {
      if (count++ > 0) this.#write(",");
      const type = lua.type(key);
      if (type !== "string" && type !== "number") {
        lua.fail(`Cannot serialise ${type}: table key must be a number or string`);
      }
      this.#string(type === "string" ? lua.text(key) : this.#numberText(key));
      this.#write(":");
      this.value(value, level + 1);
    });
    this.#write("}");
  }

  /** Returns the greatest key if all keys are positive integers; otherwise 0. */
  #arrayLength(table: number): number {
    const { lua } = this;
    let [count, length, isArray] = [0, 0, true];
    lua.forEach(table, (key) => {
      const position = lua.type(key) === "number" ? lua.number(key) : 0;
      isArray &&= Number.isInteger(position) && position >= 1;
      length = Math.max(length, position);
      count++;
    });
    if (!isArray) return 0;
    if (length > SHORT_ARRAY && length > 2 * count) {
      lua.fail("Cannot serialise table: excessively sparse array");
    }
    return length;
  }

  /** Lua and cjson both print 14 significant digits. */
  #numberText(index: number): string {
    const { lua } = this;
    if (!Number.isFinite(lua.number(index))) lua.fail("Cannot serialise number: must not be NaN or Inf");
    lua.pushCopy(index);
    const text = lua.text(-1);
    lua.pop();
    return text;
  }

  #string(text: string): void {
    this.#write('"');
    for (let at = 0; at < text.length; at++) this.#write(BYTE_TEXTS[text.charCodeAt(at)]!);
    this.#write('"');
  }

  #write(text: string): void {
    for (let at = 0; at < text.length; at++) this.output.u8(text.charCodeAt(at));
  }
}

/** The token names that cjson uses in its error messages. */
const PUNCTUATION: Readonly<Record<string, string>> = {
  "{": "T_OBJ_BEGIN",
  "}": "T_OBJ_END",
  "[": "T_ARR_BEGIN",
  "]": "T_ARR_END",
  ":": "T_COLON",
  ",": "T_COMMA",
};
const SPACE = /[ \t\r\n]*/y;
const WORD = /true|false|null/y;
/** cjson parses numbers with `strtod`, which accepts more forms than JSON allows. */
const NUMBER = /(?!\.)[+-]?(?:0x[\da-f]+|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan)/iy;
const PLAIN_CHARACTERS = /[^"\\\0]*/y;
const UNICODE_ESCAPE = /\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u(?!d[89a-f])[\da-f]{4}/iy;

class JsonDecoder {
  #at = 0;
  /** The name, offset and value of the last token read. For an invalid token, the name describes the error. */
  #token = "";
  #tokenAt = 0;
  #value: string | number | boolean = false;

  constructor(readonly lua: LuaStack, readonly text: string) {}

  document(): void {
    if (this.text.slice(0, 2).includes("\0") && this.text.length >= 2) {
      this.lua.fail("JSON parser does not support UTF-16 or UTF-32");
    }
    this.#next();
    this.#push(1);
    this.#expect(this.#next() === "T_END", "the end");
  }

  /** Pushes the value that begins with the last token. */
  #push(level: number): void {
    const { lua } = this;
    const token = this.#token;
    if (token === "T_NULL") {
      lua.c.lua_pushlightuserdata(lua.state, 0);
      return;
    }
    if (token === "T_STRING" || token === "T_NUMBER" || token === "T_BOOLEAN") return lua.push(this.#value);
    const isObject = token === "T_OBJ_BEGIN";
    this.#expect(isObject || token === "T_ARR_BEGIN", "value");
    if (level > MAX_LEVELS) {
      lua.fail(`Found too many nested data structures (${level}) at character ${this.#at}`);
    }
    lua.pushTable();
    const end = isObject ? "T_OBJ_END" : "T_ARR_END";
    if (this.#next() === end) return;
    for (let position = 1;; position++) {
      if (isObject) this.#pushKey();
      this.#push(level + 1);
      if (isObject) lua.setField();
      else lua.setItem(position);
      if (this.#next() === end) return;
      this.#expect(this.#token === "T_COMMA", `comma or ${isObject ? "object" : "array"} end`);
      this.#next();
    }
  }

  #pushKey(): void {
    this.#expect(this.#token === "T_STRING", "object key string");
    this.lua.push(this.#value);
    this.#expect(this.#next() === "T_COLON", "colon");
    this.#next();
  }

  #expect(isFound: boolean, expected: string): void {
    if (!isFound) {
      this.lua.fail(`Expected ${expected} but found ${this.#token} at character ${this.#tokenAt + 1}`);
    }
  }

  #next(): string {
    this.lua.machine.burn(40);
    this.#match(SPACE);
    this.#tokenAt = this.#at;
    this.#token = this.#readToken();
    return this.#token;
  }

  #readToken(): string {
    const first = this.text[this.#at] ?? "\0";
    if (first === "\0") return "T_END";
    if (first === '"') return this.#readString();
    if (first in PUNCTUATION) return PUNCTUATION[this.text[this.#at++]!]!;
    const word = this.#match(WORD);
    this.#value = word === "true";
    if (word !== "") return word === "null" ? "T_NULL" : "T_BOOLEAN";
    const number = this.#match(NUMBER);
    if (number === "") return first === "-" || first === "+" ? "invalid number" : "invalid token";
    this.#value = (first === "-" ? -1 : 1) *
      (/inf/i.test(number) ? Infinity : Number(number.replace(/^[+-]/, "")));
    return "T_NUMBER";
  }

  #readString(): string {
    this.#at++;
    let value = this.#match(PLAIN_CHARACTERS);
    for (; this.text[this.#at] !== '"'; value += this.#match(PLAIN_CHARACTERS)) {
      this.lua.machine.burn(100);
      const letter = this.text[this.#at + 1] ?? "";
      if (this.text[this.#at] !== "\\") return this.#wrong("unexpected end of string");
      if (letter === "u") {
        this.lua.machine.burn(200);
        const escape = this.#match(UNICODE_ESCAPE);
        if (escape === "") return this.#wrong("invalid unicode escape code");
        value += decodeLatin1(encodeUtf8(JSON.parse(`"${escape.toLowerCase()}"`)));
      } else if (letter in ESCAPED) {
        value += ESCAPED[letter];
        this.#at += 2;
      } else return this.#wrong("invalid escape code");
    }
    this.#at++;
    this.#value = value;
    return "T_STRING";
  }

  #wrong(problem: string): string {
    this.#tokenAt = this.#at;
    return problem;
  }

  /** Consumes and returns the text that matches here; "" if none does. */
  #match(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.text)?.[0] ?? "";
    this.#at += found.length;
    return found;
  }
}
