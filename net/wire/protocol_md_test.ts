import { concatBytes, encodeUtf8, fromHex } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { MESSAGES } from "../testing/messages.ts";
import { FrameReader } from "./frames/frame_reader.ts";
import { FrameWriter } from "./frames/frame_writer.ts";
import { REFUSAL_CODES } from "./messages/handshake_messages.ts";
import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { type Message, readMessage, writeMessage } from "./messages/message.ts";
import { DONE, PUT } from "./messages/key_messages.ts";
import { READ, READ_ANSWER } from "./messages/replicas.ts";
import { WRITE_REFUSALS } from "../../actors/dynamo/quorum/answers.ts";
import { COORDINATOR_MESSAGES, type PutBody } from "../../actors/messages/coordinator_protocol.ts";
import { FAILURE_CODES } from "../../actors/dynamo/quorum/failure.ts";

/** Removes the padding that `deno fmt` adds to tables. */
const TABLES = (text: string) => text.replaceAll(/ +/g, " ");
const TEXT = await Deno.readTextFile(new URL("../PROTOCOL.md", import.meta.url));

/** The frames of the worked example. Each one is a paragraph whose lines begin with hex digits. */
function frames(): Uint8Array<ArrayBuffer>[] {
  const section = TEXT.slice(TEXT.indexOf("## Worked example"), TEXT.indexOf("## Downsides"));
  return section.split("\n\n").map((paragraph) => {
    const hex = paragraph.split("\n").map((line) => /^ {4}([0-9a-f]+) {2,}\S/.exec(line)?.[1] ?? "");
    return fromHex(hex.join(""))!;
  }).filter((bytes) => bytes.length > 0);
}

const BODY: PutBody = {
  kind: "put",
  key: encodeUtf8("foo"),
  value: encodeUtf8("bar"),
  crc32c: crc32c(encodeUtf8("bar")),
  context: null,
  w: 2,
  requestId: "000102030405060708090a0b0c0d0e0f",
  forwarded: false,
};
const WRITTEN = { ok: true, context: Uint8Array.of(1, 2, 3) } as const;
const QUESTION = {
  key: BODY.key,
  partition: 3,
  epoch: 2,
  isAtomic: true,
  correlationId: 9,
  from: "",
  deadline: 5000,
};
const MISSING = { ok: true, object: null, term: `0000000000000002ff${"a1".repeat(15)}` } as const;

function decode<T>(message: Message<T>, bytes: Uint8Array) {
  const reader = new FrameReader(1024);
  reader.space().set(bytes);
  reader.fed(bytes.length);
  const frame = reader.next();
  assert(frame);
  const { number, remainingMs, stamp } = frame;
  return { number, remainingMs, stamp, body: readMessage(message, frame) };
}

Deno.test("PROTOCOL.md: the frames of the worked example decode to the expected messages", () => {
  const [put, done, read, answer] = frames();
  assertEquals(decode(PUT, put!), { number: 7, remainingMs: 5000, stamp: 12346, body: BODY });
  assertEquals(decode(DONE, done!), { number: 7, remainingMs: 0, stamp: 12347, body: WRITTEN });
  assertEquals([decode(READ, read!).body, decode(READ_ANSWER, answer!).body], [QUESTION, MISSING]);
});

Deno.test("PROTOCOL.md: the frame writer produces the bytes of the worked example", () => {
  let stamp = 12345;
  const writer = new FrameWriter(1024, 1024, () => ++stamp);
  writeMessage(writer, PUT, { number: 7, remainingMs: 5000 }, BODY);
  writeMessage(writer, DONE, { number: 7 }, WRITTEN);
  writeMessage(writer, READ, { number: 9, remainingMs: 5000 }, QUESTION);
  writeMessage(writer, READ_ANSWER, { number: 9 }, MISSING);
  assertEquals(concatBytes(...writer.take()), concatBytes(...frames()));
});

Deno.test("PROTOCOL.md lists every message and code by its number", () => {
  for (const { number, name } of MESSAGES) assert(TABLES(TEXT).includes(`\n| ${number} | ${name} |`), name);
  REFUSAL_CODES.forEach((code, number) => assert(TABLES(TEXT).includes(`\n| ${number} | ${code} |`), code));
  FAILURE_CODES.forEach((code, number) => assert(TABLES(TEXT).includes(`| ${number} | ${code} |`), code));
  WRITE_REFUSALS.forEach((code, at) =>
    assert(new RegExp(`\\| ${at + 1} \\|[^|]*\\| ${code} \\|`).test(TABLES(TEXT)), code)
  );
  for (const kind of Object.keys(COORDINATOR_MESSAGES)) {
    assert(TABLES(TEXT).includes(`\n| \`${kind}\` |`), kind);
  }
});

Deno.test("PROTOCOL.md says what every minor version adds", () => {
  const { major, minor } = PROTOCOL_VERSION;
  assert(TEXT.startsWith(`# The native protocol, version ${major}.${minor}\n`));
  const rows = [...TABLES(TEXT).matchAll(/^\| (\d+\.\d+) \| (.+) \|$/gm)];
  assertEquals(
    rows.map(([, version]) => version),
    Array.from({ length: minor + 1 }, (_, at) => `${major}.${at}`),
  );
});
