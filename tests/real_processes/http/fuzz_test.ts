/**
 * Fuzzes the HTTP port with valid and corrupted requests. Parsing must not depend on how the bytes are split, responses
 * must be complete, and the port must keep serving other clients.
 *
 * A failure reports the smallest failing input. This longer run takes about an hour:
 * `HTTP_FUZZ_RUNS=100000 deno task test tests/real_processes/http/fuzz_test.ts`
 */

import * as fc from "fast-check";
import { concatBytes, decodeUtf8, encodeUtf8, toHex } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { connectWithTls, openSecuredPort } from "../helpers/secured_http.ts";

const RUNS = { numRuns: Number(Deno.env.get("HTTP_FUZZ_RUNS") ?? 200) };

/** A request, as the port should see it. */
interface Sent {
  readonly method: string;
  readonly target: string;
  readonly body: Uint8Array;
  /** The sizes of the chunks; empty if the body has a `Content-Length`. */
  readonly chunks: readonly number[];
}

const anyRequest: fc.Arbitrary<Sent> = fc.record({
  method: fc.constantFrom("GET", "PUT", "POST", "DELETE"),
  target: fc.stringMatching(/^\/[\w%/.?&=+~-]{0,30}$/),
  body: fc.uint8Array({ maxLength: 50 }),
  chunks: fc.array(fc.integer({ min: 1, max: 20 }), { maxLength: 3 }),
});

function bytesOf({ method, target, body, chunks }: Sent): Uint8Array {
  const head = `${method} ${target} HTTP/1.1\r\nHost: localhost\r\n`;
  if (chunks.length === 0) {
    return concatBytes(encodeUtf8(`${head}Content-Length: ${body.length}\r\n\r\n`), body);
  }
  const parts: Uint8Array[] = [];
  let at = 0;
  for (const size of [...chunks, body.length]) {
    const part = body.subarray(at, at + size);
    at += part.length;
    if (part.length > 0) parts.push(encodeUtf8(`${part.length.toString(16)}\r\n`), part, encodeUtf8("\r\n"));
  }
  return concatBytes(
    encodeUtf8(`${head}Transfer-Encoding: chunked\r\n\r\n`),
    ...parts,
    encodeUtf8("0\r\n\r\n"),
  );
}

/** Open a port that remembers its requests, and answers each with its body. */
async function openPort() {
  const http = await openSecuredPort({ headersMs: 500, requestMs: 500 });
  const seen: string[] = [];
  http.answerWith(async ({ method, target, body }) => {
    const bytes = await body("body", 1000);
    seen.push(`${method} ${target} ${toHex(bytes)}`);
    return { status: 200, body: bytes };
  });
  return { ...http, seen };
}

/** A request that the port answers at once. */
const GOOD: Sent = { method: "GET", target: "/good", body: new Uint8Array(1), chunks: [] };

/**
 * Send bytes in fragments, and return the answers. Ends when the port closes the connection.
 *
 * @param count also end after this many answers. If it is null, end when the port has answered everything: it then
 * answers another client that came later
 * @param cuts the places between the fragments
 */
async function exchange(
  port: number,
  bytes: Uint8Array,
  count: number | null,
  cuts: readonly number[] = [],
): Promise<Answer[]> {
  using connection = await connectWithTls(port);
  const sending = (async () => {
    const places = [...cuts.map((cut) => cut % (bytes.length + 1)), bytes.length].sort((a, b) => a - b);
    let at = 0;
    for (const place of places) {
      while (at < place) at += await connection.write(bytes.subarray(at, place));
    }
  })().catch(() => {}); // the port may close the connection before it has read everything
  let isAnswered = false;
  const later = count === null
    ? sending.then(() => exchange(port, bytesOf(GOOD), 1)).then(() => void (isAnswered = true))
    : null;
  const buffer = new Uint8Array(65_536);
  const read = () => connection.read(buffer).catch(() => null);
  let received = new Uint8Array(0);
  try {
    for (let reading = read(); true;) {
      const part = await (later === null || isAnswered ? reading : Promise.race([reading, later]));
      if (part === null) return answersIn(received);
      if (part !== undefined) {
        received = concatBytes(received, buffer.subarray(0, part));
        reading = read();
      }
      const complete = completeIn(received);
      if (complete.length > 0 && (count === null ? isAnswered : complete.length >= count)) return complete;
    }
  } finally {
    await later;
  }
}

interface Answer {
  readonly status: number;
  readonly body: Uint8Array;
}

/** The answers so far; none if the last one is not complete yet. */
function completeIn(bytes: Uint8Array): Answer[] {
  try {
    return answersIn(bytes);
  } catch {
    return [];
  }
}

