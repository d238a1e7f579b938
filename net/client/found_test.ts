import { winningValue } from "../../actors/dynamo/object/conflicts.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { GetResult } from "./found.ts";

Deno.test("the client and the Redis port both show the winner that the node has named, whatever the times say", () => {
  const values = [4, 5, 3].map((writtenMs, at) => ({ value: encodeUtf8(`${at}`), crc32c: 0, writtenMs }));
  assertEquals(new GetResult({ values, winner: 2, context: new Uint8Array(0) }).text(), "2");
  assertEquals(winningValue({ values, winner: 2 }), values[2]);
});
