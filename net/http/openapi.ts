/**
 * Makes the OpenAPI document (https://spec.openapis.org/oas/v3.1.0) from the table of routes, and from the schemas of
 * the bodies. The schemas name only the fields that other programs rely on; `actors/messages/operator_protocol.ts`
 * describes all fields in the answers. A test compares the schemas with real answers.
 */

import type { BodyDescription, Route } from "./route.ts";

export type JsonSchema = Readonly<Record<string, unknown>>;

const string: JsonSchema = { type: "string" };
const number: JsonSchema = { type: "number" };
const integer: JsonSchema = { type: "integer" };
const boolean: JsonSchema = { type: "boolean" };
const anything: JsonSchema = { type: "object" };

const list = (items: JsonSchema): JsonSchema => ({ type: "array", items });
/** Refers to one of `SCHEMAS`. A generated client has one class for each. */
const named = (name: string): JsonSchema => ({ $ref: `#/components/schemas/${name}` });
const orNull = (schema: JsonSchema): JsonSchema => ({ anyOf: [schema, { type: "null" }] });
const described = (schema: JsonSchema, description: string): JsonSchema => ({ ...schema, description });

function record(
  required: Readonly<Record<string, JsonSchema>>,
  optional: Readonly<Record<string, JsonSchema>> = {},
): JsonSchema {
  return { type: "object", properties: { ...required, ...optional }, required: Object.keys(required) };
}

/** Describes a body that is JSON with the schema `name`. */
export function describeJson(
  name: keyof typeof SCHEMAS,
  mediaType: string = "application/json",
): Readonly<Record<string, JsonSchema>> {
  return { [mediaType]: named(name) };
}

export function describeAnswer(name: keyof typeof SCHEMAS): Readonly<Record<number, BodyDescription>> {
  return { 200: { description: "The response.", content: describeJson(name) } };
}

const bytes = (name: string, what: string) => ({
  [name]: described(string, `${what}, if it is valid UTF-8.`),
  [`${name}_base64`]: described(
    string,
    `${what} in base64, if it is not valid UTF-8, or is large and full of control bytes.`,
  ),
});

const member = { id: string, address: string, zone: string, weight: number };
const memberOptions = {
  ordinal: described(
    integer,
    "Determines the member's letter and colour on the dashboard. A replacement inherits it. Absent if it is 0.",
  ),
  isStaged: described(boolean, "Set until a rebalance has given the member its share."),
};
const liveness: JsonSchema = { enum: ["alive", "suspect", "down"] };
const context = described(
  string,
  "The causal context, which identifies the versions that the client has seen. Send it with the next " +
    "write of the key.",
);

const textOrBase64: JsonSchema = { anyOf: [string, named("Base64")] };
const score: JsonSchema = { anyOf: [number, { enum: ["inf", "-inf", "-0"] }] };
const pairs = (second: JsonSchema): JsonSchema =>
  list({ type: "array", prefixItems: [textOrBase64, second], minItems: 2, maxItems: 2 });

const value = record({
  crc32c: described(integer, "The CRC-32C of the stored bytes."),
  writtenMs: described(integer, "When it was written, in Unix milliseconds."),
}, {
  ...bytes("value", "The value"),
  hash: described(pairs(textOrBase64), "In place of `value`: the fields of a Redis hash, with their values."),
  set: described(list(textOrBase64), "In place of `value`: the members of a Redis set."),
  zset: described(pairs(score), "In place of `value`: the members of a Redis sorted set, with their scores."),
  list: described(list(textOrBase64), "In place of `value`: the elements of a Redis list."),
  expiresMs: described(integer, "When it expires, in Unix milliseconds."),
  contentType: string,
});

const failure = record(
  {
    code: described(string, "A machine-readable error code."),
    message: described(string, "A human-readable error message."),
    definite: described(boolean, "Whether it is certain that nothing was changed."),
  },
  { answered: integer, needed: integer },
);

const health = record({
  severity: { enum: ["healthy", "degraded", "failing"] },
  problems: list(record({
    code: string,
    member: orNull(string),
    severity: { enum: ["degraded", "failing"] },
    message: string,
    forMs: integer,
    help: list(record({ purpose: string, command: string })),
  })),
});

const topRates = { callsPerS: number, bytesPerS: number, failedPerS: number };

const settings = {
  maxBytesPerS: described(orNull(integer), "The rate limit in bytes per second. Null for the default."),
  isPaused: boolean,
};

const operation = record(
  { op: { enum: ["get", "put", "delete"] } },
  {
    ...bytes("key", "The key"),
    ...bytes("value", "The value to write"),
    context: described(string, "The write replaces the versions that this context covers. Default: all."),
    ttl: described(integer, "Time to live (TTL) in seconds."),
    contentType: described(string, "The content type of the value."),
  },
);

