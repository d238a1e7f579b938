/** The largest requests for each HTTP route. The keys of `largest_input.ts` exist. */

import { ENVELOPE_TYPE } from "../../net/http/negotiation.ts";
import { MAX_PARTS } from "../../net/http/collection_bodies.ts";
import { JSON_BYTES } from "../../net/http/node_routes.ts";
import { MAX_OPERATIONS } from "../../net/http/openapi.ts";
import { pageRoutes } from "../../net/http/page_files.ts";
import type { Asked } from "../../net/http/testing/api.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Input } from "./largest_input.ts";

/** The method with the target, the expected status, and the rest of the request. */
export type RequestRow = readonly [line: string, status: number, more?: Asked];

export function requestRows({ scale, manyMembers }: Input): readonly RequestRow[] {
  const long = "a".repeat(LIMITS.keyBytes);
  const many = <T>(max: number, make: (index: number) => T) =>
    Array.from({ length: Math.floor(scale * max) }, (_, index) => make(index));
  const json = (body: unknown, type = "application/json") => ({
    body: JSON.stringify(body),
    headers: { "content-type": type },
  });
  const members = many(MAX_PARTS - 3, (index) => String(index * 7_919 % MAX_PARTS).padStart(64));
  const longKeys = many(MAX_OPERATIONS, (index) => String(index).padStart(LIMITS.keyBytes));
  const views =
    "status health cluster ring partitions background events slow-requests slowest top overview openapi.json";
  return [
    ...["/healthz", "/readyz", "/metrics", ...views.split(" ").map((name) => `/v1/${name}`)]
      .concat(pageRoutes().map(({ path }) => path)).map((path) => [`GET ${path}`, 200] as const),
    ...["string", "hash", "set", "zset", "list"].map((key) => [`GET /v1/keys/${key}`, 200] as const),
    ["GET /v1/keys/hash", 200, { headers: { accept: ENVELOPE_TYPE } }],
    ["GET /v1/keys/string", 200, { headers: { accept: ENVELOPE_TYPE } }],
    ["GET /v1/keys/string", 406, { headers: { accept: "application/json" } }],
    ["GET /v1/watch/list", 200],
    ["GET /v1/explain/hash", 200],
    [`GET /v1/keys?limit=1000&prefix=${long}`, 200],
    [`PUT /v1/keys/${long}`, 204, {
      body: manyMembers.zset!.value,
      headers: { "content-type": manyMembers.zset!.contentType! },
    }],
    [`DELETE /v1/keys/${long}`, 204],
    [`POST /v1/increment/${long}?amount=${"9".repeat(255)}`, 200],
    ["POST /v1/increment/string", 409],
    ["PUT /v1/keys/{tag}", 204, {
      body: manyMembers.hash!.value,
      headers: { "content-type": manyMembers.hash!.contentType! },
    }],
    ["GET /v1/list?limit=1000&prefix={tag}", 200],
    ["GET /v1/list?limit=1000&prefix=", 200],
    ["PUT /v1/keys/members", 204, json({ set: members }, "application/vnd.denamo.set+json")],
    ["POST /v1/batch", 200, json([{ op: "get", key: "list" }])],
    ["POST /v1/batch", 200, json(many(MAX_OPERATIONS, () => ({ op: "get", key: long })))],
    ["POST /v1/batch", 200, json([{ op: "put", key: "b", value: "\n".repeat(scale * JSON_BYTES / 2 - 99) }])],
    ["POST /v1/transaction", 412, json({ checks: [{ key: "list", etag: '"0"' }] })],
    [
      "POST /v1/transaction",
      200,
      json({
        checks: longKeys.map((key) => ({ key, etag: null })),
        writes: longKeys.map((key) => ({ op: "delete", key })),
      }),
    ],
    [
      "POST /v1/transaction",
      200,
      json({
        writes: many(MAX_OPERATIONS, () => ({ op: "increment", key: "sum", amount: "9".repeat(255) })),
      }),
    ],
    [
      "POST /v1/transaction",
      200,
      json({
        writes: ["b", "c"].map((key) => ({
          op: "put",
          key,
          value: "\n".repeat(scale * JSON_BYTES / 4 - 99),
        })),
      }),
    ],
    ["PUT /v1/background", 400, json("a".repeat(scale * JSON_BYTES - 2))],
    ...["GET", "POST"].flatMap((method) =>
      [
        `join?address=${long}`,
        `replace?node=${long}&address=${long}`,
        `leave?node=${long}`,
        `force-remove?node=${long}`,
      ]
        .map((target) => [`${method} /v1/members/${target}`, 400] as const)
    ),
    ["GET /v1/members/rebalance", 200],
    ["POST /v1/members/rebalance", 200],
    ["POST /v1/members/cancel", 409],
    ["POST /v1/members/restore-votes", 200],
  ];
}
