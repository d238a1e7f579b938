/** Parses the body of `POST /v1/transaction`. */

import type { PlannedChange } from "../../actors/calls/transaction_plan.ts";
import type { PartChange } from "../../actors/dynamo/atomic/change_layout.ts";
import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  exact,
  type Infer,
  integer,
  list,
  oneOf,
  optional,
  type Schema,
  schema,
  SchemaError,
} from "../../storage/util/schema.ts";
import { readShownBytes } from "../../storage/util/shown_bytes.ts";
import { refusal } from "./http_message.ts";
import { isAmount } from "./increment_route.ts";
import { contentTypeOf } from "./key_routes.ts";
import { MAX_OPERATIONS } from "./openapi.ts";

/** Demands that a stored key has this entity tag. Null demands that the key is absent. */
export interface TagCheck {
  readonly key: Uint8Array;
  readonly etag: string | null;
}

export interface TransactionBody {
  readonly checks: readonly TagCheck[];
  readonly writes: readonly PlannedChange[];
}

/** The size of the body limits this text. Keys and values have their own limits, which are checked later. */
const shownText = optional((value, path): string => {
  if (typeof value === "string") return value;
  throw new SchemaError(path, "text (serialize a JSON value first)", value);
});

const etag: Schema<string | null> = (value, path) => {
  if (value === null || (typeof value === "string" && /^"[^"*]+"$/.test(value))) return value;
  throw new SchemaError(path, "an ETag with its double quotes, or null if the key must be absent", value);
};

/** A JSON parser may have rounded a number above 2^53, so such an amount must come as text. */
const amount: Schema<string> = (value, path) => {
  if (typeof value === "number" && Math.abs(value) <= Number.MAX_SAFE_INTEGER) return `${value}`;
  if (typeof value === "string" && isAmount(value)) return value;
  throw new SchemaError(path, "a number below 2^53, or a decimal number as text", value);
};

const CHECK = exact({ key: shownText, key_base64: shownText, etag });
const WRITE = exact({
  op: oneOf("put", "delete", "increment"),
  key: shownText,
  key_base64: shownText,
  value: shownText,
  value_base64: shownText,
  contentType: shownText,
  amount: optional(amount),
  ttl: optional(integer(1, LIMITS.ttlMs / 1000)),
});
const BODY = exact({
  checks: optional(list(CHECK, MAX_OPERATIONS)),
  writes: optional(list(WRITE, MAX_OPERATIONS)),
});

type WriteFields = Infer<typeof WRITE>;

/** The fields that each kind of write reads, besides `op` and the key. */
const FIELDS_READ: Readonly<Record<WriteFields["op"], readonly string[]>> = {
  put: ["value", "value_base64", "contentType", "ttl"],
  delete: [],
  increment: ["amount", "ttl"],
};

/** @throws {HttpError} if the body is not valid */
export function parseTransaction(body: unknown): TransactionBody {
  let parsed: Infer<typeof BODY>;
  try {
    parsed = schema(BODY, body);
  } catch (error) {
    if (!(error instanceof SchemaError)) throw error;
    throw refusal("bad-request", error.message);
  }
  const { checks = [], writes = [] } = parsed;
  return {
    checks: checks.map((fields, at) => ({ key: keyOf(fields, `checks[${at}]`), etag: fields.etag })),
    writes: writes.map((fields, at) => ({
      key: keyOf(fields, `writes[${at}]`),
      change: changeOf(fields, `writes[${at}]`),
    })),
  };
}

function changeOf(fields: WriteFields, path: string): PartChange {
  const { op, ttl, contentType, amount = "1" } = fields;
  const read = ["op", "key", "key_base64", ...FIELDS_READ[op]];
  for (const [name, value] of Object.entries(fields)) {
    if (value !== undefined && !read.includes(name)) {
      throw refusal("bad-request", `${path}: ${op} takes no ${name}`);
    }
  }
  const lifetime = ttl === undefined ? {} : { ttlMs: ttl * 1000 };
  switch (op) {
    case "put": {
      const { contentType: stored } = contentTypeOf(contentType);
      const typed = stored === undefined ? {} : { contentType: stored };
      return { kind: "overwrite", value: bytesOf("value", fields, path), ...typed, ...lifetime };
    }
    case "delete":
      return { kind: "overwrite", value: null };
    case "increment":
      return { kind: "increment", amount, isWhole: false, ...lifetime };
  }
}

function keyOf(fields: Readonly<Record<string, unknown>>, path: string): Uint8Array {
  return storedKeyOf(bytesOf("key", fields, path));
}

function bytesOf(name: string, fields: Readonly<Record<string, unknown>>, path: string): Uint8Array {
  const bytes = readShownBytes(name, fields);
  if (bytes !== null) return bytes;
  throw refusal(
    "bad-request",
    `${path}: expected ${name} as text, or ${name}_base64 as base64 without white space`,
  );
}