const span = record({
  traceId: string,
  id: string,
  parentId: orNull(string),
  name: string,
  node: string,
  startMs: number,
  durationMs: number,
  attributes: anything,
  error: orNull(string),
});

const sloppy = described(boolean, "True if the request proceeded without a quorum of the key's replicas.");

const values = described(list(named("Value")), "One value, or several siblings.");
const etag = described(
  string,
  "The ETag for `If-Match`, with its quotes. Only a single value has one.",
);

export const MAX_OPERATIONS = 1_000;

const check = record({
  etag: described(
    orNull(string),
    "The ETag that the key must have, with its quotes. Null demands that the key is absent.",
  ),
}, bytes("key", "The key"));

const write = record(
  { op: { enum: ["put", "delete", "increment"] } },
  {
    ...bytes("key", "The key"),
    ...bytes("value", "The value of a `put`"),
    contentType: described(string, "The content type of that value."),
    amount: described(
      { anyOf: [number, string] },
      "The number that an `increment` adds. Send it as text if a double cannot hold it exactly. Default 1.",
    ),
    ttl: described(
      integer,
      "Time to live (TTL) in seconds. An `increment` applies it only if it creates the key.",
    ),
  },
);

export const SCHEMAS = {
  Error: record({ error: named("Failure") }),
  Failure: failure,
  Values: record({ context, values }, { etag, sloppy }),
  Value: value,
  Base64: record({ base64: described(string, "Bytes that are not valid UTF-8.") }),
  Sum: record({
    sum: described(number, "The new value at full precision. A parser that uses doubles may round it."),
    context,
  }),
  Keys: record({
    keys: list(record({}, bytes("key", "The key"))),
    cursor: described(orNull(string), "Send it to get the next keys. Null after the last one."),
  }),
  Entries: record({
    entries: list(named("Entry")),
    cursor: described(orNull(string), "Send it to get the next entries. Null after the last one."),
  }),
  Entry: record({ context, values }, { ...bytes("key", "The key"), etag }),
  Operations: { ...list(named("Operation")), maxItems: MAX_OPERATIONS },
  Operation: operation,
  Results: list(named("Result")),
  Result: record({}, { context, etag, values, sloppy, error: named("Failure") }),
  Transaction: record(
    {},
    {
      checks: { ...list(named("Check")), maxItems: MAX_OPERATIONS },
      writes: { ...list(named("Write")), maxItems: MAX_OPERATIONS },
    },
  ),
  Check: check,
  Write: write,
  Committed: record({ writes: described(list(named("Written")), "One result for each write, in order.") }),
  Written: record(
    { context },
    {
      etag: described(
        string,
        "The ETag of the new value. Only for a `put` that is the last write of its key.",
      ),
      sum: described(number, "The sum of an `increment` at full precision."),
    },
  ),
  FailedChecks: record({
    error: named("Failure"),
    failedChecks: described(list(integer), "The positions of the failed checks, counted from 0."),
  }),
  HealthReport: health,
  Status: record(
    {
      version: string,
      node: string,
      address: string,
      health: named("HealthReport"),
      uptimeMs: integer,
      state: string,
      cluster: string,
      epoch: integer,
      members: integer,
      alive: integer,
      underReplicated: boolean,
      votes: boolean,
      moves: orNull(anything),
      coordinator: record({ inFlight: integer, gets: integer, puts: integer, failures: anything }),
      store: anything,
      background: anything,
      repair: anything,
      copies: anything,
      collection: anything,
      hints: record({ count: integer, bytes: integer }),
      space: orNull(record({ freeBytes: integer, totalBytes: integer })),
      certificates: list(record({ setting: string, subject: string, expiresMs: integer })),
      incompatibilities: list(record({ reason: string, command: string, count: integer })),
      process: orNull(record({ cpuMs: number, residentBytes: integer })),
      connections: record({ clients: integer, peers: integer }),
      actors: list(
        record({ name: string, restarts: integer, waiting: integer, handled: integer, refused: integer }),
      ),
    },
    { staged: described(list(string), "The addresses of the members that wait for a rebalance.") },
  ),
  Cluster: record({
    cluster: string,
    clusterId: string,
    ring: record({ epoch: integer, checksum: integer }),
    quorum: record({ n: integer, r: integer, w: integer, sloppy: boolean }),
    underReplicated: boolean,
    members: list(
      record(
        { ...member, liveness, owns: integer, incarnation: integer, silentMs: integer },
        { ...memberOptions, replaces: described(string, "The id of the member that this one is replacing.") },
      ),
    ),
  }),
  Ring: record({
    epoch: integer,
    checksum: integer,
    members: list(record(member, memberOptions)),
    owners: described(list(list(integer)), "For each partition, its owners as indexes into `members`."),
  }),
  Partitions: record({
    epoch: integer,
    partitions: list(record({
      partition: integer,
      comparedMs: orNull(number),
      keys: orNull(integer),
      digest: orNull(string),
    })),
  }),
  Explanation: record({
    partition: integer,
    epoch: integer,
    replicas: list(
      record(
        {
          node: string,
          address: string,
          liveness,
          answer: string,
          version: list(string),
          siblings: list(record({ dot: string, sizeBytes: integer, tombstone: boolean })),
        },
        { heldBy: record({ coordinator: string, ledger: integer }) },
      ),
    ),
  }),
  TopRow: record({ name: string, ...topRates }, { database: integer }),
  Top: record({
    members: integer,
    silent: described(list(string), "The members that did not respond."),
    total: record(topRates),
    keys: list(named("TopRow")),
    tags: list(named("TopRow")),
    users: list(named("TopRow")),
    slowest: list(record(
      { member: string, cause: string, durationMs: number, ageMs: number, command: string },
      { key: string, user: string },
    )),
  }),
  BackgroundSettings: record(settings),
  Background: record({
    ...settings,
    bytesPerS: number,
    spentBytes: integer,
    waiting: integer,
    p99Ms: orNull(number),
  }),
  Plan: record({
    epoch: described(integer, "The epoch of the ring for which the change was planned."),
    members: integer,
    transfers: list(record({ partition: integer, from: orNull(string), to: string })),
    bytes: number,
    estimateMs: number,
    warnings: described(list(string), "Problems after the change, and reasons why it is impossible now."),
  }, {
    updates: list(record({ id: string, zone: string, weight: number })),
    isMember: described(boolean, "Set if the node at `address` is already a member."),
  }),
  Changed: record(
    { epoch: integer },
    {
      partitions: integer,
      members: list(record(member, memberOptions)),
      inProgress: described(boolean, "Set if the change has not ended yet."),
      warnings: described(list(string), "The risks of the change, and any other change that it cancelled."),
    },
  ),
  Restored: record({ restored: integer }),
  Traces: described(
    list(list(span)),
    "The spans of each request. The root span, which has no parent, is the request itself.",
  ),
  Slowest: record({
    silent: described(list(string), "The members that did not respond. Their requests are missing."),
    requests: named("Traces"),
  }),
} satisfies Readonly<Record<string, JsonSchema>>;

