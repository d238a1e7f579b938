import type { Kv } from "../../actors/kv/kv.ts";
import { sizeOfOutcome } from "../../actors/kv/kv_request.ts";
import { decodeCursor, encodeCursor } from "../../actors/calls/list_cursor.ts";
import type { ListPage } from "../../actors/messages/listing_protocol.ts";
import { concatBytes, encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { formatWithinBudget } from "./conversion.ts";
import { failed, formattedJson } from "./http_message.ts";
import { COMMA, OPTIONS, TRACE_HEADER, valuesJson } from "./key_routes.ts";
import { describeAnswer } from "./openapi.ts";
import { bytes, flag, required, text } from "./parameters.ts";
import { type Route, route } from "./route.ts";
import { DEFAULT_LIMIT, LIMIT } from "./scan_route.ts";

/** For estimating work: converting a value's attributes to JSON costs about as much as converting this many bytes. */
const ATTRIBUTES_BYTES = 1024;

export function listRoute(kv: Pick<Kv, "ask">): Route {
  return route("GET /v1/list", {
    operationId: "listEntries",
    summary: "List the keys with a prefix in byte order, with their values",
    description:
      "A listing is neither linearizable nor a snapshot, but a key that exists throughout is returned " +
      "exactly once, and each response shows a transaction wholly or not at all. " +
      "A response may have fewer entries than `limit`, or none, even if more follow: the " +
      "listing ends when `cursor` is null.",
    headers: TRACE_HEADER,
    query: {
      prefix: required(
        bytes(
          LIMITS.keyBytes,
          "The key prefix; empty for all keys. With a hash tag, as in `task:{ann}:`, only one partition is read.",
        ),
      ),
      from: bytes(LIMITS.keyBytes, "The lower bound (inclusive). It must start with the prefix."),
      to: bytes(
        LIMITS.keyBytes,
        "The upper bound (exclusive). It must start with the prefix.",
      ),
      reverse: flag(
        "Whether to list in descending order. `from` and `to` keep their meaning. Default false.",
      ),
      cursor: text(
        "the cursor of an earlier response",
        "The `cursor` of the previous response, from any node. Repeat the other parameters. Default: start a " +
          "new listing.",
        (cursor) => cursor === "" ? null : decodeCursor(cursor),
      ),
      limit: LIMIT,
      timeout: OPTIONS.timeout,
    },
    answers: describeAnswer("Entries"),
    async answer(
      { request, scheduler, user, query: { timeout: timeoutMs, ...query } },
    ) {
      const page = await kv.ask(
        user,
        {
          kind: "list",
          from: null,
          to: null,
          cursor: null,
          limit: DEFAULT_LIMIT,
          ...query,
          ...timeoutMs !== undefined && { timeoutMs },
        },
        request.hold,
        request,
      );
      if (!page.ok) return failed(page);
      const storedBytes = sizeOfOutcome(page);
      const workBytes = page.entries.reduce(
        (sum, { values }) => sum + values.length * ATTRIBUTES_BYTES,
        storedBytes,
      );
      return formattedJson(
        await formatWithinBudget({ request, scheduler }, storedBytes, () => pageJson(page), workBytes),
      );
    },
  });
}

function pageJson({ entries, next }: ListPage): Uint8Array {
  return concatBytes(
    encodeUtf8('{"entries":['),
    ...entries.flatMap((entry) => [COMMA, valuesJson(entry)]).slice(1),
    encodeUtf8(`],"cursor":${JSON.stringify(next && encodeCursor(next))}}\n`),
  );
}
