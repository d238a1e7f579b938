/** Tests of `denamo import` with input that other programs and people have made. */

import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { Client } from "../../net/client/client.ts";
import { Node } from "../../net/server/node.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { replaced } from "../../storage/util/testing/replaced.ts";
import { Lines } from "../common/text_files.ts";
import { run } from "../run.ts";
import { CliWorld, type WorldOptions } from "../testing/world.ts";

const CHUNK_BYTES = 65_536;

/** A world in which every file, and standard input, has these bytes. */
class Reading extends CliWorld {
  constructor(readonly content: string | Uint8Array, options: WorldOptions = {}) {
    super(options);
  }
  override readLines(path: string): Lines {
    const bytes = Buffer.from(this.content);
    const chunks = Array.from(
      { length: Math.ceil(bytes.length / CHUNK_BYTES) },
      (_, n) => bytes.subarray(n * CHUNK_BYTES, (n + 1) * CHUNK_BYTES),
    );
    return new Lines(ReadableStream.from(chunks), path === "-" ? null : bytes.length);
  }
}

async function importing(
  content: string | Uint8Array,
  ...words: string[]
): Promise<Reading & { code: number }> {
  const world = new Reading(content);
  return Object.assign(world, { code: await run(["import", ...words], world) });
}

function line(key: string, ...values: object[]): string {
  return `${JSON.stringify({ key, values })}\n`;
}

const GOOD = line("good", { value: "v" });
const LAST = line("last", { value: "v" });
const EXPIRED = { value: "expired", expiresMs: Date.UTC(2020, 0) };

const INVALID_LINES: Record<string, readonly [line: () => string, says: string]> = {
  "an expiry in seconds": [
    () => line("k", { value: "v", expiresMs: 4102444800 }),
    "expiresMs must be a time in milliseconds since 1970, but 4102444800 looks like seconds",
  ],
  "a time to live as its expiry": [() => line("k", { value: "v", expiresMs: 60_000 }), "like a time to live"],
  "an expiry beyond the limit": [
    () => line("k", { value: "v", expiresMs: Number.MAX_SAFE_INTEGER }),
    "expiresMs: expected a whole number",
  ],
  "an empty key": [() => line("", { value: "v" }), "the key is empty"],
  "a long key": [() => line("é".repeat(513), { value: "v" }), "the key has 1026 bytes, the limit is 1024"],
  "a large sibling": [
    () => line("k", { value: "v" }, { value: "v".repeat((8 << 20) + 1) }),
    "the value has 8388609 bytes",
  ],
  "a content type that is not ASCII": [() => line("k", { value: "v", contentType: "é" }), "printable ASCII"],
  "a reserved content type": [
    () => line("k", { value: "v", contentType: "application/vnd.denamo.HASH" }),
    "is reserved",
  ],
  "text in place of base64": [() => line("k", { value_base64: "hello world" }), "base64 without white space"],
  "a space in base64": [() => line("k", { set: [{ base64: "some text" }] }), "expected each member as text"],
  "leftover bits in base64": [
    () => '{"key_base64":"user42","values":[{"value":"v"}]}\n',
    '"key_base64" with base64',
  ],
  "a value outside of a list": [
    () => '{"key":"a","value":"x"}\n',
    'the form {"key":"user:1","values":[{"value":',
  ],
  "no values": [() => line("k"), "the key has no value"],
  "only a delete": [() => line("k", { deleted: true }), "cannot delete a key"],
  "a comma at its end": [() => GOOD.replace("\n", ",\n"), "a comma follows"],
  "two objects": [() => GOOD.trim() + GOOD, "invalid JSON: Unexpected non-whitespace character after JSON"],
  "a truncated object": [() => `${GOOD.slice(0, 20)}\n`, "the file is truncated"],
};

for (const [what, [invalid, says]] of Object.entries(INVALID_LINES)) {
  Deno.test(`import names a line with ${what}, and writes nothing from a file, or nothing after it from a pipe`, async () => {
    const text = GOOD + invalid() + LAST;
    const [file, pipe] = [await importing(text, "keys"), await importing(text, "-")];
    assertEquals(
      [file.code, [...file.store.keys()], pipe.code, [...pipe.store.keys()]],
      [1, [], 1, [
        "good",
      ]],
    );
    assertMatch(file.stderr, /: line 2: .*; nothing was imported\n$/);
    assertMatch(pipe.stderr, /: line 2: .*; to resume, add --skip 1\n$/);
    assert(file.stderr.includes(says) && !file.stderr.includes("line 1"), file.stderr);
  });
}

Deno.test("import names the line of a Windows-1252 byte, and resuming a pipe loses no line", async () => {
  const lines = Array.from({ length: 3_000 }, (_, n) => line(`k${n}`, { value: n === 2_500 ? "café" : "v" }));
  const bytes = Buffer.from(lines.join(""), "latin1");
  const [file, pipe] = [await importing(bytes, "keys"), await importing(bytes, "-")];
  for (const { stderr } of [file, pipe]) {
    assertMatch(stderr, /line 2501 is not valid UTF-8; save the file as UTF-8/);
  }
  assertEquals([file.code, file.store.size, pipe.code], [1, 0, 1]);
  assertMatch(pipe.stderr, new RegExp(`add --skip ${pipe.store.size}\n$`));
});

