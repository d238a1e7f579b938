/** The routes of the HTTP port, except those below `/v1/members`, which change the cluster. A client is a base URL. */

import {
  expectCount,
  idleWatches,
  type Rows,
  someKey,
  somePrefix,
  TAG,
  times,
  userKey,
  VALUE,
} from "./rows.ts";

/** @throws {Error} unless the status is a success */
async function send(url: string, init?: RequestInit): Promise<Response> {
  const response = await fetch(url, init);
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
  return response;
}

async function ask(url: string, init?: RequestInit): Promise<string> {
  return (await send(url, init)).text();
}

/** Opens a stream of events, and waits for the first one. */
async function openStream(url: string): Promise<ReadableStreamDefaultReader<Uint8Array>> {
  const events = (await send(url)).body!.getReader();
  await events.read();
  return events;
}

/** Follows the cursors of a listing until it has ten results. */
async function listTen(url: string, field: "entries" | "keys"): Promise<unknown> {
  const found: unknown[] = [];
  let cursor: string | null = "";
  while (cursor !== null && found.length < 10) {
    const page: Record<typeof field, unknown[]> & { cursor: string | null } = JSON.parse(
      await ask(`${url}&limit=10${cursor && `&cursor=${cursor}`}`),
    );
    found.push(...page[field]);
    cursor = page.cursor;
  }
  return expectCount(10, found);
}

const REPORTS = [
  ...["/healthz", "/readyz", "/metrics", "/v1/status", "/v1/health", "/v1/cluster", "/v1/ring"],
  ...["/v1/partitions", "/v1/background", "/v1/slow-requests", "/v1/openapi.json"],
];

export const HTTP_ROWS: Rows<string> = {
  "GET /v1/keys/KEY": (url, scene) => ask(`${url}/v1/keys/${someKey(scene)}`),
  "GET /v1/list, 10 with a tag": (url) => listTen(`${url}/v1/list?prefix=${TAG}`, "entries"),
  "GET /v1/list, 10 without a tag": (url, scene) =>
    listTen(`${url}/v1/list?prefix=${somePrefix(scene)}`, "entries"),
  "GET /v1/keys, 10 without a tag": (url, scene) =>
    listTen(`${url}/v1/keys?prefix=${somePrefix(scene)}`, "keys"),
  "GET /v1/watch/KEY, idle for 5 s": idleWatches(({ members }) => members / 2, async (url, key, stack) => {
    stack.adopt(await openStream(`${url}/v1/watch/${key}`), (events) => events.cancel());
  }),
  "PUT /v1/keys/KEY": (url, scene) => ask(`${url}/v1/keys/${someKey(scene)}`, { method: "PUT", body: VALUE }),
  "PUT /v1/keys/KEY, If-None-Match": (url) =>
    ask(`${url}/v1/keys/new:${crypto.randomUUID()}`, {
      method: "PUT",
      headers: { "if-none-match": "*" },
      body: VALUE,
    }),
  "DELETE /v1/keys/KEY": (url, { n }) => ask(`${url}/v1/keys/absent:${n}`, { method: "DELETE" }),
  "POST /v1/increment/KEY": (url, { n }) => ask(`${url}/v1/increment/count:${n % 100}`, { method: "POST" }),
  "POST /v1/batch": async (url, { members }) => {
    const body = JSON.stringify(
      times(members, (index) => ({ op: "put", key: userKey(index), value: VALUE })),
    );
    const results = await ask(`${url}/v1/batch`, { method: "POST", body });
    if (results.includes('"error"')) throw new Error("an operation of the batch has failed");
  },
  "POST /v1/transaction, transfer": (url, { n }) => {
    const writes = [["source", -1], ["target", 1]].map(([name, amount]) => ({
      op: "increment",
      key: `${name}:${n % 100}`,
      amount,
    }));
    return ask(`${url}/v1/transaction`, { method: "POST", body: JSON.stringify({ writes }) });
  },
  "GET /v1/explain/KEY": (url, scene) => ask(`${url}/v1/explain/${someKey(scene)}`),
  "GET /v1/top": (url) => ask(`${url}/v1/top`),
  "PUT /v1/background": (url) =>
    ask(`${url}/v1/background`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ maxBytesPerS: null, isPaused: false }),
    }),
  "GET /v1/events, first event": async (url) => (await openStream(`${url}/v1/events`)).cancel(),
  "GET /v1/overview, first event": async (url) => (await openStream(`${url}/v1/overview`)).cancel(),
  ...Object.fromEntries(REPORTS.map((path) => [`GET ${path}`, (url: string) => ask(url + path)])),
};
