import { equalBytes } from "../../../storage/util/bytes.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { objectOf } from "../../repair/testing/side.ts";
import { decodeObject, encodeObject } from "./codec.ts";
import { includes, isUnchanged, merge } from "./merge.ts";

Deno.test("merge: an object counts as unchanged only if the merge has the same bytes", () => {
  const [old, newer, other] = [objectOf(1, 1), objectOf(1, 2), objectOf(2, 1)].map(decodeObject);
  const both = merge(newer!, other!);
  const objects = [
    old!,
    newer!,
    other!,
    both,
    { ...both, siblings: newer!.siblings },
    { ...old!, siblings: [] },
  ];
  for (const held of objects) {
    for (const incoming of objects) {
      const merged = merge(held, incoming);
      const isSame = equalBytes(encodeObject(merged), encodeObject(incoming));
      assertEquals([isUnchanged(incoming, merged), includes(incoming, held)], [isSame, isSame]);
    }
  }
});
