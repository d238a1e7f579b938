/**
 * Tests the encoding of objects from random histories. `codec_test.ts` tests the layout.
 *
 * @module
 */

import { hasLateMark, withLateMark } from "./late_mark.ts";
import * as fc from "fast-check";
import { concatBytes, equalBytes } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { sizeBytes } from "./object.ts";
import { includes, merge } from "./merge.ts";
import { decodeObject, encodeObject, ObjectFormatError } from "./codec.ts";
import { objectsOfOneKey } from "../../replica_store/testing/history.ts";

function refused(bytes: Uint8Array, why: string): void {
  assertThrows(() => decodeObject(bytes), ObjectFormatError, why);
}

Deno.test("object codec: decoding returns an equal object, and sizeBytes() gives the encoded size", async () => {
  await fc.assert(
    fc.property(objectsOfOneKey, (objects) => {
      for (const object of objects) {
        const bytes = encodeObject(object);
        assertEquals(bytes.length, sizeBytes(object));
        assertEquals(decodeObject(bytes), object);
      }
    }),
    { numRuns: 300 },
  );
});

Deno.test("object codec: merge(a, b) and merge(b, a) are encoded as the same bytes", async () => {
  await fc.assert(
    fc.property(objectsOfOneKey, fc.nat(), fc.nat(), (objects, m, n) => {
      const [a, b] = [objects[m % objects.length]!, objects[n % objects.length]!];
      assert(equalBytes(encodeObject(merge(a, b)), encodeObject(merge(b, a))));
      assertEquals(includes(a, b), equalBytes(encodeObject(merge(a, b)), encodeObject(a)));
    }),
    { numRuns: 1000 },
  );
});

Deno.test("object codec: an object is refused if it is truncated or has an additional byte", async () => {
  await fc.assert(
    fc.property(objectsOfOneKey, (objects) => {
      const bytes = encodeObject(objects.at(-1)!);
      for (let length = 0; length < bytes.length; length++) refused(bytes.subarray(0, length), "");
      refused(concatBytes(bytes, Uint8Array.of(0)), "1 bytes too many");
    }),
    { numRuns: 100 },
  );
});

Deno.test("object codec: damaged bytes are either refused, or are the exact encoding of another object", async () => {
  await fc.assert(
    fc.property(
      objectsOfOneKey,
      fc.array(fc.tuple(fc.nat(), fc.nat({ max: 255 })), { minLength: 1 }),
      (objects, damage) => {
        const bytes = encodeObject(objects.at(-1)!).slice();
        for (const [at, value] of damage) bytes[at % bytes.length] = value;
        let decoded;
        try {
          decoded = decodeObject(bytes);
        } catch (error) {
          assert(error instanceof ObjectFormatError);
          return;
        }
        // The late mark belongs to a replica's record, and not to the object.
        assert(equalBytes(withLateMark(encodeObject(decoded), hasLateMark(bytes)), bytes));
      },
    ),
    { numRuns: 5000 },
  );
});
