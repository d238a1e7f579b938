import type { KvKeys } from "../../actors/kv/kv_request.ts";
import * as fc from "fast-check";
import type { NarrowedRequest } from "../../actors/messages/listing_protocol.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { formatCursor, readCursor, scanRoute } from "./scan_route.ts";
import { sender } from "./testing/api.ts";

Deno.test("a listing continues at the position in its cursor, and an invalid cursor is refused", async () => {
  const anyPlace = fc.record({
    partition: fc.nat(LIMITS.partitions),
    after: fc.option(fc.uint8Array({ minLength: 1, maxLength: LIMITS.keyBytes })),
  });
  await fc.assert(fc.property(anyPlace, (place) => assertEquals(readCursor(formatCursor(place)), place)));
  const long = formatCursor({ partition: 0, after: new Uint8Array(LIMITS.storedKeyBytes + 1) });
  for (const text of ["", "-1", "65537", "1.", "1.!", "1.a", "1.ab", "1.ab.cd", "1e3", long]) {
    assertEquals(readCursor(text), undefined, text);
  }
});

Deno.test("keys are listed page by page, and the listing ends when the cursor is null", async () => {
  const asked: NarrowedRequest[] = [];
  const send = sender([scanRoute({
    ask(_, call) {
      const { kind: _kind, ...request } = call as KvKeys;
      asked.push(request);
      const next = request.place === null ? { partition: 3, after: encodeUtf8("a") } : null;
      return Promise.resolve({
        ok: true,
        keys: [
          { key: encodeUtf8("a") },
          { key: Uint8Array.of(255) },
        ],
        next,
      } as never);
    },
  })]);
  const first = JSON.parse((await send("GET", "/v1/keys?prefix=a%FF&limit=2")).text);
  assertEquals(first, { keys: [{ key: "a" }, { key_base64: "/w==" }], cursor: "3.YQ" });
  const last = JSON.parse((await send("GET", `/v1/keys?cursor=${first.cursor}`)).text);
  assertEquals(last.cursor, null);
  assertEquals(asked, [
    { place: null, prefix: Uint8Array.of(97, 255), limit: 2, timeoutMs: LIMITS.defaultDeadlineMs },
    {
      place: { partition: 3, after: encodeUtf8("a") },
      prefix: new Uint8Array(0),
      limit: 100,
      timeoutMs: LIMITS.defaultDeadlineMs,
    },
  ]);
  assertMatch((await send("GET", "/v1/keys?cursor=x")).text, /cursor = x: expected the cursor of an earlier/);
});
