import { type KeysPosition, MAX_LISTED } from "../../actors/messages/listing_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { decodeBase64, shownBytes } from "../../storage/util/shown_bytes.ts";
import { OPTIONS, TRACE_HEADER } from "./key_routes.ts";
import { failed, formattedJson } from "./http_message.ts";
import { bytes, text, whole } from "./parameters.ts";
import { type Route, route } from "./route.ts";
import { describeAnswer } from "./openapi.ts";
import { sizeOfOutcome } from "../../actors/kv/kv_request.ts";
import { formatWithinBudget } from "./conversion.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";

export const DEFAULT_LIMIT = 100;
export const LIMIT = whole(
  1,
  MAX_LISTED,
  `The maximum number of keys in the response. Default ${DEFAULT_LIMIT}.`,
);

/** Write a position in a listing as text: the partition and, after a dot, the last listed key in base64. */
export function formatCursor({ partition, after }: KeysPosition): string {
  const key = after?.toBase64({ alphabet: "base64url", omitPadding: true });
  return key === undefined ? String(partition) : `${partition}.${key}`;
}

/** Read a text that {@link formatCursor} has written. Returns undefined if the text is not valid. */
export function readCursor(text: string): KeysPosition | undefined {
  const [, partition, key] = /^(\d{1,5})(?:\.([\w-]+))?$/.exec(text) ?? [];
  // The partition number may be one past the last partition. That number marks the end of a listing.
  if (partition === undefined || Number(partition) > LIMITS.partitions) return undefined;
  if (key === undefined) return { partition: Number(partition), after: null };
  const after = decodeBase64(key, "base64url");
  if (after === null || after.length > LIMITS.storedKeyBytes) return undefined;
  return { partition: Number(partition), after };
}

const CURSOR = text(
  "the cursor of an earlier response",
  "The `cursor` of the previous response. Default: start a new listing.",
  readCursor,
);

export function scanRoute(kv: Pick<Kv, "ask">): Route {
  return route("GET /v1/keys", {
    operationId: "scanKeys",
    summary: "Scan the keys of the whole cluster, in no particular order",
    description:
      "A key that exists during the whole listing is returned at least once. A response may have fewer keys " +
      "than `limit`, or none, even if more follow: the listing ends when `cursor` is null.",
    headers: TRACE_HEADER,
    query: {
      prefix: bytes(LIMITS.keyBytes, "Only list keys that begin with these bytes. Default: all keys."),
      cursor: CURSOR,
      limit: LIMIT,
      timeout: OPTIONS.timeout,
    },
    answers: describeAnswer("Keys"),
    async answer({ request, scheduler, user, query }) {
      const { prefix = new Uint8Array(0), cursor: place = null, limit = DEFAULT_LIMIT } = query;
      const { timeout: timeoutMs = LIMITS.defaultDeadlineMs } = query;
      const listed = await kv.ask(
        user,
        { kind: "keys", place, prefix, limit, timeoutMs },
        request.hold,
        request,
      );
      if (!listed.ok) return failed(listed);
      const { keys, next } = listed;
      const format = () =>
        JSON.stringify({
          keys: keys.map(({ key }) => shownBytes("key", key)),
          cursor: next === null ? null : formatCursor(next),
        });
      const body = await formatWithinBudget(
        { request, scheduler },
        sizeOfOutcome(listed),
        () => encodeUtf8(`${format()}\n`),
      );
      return formattedJson(body);
    },
  });
}