Deno.test("import names each other format, and says what to do", async () => {
  const [object, latin1] = [JSON.parse(GOOD), (text: string) => Buffer.from(text, "latin1")];
  const cases: [content: string | Uint8Array, says: RegExp][] = [
    [gzipSync(GOOD), /compressed with gzip; run: gzip -dc FILE \| denamo import -/],
    [latin1("\x28\xb5\x2f\xfd\x04\x58"), /compressed with zstd/],
    [latin1("\xfd7zXZ\0"), /compressed with xz/],
    ["BZh91AY&SY", /compressed with bzip2/],
    ["PK\x03\x04\x14\0", /a ZIP archive or a spreadsheet/],
    [latin1("REDIS0011\xfa\tredis-ver"), /an RDB file; .* --from/],
    ["*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n", /Redis commands, .* --from/],
    [JSON.stringify([object, object]), /a JSON array; .* jq -c '\.\[\]'/],
    [`\ufeff${JSON.stringify([object], null, 2)}`, /a JSON array/],
    [JSON.stringify(object, null, 2), /line 1: .* indented and needs: jq -c \. /],
    ["key,value\nk,v\n", /line 1: this looks like CSV; each line must have the form \{"key"/],
    ['"key";"value"\r\n', /line 1: this looks like CSV/],
    ["SET k v\n", /line 1: this is not a JSON object/],
    [(GOOD + LAST).replaceAll("\n", "\r"), /line 1: a carriage return/],
    [Buffer.from(`\ufeff${GOOD}`, "utf16le").swap16(), /the text is UTF-16/],
    [Buffer.from(GOOD, "utf16le"), /line 1 .* UTF-16 without a byte order mark/],
  ];
  for (const [content, says] of cases) {
    for (const path of ["keys", "-"]) {
      const { code, stderr, store } = await importing(content, path);
      assertMatch(stderr, says);
      assertEquals([code, store.size], [1, 0]);
    }
  }
});

Deno.test("import reads concatenated files with byte order marks, CRLF and blank lines", async () => {
  const text = [GOOD, LAST].map((part) => `\ufeff${part}\n`.replaceAll("\n", "\r\n")).join("");
  const { code, store } = await importing(text, "keys");
  assertEquals([code, [...store.keys()]], [0, ["good", "last"]]);
});

Deno.test("import reads base64 with and without its padding", async () => {
  const forms = ["/w==", "/w", "/wA=", "/wA", ""];
  const { store } = await importing(line("k", ...forms.map((value_base64) => ({ value_base64 }))), "keys");
  assertEquals(store.get("k")?.map((bytes) => bytes.toHex()), ["ff", "ff", "ff00", "ff00", ""]);
});

Deno.test("import refuses to skip more lines than its input has", async () => {
  for (const path of ["keys", "-"]) {
    const { code, stderr } = await importing(GOOD + LAST, path, "--skip", "3");
    assertEquals(code, 2);
    assertMatch(stderr, /--skip is 3, but the input has only 2 lines(; nothing was imported)?\n/);
    assertEquals((await importing(GOOD + LAST, path, "--skip", "2")).code, 0);
  }
});

Deno.test("import shows how far each long pass over a file has come", async () => {
  let nowMs = 0;
  using _clock = replaced(Performance.prototype, "now", () => nowMs += 60_000);
  const { stderr } = await importing(GOOD + line("old", EXPIRED), "keys");
  for (const text of ["checked 2 lines\n", "searched for repeated keys in 2 lines\n", "1 key\n"]) {
    assert(stderr.includes(text), stderr);
  }
});

/** Imports the lines into a simulated node that holds the `existing` lines. Returns the sorted lines of its export. */
async function importedLines(lines: string[], words: string[], existing: string[] = []): Promise<string[]> {
  const simulation = new Simulation({ seed: 1 });
  const environment = simulation.environment("operator");
  const denamo = async (content: string[], ...command: string[]): Promise<string> => {
    const world = new Reading(content.join(""), { environment });
    world.connect = (addresses) => Client.connect(addresses, { environment });
    assertEquals(await run([...command, "--host", "node"], world), 0, world.stderr);
    return world.stdout;
  };
  const play = async (): Promise<string[]> => {
    const options = {
      storage: { path: "data", reserveBytes: 0 },
      partitions: 16,
      logLevel: "silent",
    } as const;
    await Node.start(options, simulation.environment("node"));
    await denamo(existing, "import", "keys");
    await denamo(lines, "import", ...words);
    return (await denamo([], "export")).split(/(?<=\n)/).sort();
  };
  return await simulation.complete(play());
}

Deno.test("import: the last line of a key wins, also if earlier lines have siblings", async () => {
  const siblings = ["a", "b", "c"].map((value) => ({ value }));
  const winners = [
    `{"database":1,"key":"one","values":[{"value":"another database"}]}\n`,
    line("one", { value: "last" }),
    line("several", { value: "x" }, { value: "y" }),
  ];
  const earlier = [line("one", ...siblings), line("several", ...siblings), line("one", ...siblings)];
  for (const path of ["keys", "-"]) {
    assertEquals(await importedLines([...earlier, ...winners], [path]), winners);
  }
});

Deno.test("import: if the last line of a key in a file has expired, its earlier lines are not written", async () => {
  const [existing, renewed] = [line("existing", { value: "kept" }), line("renewed", { value: "new" })];
  const keys = ["absent", "existing", "renewed"];
  const lines = [...keys.map((key) => line(key, { value: "old" })), ...keys.map((key) => line(key, EXPIRED))];
  assertEquals(await importedLines([...lines, renewed], ["keys"], [existing]), [existing, renewed]);
});

Deno.test("import --if-absent writes the last line of each key in a file, and loses none of many keys", async () => {
  const keys = Array.from({ length: 300 }, (_, n) => `k${n}`);
  const last = keys.map((key) => line(key, { value: "last" }));
  const earlier = keys.slice(0, 50).map((key) => line(key, { value: "first" }));
  assertEquals(await importedLines([...earlier, ...last], ["keys", "--if-absent"]), last.sort());
});