/** The interim answer to `Expect: 100-continue`. The final one follows. */
const CONTINUE = "HTTP/1.1 100 Continue\r\n\r\n";

/** Split what a port has sent into its answers. Fails if it is not a sequence of complete answers. */
function answersIn(bytes: Uint8Array): Answer[] {
  const answers: Answer[] = [];
  for (let rest = bytes; rest.length > 0;) {
    const text = decodeUtf8(rest.subarray(0, 2_000));
    const head = text.slice(0, text.indexOf("\r\n\r\n") + 4);
    if (head === CONTINUE) {
      rest = rest.subarray(head.length);
      continue;
    }
    assertMatch(head, /^HTTP\/1\.1 [2-5]\d\d [\w ]+\r\n([\w-]+: [^\r\n]*\r\n)+\r\n$/);
    const size = Number(/^content-length: (\d+)\r$/im.exec(head)![1]);
    const body = rest.subarray(head.length, head.length + size);
    assertEquals(body.length, size, "the answer is complete");
    answers.push({ status: Number(head.slice(9, 12)), body });
    rest = rest.subarray(head.length + size);
  }
  return answers;
}

Deno.test("HTTP: requests are read correctly, however their bytes are split", async () => {
  using http = await openPort();
  const requests = fc.array(anyRequest, { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(requests, fc.array(fc.nat()), async (requests, cuts) => {
      const answers = await exchange(http.port, concatBytes(...requests.map(bytesOf)), requests.length, cuts);
      const wanted = requests.map(({ method, target, body }) => `${method} ${target} ${toHex(body)}`);
      assertEquals(http.seen.splice(0), wanted);
      assertEquals(answers.map(({ body }) => toHex(body)), requests.map(({ body }) => toHex(body)));
    }),
    RUNS,
  );
});

Deno.test("HTTP: a request with an unknown Expect header is answered like any other", async () => {
  using http = await openPort();
  const request = encodeUtf8("GET /good HTTP/1.1\r\nHost: localhost\r\nExpect: something\r\n\r\n");
  assertEquals((await exchange(http.port, request, 1)).map(({ status }) => status), [200]);
});

Deno.test("HTTP: a request that expects 100 Continue, but sends its body at once, gets one final answer", async () => {
  using http = await openPort();
  const request =
    "PUT /good HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\nx";
  assertEquals(await exchange(http.port, encodeUtf8(request), 1), [{ status: 200, body: encodeUtf8("x") }]);
});

/** Fragments that confuse parsers. */
const FRAGMENTS = [
  "\r\n",
  "\n",
  "\r",
  "\0",
  " ",
  ":",
  "0\r\n\r\n",
  "\r\n\r\n",
  "Content-Length: 3\r\n",
  "Content-Length: -1\r\n",
  "Transfer-Encoding: chunked\r\n",
  "Transfer-Encoding: identity\r\n",
  "Expect: 100-continue\r\n",
  "Connection: close\r\n",
  "Upgrade: websocket\r\nConnection: Upgrade\r\n",
  "Host: other\r\n",
  "HTTP/1.0",
  "HTTP/2.0",
  "CONNECT a:1 ",
  "fffffffffffffffff\r\n",
  "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
];

/** Replaces some bytes by others. */
const anyDamage = fc.record({
  at: fc.nat(),
  removed: fc.integer({ min: 0, max: 8 }),
  added: fc.oneof(fc.constantFrom(...FRAGMENTS).map(encodeUtf8), fc.uint8Array({ maxLength: 4 })),
});

Deno.test("HTTP: damaged requests get complete answers, and the next client is served", async () => {
  using http = await openPort();
  const damages = fc.array(anyDamage, { minLength: 1, maxLength: 4 });
  await fc.assert(
    fc.property(
      fc.array(anyRequest, { minLength: 1, maxLength: 3 }),
      damages,
      async (requests, damages) => {
        let bytes = concatBytes(...requests.map(bytesOf));
        for (const { at, removed, added } of damages) {
          const place = at % (bytes.length + 1);
          bytes = concatBytes(bytes.subarray(0, place), added, bytes.subarray(place + removed));
        }
        const answers = await exchange(http.port, bytes, null);
        const isRefused = ({ status }: { status: number }) => status !== 200;
        assertEquals(answers.slice(0, -1).some(isRefused), false, "a refusal is the last answer");
        assertEquals((await exchange(http.port, bytesOf(GOOD), 1)).length, 1);
        assertEquals(http.seen.splice(0).includes("GET /good 00"), true);
      },
    ),
    RUNS,
  );
});
