import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { GetResult } from "./found.ts";

Deno.test("of values from the same millisecond, the client and the Redis port both show the first that expires last", () => {
  const values = [{ writtenMs: 4 }, { expiresMs: 8 }, { expiresMs: 9 }, { expiresMs: 9 }]
    .map((times, at) => ({ value: encodeUtf8(`${at}`), crc32c: 0, writtenMs: 5, ...times }));
  assertEquals(new GetResult({ values, context: new Uint8Array(0) }).text(), "2");
  assertEquals(winningValue({ values }), values[2]);
});
