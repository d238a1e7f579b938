import { REWRITE_MARKER_PREFIX } from "../../../actors/dynamo/object/ids.ts";
import type { Dot } from "../../../actors/dynamo/object/version_vector.ts";

/** Whether an entry of a version vector is a rewrite marker. Pictures omit those, because they count no writes. */
export function isRewriteMarker({ writerId }: Dot): boolean {
  return writerId.startsWith(REWRITE_MARKER_PREFIX);
}
