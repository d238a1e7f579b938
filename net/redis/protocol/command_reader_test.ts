import * as fc from "fast-check";
import { concatBytes, decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { CommandReader, ProtocolError } from "./command_reader.ts";
import { encodeCommand } from "../testing/redis_client.ts";

/** Feed a stream in chunks that end at the given positions. Returns the commands, one character for each byte. */
function read(bytes: Uint8Array, ends: readonly number[] = [], reader = new CommandReader()): string[][] {
  const commands: string[][] = [];
  let at = 0;
  for (const end of [...[...ends].sort((a, b) => a - b), bytes.length]) {
    while (at < end) {
      const space = reader.space();
      const chunk = bytes.subarray(at, Math.min(end, at + space.length));
      space.set(chunk);
      reader.fed(chunk.length);
      at += chunk.length;
      for (let words = reader.next(); words !== null; words = reader.next()) {
        commands.push(words.map(decodeLatin1));
      }
    }
  }
  return commands;
}

/** How many streams of random chunks the reader gets. `RESP_FUZZ_RUNS` sets another number. */
const RUNS = Number(Deno.env.get("RESP_FUZZ_RUNS") ?? 2_000);

const command = fc.array(fc.uint8Array({ maxLength: 200 }), { minLength: 1, maxLength: 5 });

Deno.test("FAULTS 9, 11: the reader returns exactly the commands that were sent, wherever the stream is split", async () => {
  await fc.assert(
    fc.property(fc.array(command, { maxLength: 20 }), fc.array(fc.nat(5_000)), (commands, ends) => {
      const bytes = concatBytes(...commands.map(encodeCommand));
      assertEquals(
        read(bytes, ends.filter((end) => end < bytes.length)),
        commands.map((words) => words.map(decodeLatin1)),
      );
    }),
  );
  const large = new Uint8Array(200_000).fill(7);
  assertEquals(read(concatBytes(encodeCommand([large]), encodeCommand(["x"])), [5, 70_000]), [
    [decodeLatin1(large)],
    ["x"],
  ]);
});

Deno.test("an inline command is split at spaces, and quotes keep an argument together", () => {
  const cases: readonly (readonly [line: string, words: readonly string[]])[] = [
    ["GET foo", ["GET", "foo"]],
    ["  SET\tfoo   'a b' ", ["SET", "foo", "a b"]],
    [`SET foo "a\\x41\\n\\"b"`, ["SET", "foo", 'aA\n"b']],
    [`SET 'it\\'s' ""`, ["SET", "it's", ""]],
  ];
  for (const [line, words] of cases) assertEquals(read(encodeUtf8(`${line}\r\n`)), [words]);
  assertEquals(read(encodeUtf8("\r\n\nPING\n")), [["PING"]]);
  assertEquals(read(encodeUtf8("GET caf\u00e0\n"))[0]![1]!.length, 5);
});

Deno.test("FAULTS 2, 4, 16: an invalid stream is refused with the same error message as in Redis", () => {
  const cases: readonly (readonly [text: string, problem: string])[] = [
    ["*x\r\n", "invalid multibulk length"],
    ["*99999999\r\n", "invalid multibulk length"],
    ["*1\r\nx", "expected '$', got 'x'"],
    ["*1\r\n$-1\r\n", "invalid bulk length"],
    ["*1\r\n$1e3\r\n", "invalid bulk length"],
    ["*1\r\n$99999999999\r\n", "invalid bulk length"],
    ["*1\r\n$1\r\nabc", "invalid bulk length"],
    [`*${"1".repeat(100)}`, "too big mbulk count string"],
    ["x".repeat(LIMITS.valueBytes), "too big inline request"],
    ["GET 'a\r\n", "unbalanced quotes in request"],
    ["\x16\x03\x01", "expected a Redis command, got the byte 22"],
    ["GET / HTTP/1.1\r\n", "this port speaks the Redis protocol, not HTTP"],
  ];
  for (const [text, problem] of cases) {
    assertThrows(() => read(encodeUtf8(text)), ProtocolError, `Protocol error: ${problem}`);
  }
});

Deno.test("FAULTS 3: before the login, only small commands are accepted", () => {
  const unauthenticated = () => Object.assign(new CommandReader(), { isTrusted: false });
  assertEquals(read(encodeCommand(["AUTH", "user", "password"]), [], unauthenticated()).length, 1);
  const refused = (bytes: Uint8Array) =>
    assertThrows(() => read(bytes, [], unauthenticated()), ProtocolError, "unauthenticated");
  refused(encodeUtf8("*11\r\n"));
  refused(encodeUtf8("*1\r\n$16385\r\n"));
});

Deno.test("whatever arrives, the reader returns commands or throws a ProtocolError, and its memory is bounded", async () => {
  const chunk = fc.oneof(
    fc.constantFrom(
      "*",
      "$",
      "\r\n",
      "*1\r\n",
      "*3\r\n",
      "$3\r\n",
      "$0\r\n",
      "abc",
      "-1",
      '"',
      "'",
      "\\",
      "GET",
      " ",
    ),
    fc.string({ maxLength: 8 }),
  );
  await fc.assert(
    fc.property(fc.array(chunk, { maxLength: 60 }), (chunks) => {
      const reader = new CommandReader();
      try {
        read(encodeUtf8(chunks.join("")), [], reader);
      } catch (error) {
        assert(error instanceof ProtocolError, String(error));
      }
      assert(reader.space().buffer.byteLength <= 65_536);
    }),
    { numRuns: RUNS },
  );
  const report = `${RUNS} inputs, ${Math.round(Deno.memoryUsage().rss / 2 ** 20)} MiB of memory\n`;
  if (RUNS > 2_000) Deno.stderr.writeSync(encodeUtf8(report));
});

Deno.test("arguments of any size stay intact, and afterwards the reader waits with a small buffer", async () => {
  const size = fc.oneof(fc.nat(70_000), fc.nat(3_000), fc.constantFrom(4_094, 16_382, 16_384, 16_385));
  await fc.assert(fc.property(fc.array(size), fc.integer({ min: 500, max: 70_000 }), (sizes, chunkBytes) => {
    const sent = sizes.map((size, i) => [new Uint8Array(size).fill(i), new Uint8Array(size).fill(100 + i)]);
    const [reader, received] = [new CommandReader(), [] as Uint8Array[][]];
    for (let rest = concatBytes(...sent.map(encodeCommand)); rest.length > 0;) {
      const space = reader.space();
      const count = Math.min(space.length, chunkBytes, rest.length);
      space.set(rest.subarray(0, count));
      reader.fed(count);
      rest = rest.subarray(count);
      for (let words = reader.next(); words !== null; words = reader.next()) received.push(words);
    }
    assertEquals(received.flat().map(decodeLatin1), sent.flat().map(decodeLatin1));
    assertEquals(reader.space().buffer.byteLength, 4_096);
  }));
});

Deno.test("a command asks for its announced size only after a part of it has arrived", () => {
  const reader = new CommandReader();
  read(encodeUtf8("*1000\r\n$120000\r\n"), [], reader);
  assertEquals(reader.announcedBytes, 0);
  read(new Uint8Array(2_048), [], reader);
  assertEquals(reader.announcedBytes, 248_000);
});

Deno.test("the error for too many arguments names the limit", () => {
  assertThrows(
    () => read(encodeUtf8("*300002\r\n")),
    ProtocolError,
    "33554432 bytes, and each argument counts 128",
  );
});