const ABOUT =
  "Read and write keys, and see and change a denamo cluster. Every node answers all requests. A cluster " +
  "with a secret asks for the name and the password of a user.";

export function openApi(routes: readonly Route[], version: string): JsonSchema {
  const paths: Record<string, Record<string, JsonSchema>> = {};
  for (const route of routes) {
    const operations = paths[route.path] ??= {};
    operations[route.method.toLowerCase()] = describeOperation(route);
  }
  return {
    openapi: "3.1.0",
    info: { title: "denamo", version, description: ABOUT },
    servers: [{ url: ".." }], // relative to this document, because a proxy may serve the API below a path
    paths,
    components: { schemas: SCHEMAS, securitySchemes: { user: { type: "http", scheme: "basic" } } },
  };
}

function describeOperation(
  { operationId, isPublic, summary, description, path, item, query = {}, headers = {}, body, answers }: Route,
): JsonSchema {
  const [, name] = /\{(.*)\}/.exec(path) ?? [];
  const ofPath = name ? [{ name, in: "path", description: item, schema: string, required: true }] : [];
  const ofQuery = Object.entries(query).map(([name, { description, schema, isRequired = false }]) => (
    { name, in: "query", description, schema, required: isRequired }
  ));
  const ofHeaders = Object.entries(headers).map(([name, description]) => (
    { name, in: "header", description, schema: string }
  ));
  return {
    operationId,
    summary,
    ...(description !== undefined && { description }),
    ...(!isPublic && { security: [{}, { user: [] }] }),
    parameters: [...ofPath, ...ofQuery, ...ofHeaders],
    ...(body !== undefined && { requestBody: { ...describeContent(body), required: true } }),
    responses: {
      ...Object.fromEntries(
        Object.entries(answers).map(([status, answer]) => [status, describeContent(answer)]),
      ),
      default: describeContent({ description: "The request failed.", content: describeJson("Error") }),
    },
  };
}

function describeContent({ description, content = {}, headers = {} }: BodyDescription): JsonSchema {
  const types = Object.entries(content).map(([type, schema]) => [type, { schema }]);
  const fields = Object.entries(headers).map(([name, text]) => [name, { description: text, schema: string }]);
  return {
    description,
    ...(types.length > 0 && { content: Object.fromEntries(types) }),
    ...(fields.length > 0 && { headers: Object.fromEntries(fields) }),
  };
}
