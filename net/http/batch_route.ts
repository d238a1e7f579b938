import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { concatBytes, encodeUtf8, toHex } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  exact,
  type Infer,
  integer,
  list,
  oneOf,
  optional,
  schema,
  SchemaError,
  text,
} from "../../storage/util/schema.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { readShownBytes } from "../../storage/util/shown_bytes.ts";
import {
  COMMA,
  contentTypeOf,
  parseRequestOptions,
  READ_OPTIONS,
  TRACE_HEADER,
  valuesJson,
  WRITE_OPTIONS,
} from "./key_routes.ts";
import { formattedJson, HttpError, refusal, shownFailure } from "./http_message.ts";
import { JSON_BYTES, readJson } from "./node_routes.ts";
import { type Route, route } from "./route.ts";
import { describeJson, MAX_OPERATIONS } from "./openapi.ts";
import { sizeOfOutcome } from "../../actors/kv/kv_request.ts";
import { type GetSuccess, STALE } from "../../actors/messages/coordinator_protocol.ts";
import { parseContext, writePlain } from "./contexts.ts";
import { type ConvertingCall, formatWithinBudget } from "./conversion.ts";

/** How many keys one batch reads or writes at the same time. */
const AT_ONCE = 16;
/** The maximum total size of the values in one answer. Reads beyond this limit fail as `too-much-memory`. */
const ANSWER_BYTES = 4 * LIMITS.valueBytes;

/**
 * The status of a batch in which a write has failed. A retry would repeat the writes that succeeded, so it must not be
 * a status after which clients or proxies resend a request, such as 5xx, 408, 409, 413 or 429.
 */
const WRITE_FAILED = 422;

const shownText = optional(text(JSON_BYTES));

const OPERATIONS = list(
  exact({
    op: oneOf("get", "put", "delete"),
    key: shownText,
    key_base64: shownText,
    value: shownText,
    value_base64: shownText,
    context: shownText,
    ttl: optional(integer(1, LIMITS.ttlMs / 1000)),
    contentType: shownText,
  }),
  MAX_OPERATIONS,
);

/** The fields that each kind of operation reads, besides `op` and the key. */
const FIELDS_READ: Readonly<Record<"get" | "put" | "delete", readonly string[]>> = {
  get: [],
  put: ["value", "value_base64", "context", "ttl", "contentType"],
  delete: ["context"],
};

type BatchOperation = ReturnType<typeof parseOperations>[number];

export function batchRoute(kv: Pick<Kv, "ask">): Route {
  return route("POST /v1/batch", {
    operationId: "batch",
    summary: "Read, write and delete many keys",
    description:
      "This is not a transaction: some operations may fail while others succeed. Operations on the same key " +
      "run in order, and all others run concurrently. The response has one result for each operation. If a write " +
      `or a delete has failed, the status is ${WRITE_FAILED}.`,
    query: { ...READ_OPTIONS, ...WRITE_OPTIONS },
    headers: TRACE_HEADER,
    body: { description: "The operations.", content: describeJson("Operations") },
    answers: {
      200: {
        description: "All writes and deletes have succeeded. A read may have failed.",
        content: describeJson("Results"),
      },
      [WRITE_FAILED]: {
        description:
          "A write or a delete has failed. The other operations have run, so do not resend the whole batch.",
        content: describeJson("Results"),
      },
    },
    async answer({ request, scheduler, user, query: { r, w, ...both } }) {
      const operations = await readJson({ request, scheduler }, parseOperations);
      const common = parseRequestOptions(both);
      let answerBytes = 0;
      let writtenCount = 0;
      const make = async (
        { op, key, value, options, seen }: BatchOperation,
      ): Promise<object | Uint8Array> => {
        if (request.isStale?.(op === "get" ? undefined : storedKeyOf(key))) return shownFailure(STALE);
        if (op !== "get") {
          const all = { ...common, ...(w !== undefined && { w }), ...options };
          const outcome = await writePlain(
            kv,
            { request, user },
            { ...all, key: storedKeyOf(key), value },
            seen,
          );
          if (!outcome.ok) return shownFailure(outcome);
          writtenCount++;
          return { context: outcome.context, sloppy: outcome.sloppy };
        }
        if (answerBytes <= ANSWER_BYTES) {
          const all = { ...common, ...(r !== undefined && { r }) };
          const found = await kv.ask(
            user,
            { kind: "get", key: storedKeyOf(key), ...all },
            request.hold,
            request,
          );
          if (!found.ok) return shownFailure(found);
          answerBytes += sizeOfOutcome(found);
          if (answerBytes <= ANSWER_BYTES) return await formatValues({ request, scheduler }, found);
        }
        const message =
          `the values in this response total more than ${ANSWER_BYTES} bytes: read this key with another request`;
        return shownFailure({ code: "too-much-memory", message, definite: true });
      };
      const results = await formatResults(operations, make);
      const writes = operations.filter(({ op }) => op !== "get");
      return formattedJson(results, writtenCount === writes.length ? 200 : WRITE_FAILED);
    },
  });
}

/** Returns the result of a read as JSON, or a failure if the memory budget has no room for the JSON. */
async function formatValues(call: ConvertingCall, found: GetSuccess): Promise<object | Uint8Array> {
  try {
    return await formatWithinBudget(call, sizeOfOutcome(found), () => valuesJson(found));
  } catch (error) {
    if (error instanceof HttpError) return shownFailure(error.failure);
    throw error;
  }
}

function parseOperations(body: unknown) {
  let listed: Infer<typeof OPERATIONS>;
  try {
    listed = schema(OPERATIONS, body);
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    throw refusal("bad-request", error.message);
  }
  return listed.map((fields, at) => {
    const { op, context, ttl, contentType } = fields;
    const read = ["op", "key", "key_base64", ...FIELDS_READ[op]];
    const [unread] =
      Object.entries(fields).find(([name, value]) => value !== undefined && !read.includes(name)) ?? [];
    if (unread !== undefined) throw refusal("bad-request", `[${at}]: ${op} takes no ${unread}`);
    const bytes = (name: string) => {
      const bytes = readShownBytes(name, fields);
      if (bytes !== null) return bytes;
      throw refusal(
        "bad-request",
        `[${at}]: expected ${name} as text, or ${name}_base64 as base64 without white space`,
      );
    };
    const seen = context === undefined ? null : parseContext(context);
    const lifetime = ttl === undefined ? {} : { ttlMs: ttl * 1000 };
    const options = { ...contentTypeOf(contentType), ...lifetime };
    return { at, op, key: bytes("key"), value: op === "put" ? bytes("value") : null, options, seen };
  });
}

/** Returns the results in the order of the operations, as JSON. */
async function formatResults(
  operations: readonly BatchOperation[],
  make: (operation: BatchOperation) => Promise<object | Uint8Array>,
): Promise<Uint8Array> {
  const results: Uint8Array[] = [];
  const keys = Map.groupBy(operations, ({ key }) => toHex(key)).values();
  await Promise.all(Array.from({ length: AT_ONCE }, async () => {
    // All workers share the iterator `keys`, so each key goes to only one of them.
    for (const some of keys) {
      for (const operation of some) {
        const result = await make(operation);
        results[operation.at] = result instanceof Uint8Array ? result : encodeUtf8(JSON.stringify(result));
      }
    }
  }));
  return concatBytes(
    encodeUtf8("["),
    ...results.flatMap((result) => [COMMA, result]).slice(1),
    encodeUtf8("]\n"),
  );
}
