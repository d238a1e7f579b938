import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { parseUnits } from "../../storage/util/decimal.ts";
import { contextText } from "./contexts.ts";
import { formattedJson, refuseIfStale } from "./http_message.ts";
import {
  failedChange,
  ITEM,
  OPTIONS,
  parseKey,
  parseRequestOptions,
  TRACE_HEADER,
  TTL,
} from "./key_routes.ts";
import { describeAnswer, describeJson } from "./openapi.ts";
import { text } from "./parameters.ts";
import { type Route, route } from "./route.ts";

/** The amount is limited to this length because the message to the leader encodes the length in one byte. */
const MAX_AMOUNT_CHARACTERS = 255;

const AMOUNT = text(
  `a decimal number such as -1.5, of at most ${MAX_AMOUNT_CHARACTERS} characters`,
  "The number to add. It is rounded to 17 decimal places. Default 1.",
  (amount) => isAmount(amount) ? amount : undefined,
);

/** Whether this text is a number that an increment can add. */
export function isAmount(text: string): boolean {
  return text.length <= MAX_AMOUNT_CHARACTERS && parseUnits(text) !== null;
}

export function incrementRoute(kv: Pick<Kv, "ask">): Route {
  return route("POST /v1/increment/{key}", {
    operationId: "increment",
    summary: "Add a number to a key",
    description:
      "This is an atomic operation, which requires a majority of the key's replicas. A missing key counts as 0.",
    item: ITEM,
    query: {
      amount: { ...AMOUNT, schema: { type: "number" } },
      ttl: {
        ...TTL,
        description: "If this request creates the key, it expires after this many seconds. Default: never.",
      },
      timeout: OPTIONS.timeout,
    },
    headers: TRACE_HEADER,
    answers: {
      ...describeAnswer("Sum"),
      409: {
        description: "The value is not a number, or the sum would be too large.",
        content: describeJson("Error"),
      },
      504: {
        description:
          "The request timed out. Unless the error is `definite`, a retry may apply the increment twice.",
        content: describeJson("Error"),
      },
    },
    async answer({ request, user, item, query: { amount = "1", ttl, ...query } }) {
      const key = storedKeyOf(parseKey(item));
      refuseIfStale(request, key);
      const lifetime = ttl === undefined ? {} : { ttlMs: ttl * 1000 };
      const change = { kind: "increment", amount, isWhole: false, ...lifetime } as const;
      const options = parseRequestOptions(query);
      const outcome = await kv.ask(user, { kind: "change", key, change, ...options }, request.hold, request);
      if (!outcome.ok) return failedChange(outcome);
      // Insert the sum as text, because converting it to a JavaScript number could round it.
      return formattedJson(`{"sum":${decodeUtf8(outcome.answer!)},"context":"${contextText(outcome)}"}\n`);
    },
  });
}
