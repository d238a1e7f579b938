import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { createRequest, findFramingAmbiguity } from "./socket_exchange.ts";
import type { HttpError, HttpRequest } from "./http_message.ts";
import { reservationOf } from "./testing/api.ts";

Deno.test("an HTTP request is refused if a proxy and the node could disagree about where the request ends", () => {
  const doubt = (rawHeaders: string[], httpVersion = "1.1") =>
    findFramingAmbiguity({ rawHeaders, httpVersion }) !== null;
  const host = ["Host", "a"];
  assertEquals(doubt([...host, "Transfer-Encoding", "Chunked"]), false);
  assertEquals(doubt([...host, "Content-Length", "3", "X", "transfer-encoding"]), false);
  assertEquals(doubt([...host, "transfer-encoding", "identity", "Transfer-Encoding", "chunked"]), true);
  assertEquals(doubt([...host, "Transfer-Encoding", "gzip, chunked"]), true);
  const chunked = ["Transfer-Encoding", "chunked"];
  assertEquals([doubt([...host, ...chunked]), doubt([...host, ...chunked, ...chunked])], [false, true]);
  assertEquals(doubt([...host, "Transfer-Encoding", "chunked"], "1.0"), true);
  assertEquals(doubt([...host, "HOST", "b"]), true);
  assertEquals([doubt([]), doubt([], "1.0")], [true, false]);
});

Deno.test("an HTTP request with two content types or two logins is refused", () => {
  for (const name of ["content-type", "authorization"]) {
    const rawHeaders = ["Host", "a", name, "one", name.toUpperCase(), "two"];
    assertEquals(
      findFramingAmbiguity({ rawHeaders, httpVersion: "1.1" }),
      `the header ${name} is given twice`,
    );
  }
});

/** Make a request whose body comes in parts, and has no `Content-Length`. */
function chunked(parts: readonly Uint8Array[], hold: HttpRequest["hold"]): HttpRequest {
  const message = Object.assign(Readable.from(parts), { headers: { "transfer-encoding": "chunked" } });
  const client = { remote: "127.0.0.1", isLocal: true, isEncrypted: false };
  return createRequest(message as unknown as IncomingMessage, client, hold, () => {});
}

Deno.test("the body of an HTTP request is read correctly, even if it arrives in many parts", async () => {
  const parts = new Array<Uint8Array>(8_000).fill(Uint8Array.of(97));
  const { body } = chunked(parts, reservationOf(2 ** 20));
  assertEquals((await body("value", parts.length)).length, parts.length);
});

Deno.test("an HTTP body of unknown size takes memory as it arrives, and is refused when it can never fit", async () => {
  const hold = reservationOf(16_000); // a request may take 10,000 bytes
  const upload = (parts: number) =>
    chunked(new Array<Uint8Array>(parts).fill(new Uint8Array(3_000)), hold).body("value", 8_000_000)
      .then(({ length }) => length, ({ answer }: HttpError) => answer.status);
  assertEquals([await upload(2), hold.sizeBytes], [6_000, 6_000]);
  assertEquals([await upload(3), hold.sizeBytes], [413, 9_000]);
});

Deno.test("an HTTP body of very many tiny chunks is refused, because parsing them would stall the node", async () => {
  const upload = (chunkBytes: number) =>
    chunked(new Array<Uint8Array>(10_000).fill(new Uint8Array(chunkBytes)), reservationOf(2 ** 24)).body(
      "value",
      8_000_000,
    )
      .then(({ length }) => length, ({ answer }: HttpError) => answer.status);
  assertEquals([await upload(1), await upload(256)], [400, 2_560_000]);
});
