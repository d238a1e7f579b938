/** The HTTP routes that read or change the state of a node. */

import type { User } from "../../actors/admin_rules/users.ts";
import type { MemberState, OperatorProtocol } from "../../actors/messages/operator_protocol.ts";
import { TOP_TIMEOUT_MS } from "../../actors/messages/top_protocol.ts";
import type { Refusal } from "../../actors/dynamo/ring/refusal.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { AskKind, Body, Reply } from "../../actors/runtime/messages.ts";
import { askAt, askOperator } from "../native/operator_requests.ts";
import { ADMIN_REQUESTS } from "../wire/messages/admin.ts";
import { HttpError, json, refusal, refuseIfStale } from "./http_message.ts";
import { DATABASE, parseKey } from "./key_routes.ts";
import { describeAnswer, describeJson, MAX_OPERATIONS, type SCHEMAS } from "./openapi.ts";
import { type Parameters, text, whole } from "./parameters.ts";
import { parseJson } from "./parse_json.ts";
import { camelCase, type Route, route, type RouteCall } from "./route.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import { scheduleConversion } from "./conversion.ts";

/** The time limits for a request that only reads, and for one that changes something. */
const QUESTION_MS = 5_000, CHANGE_MS = 30_000;

/** A change that fails with one of these codes has certainly not been made. */
const NOT_DONE: readonly string[] = ["bad-request", "forbidden", "dead", "overloaded", "unreachable"];

type From = Pick<RouteCall<Parameters>, "request" | "user">;

type SuccessfulReply<K extends AskKind<OperatorProtocol>> = Exclude<
  Reply<OperatorProtocol, K>,
  { readonly ok: false }
>;

/** Sends administrative requests to any member, so that the dashboard of one node can show the whole cluster. */
export class Operators {
  /** @param isCurrent a function that returns false if a user's account was changed or removed since the login */
  constructor(
    readonly context: Pick<NodeContext, "log" | "ref" | "environment">,
    readonly isCurrent: (user: User) => boolean,
  ) {}

  /** Ask the node at `address`, or this node. @throws {HttpError} if the request is refused or fails */
  async ask<K extends AskKind<OperatorProtocol>>(
    { request, user }: From,
    kind: K,
    body: Body<OperatorProtocol, K>,
    address: string | null = null,
  ): Promise<SuccessfulReply<K>> {
    const isChange = ADMIN_REQUESTS[kind].isChange === true;
    const timeoutMs = isChange ? CHANGE_MS : kind === "top" ? TOP_TIMEOUT_MS : QUESTION_MS;
    const asked = {
      sender: { remote: request.remote, user },
      isCurrent: this.isCurrent,
      kind,
      body,
      timeoutMs,
    };
    // A request with a `known` field is addressed to a node that has yet to join. For any other request, pass this
    // cluster's id, so that it cannot reach a node of another cluster.
    const own = address === null || "known" in body
      ? null
      : await this.ask({ request, user }, "clusterState", {});
    const answer = address === null ? await askOperator(this.context, asked) : await askOperator(
      this.context,
      asked,
      (kind, body) => askAt(this.context.environment, address, kind, body, timeoutMs, own?.clusterId),
    );
    if (!answer.ok) throw new HttpError({ ...answer, definite: !isChange || NOT_DONE.includes(answer.code) });
    const reply = answer.reply as SuccessfulReply<K> | Refusal;
    if ("ok" in reply && reply.ok === false) throw new HttpError({ definite: true, ...reply });
    return reply as SuccessfulReply<K>;
  }

  /** Find a member by its id or its address. @throws {HttpError} if there is none */
  async member(from: From, name: string): Promise<MemberState> {
    const { members } = await this.ask(from, "clusterState", {});
    const found = members.find(({ id, address }) => id === name || address === name);
    if (found !== undefined) return found;
    const known = members.map(({ address }) => address).join(", ");
    throw refusal("not-found", `${name} is not a member; the members are ${known}`);
  }
}

/** How long the diagnostic request `explain` waits for a key's replicas. Must be less than `QUESTION_MS`. */
const EXPLAIN_MS = LIMITS.defaultDeadlineMs / 2;

export const MEMBER = text(
  "the id or the address of a member",
  "A member: its id, or its address (`host:port`).",
  (name) => /^.{1,256}$/.test(name) ? name : undefined,
);

const AT = {
  node: { ...MEMBER, description: "The member to query: its id, or its address. Default: this node." },
};

const ADMIN_ONLY = "Only administrators may see this.";

/** The administrative requests that only read, take no arguments, and can be sent to any member. */
type Question = "status" | "health" | "clusterState" | "ring" | "partitions";

export function nodeRoutes(operators: Operators): readonly Route[] {
  /** Returns the address of the member in the parameter `node`; null stands for this node. */
  const addressAt = async (call: RouteCall<typeof AT>) => {
    const { node } = call.query;
    return node === undefined ? null : (await operators.member(call, node)).address;
  };
  /** Make a route for a status query. The query goes to the member in the parameter `node`, by default to this node. */
  const asking = (
    kind: Question,
    place: `GET /${string}`,
    schema: keyof typeof SCHEMAS,
    summary: string,
    description?: string,
  ) =>
    route(place, {
      operationId: camelCase(`get-${place.split("/").at(-1)}`),
      summary,
      ...(description !== undefined && { description }),
      query: AT,
      answers: describeAnswer(schema),
      answer: async (call) => json(await operators.ask(call, kind, {}, await addressAt(call))),
    });
  return [
    asking(
      "status",
      "GET /v1/status",
      "Status",
      "Show the state of a node",
      "Begins with a health report: the problems, how long they last, and the commands that fix them.",
    ),
    asking(
      "health",
      "GET /v1/health",
      "HealthReport",
      "Show a node's problems and the commands that fix them",
    ),
    asking("clusterState", "GET /v1/cluster", "Cluster", "Show the members, as a node sees them"),
    asking("ring", "GET /v1/ring", "Ring", "Show the owners of all partitions"),
    asking(
      "partitions",
      "GET /v1/partitions",
      "Partitions",
      "Show the partitions that a node owns, and when they were last in sync with the other replicas",
      ADMIN_ONLY,
    ),
    route("GET /v1/top", {
      operationId: "getTop",
      summary: "Show the hottest keys, tags and users of the cluster, and its slowest calls",
      description: `All members count their calls for two seconds before the response is sent. ${ADMIN_ONLY}`,
      answers: describeAnswer("Top"),
      answer: async (call) => json(await operators.ask(call, "top", {})),
    }),
    route("GET /v1/explain/{key}", {
      operationId: "explainKey",
      summary: "Show where a key is stored, and what each replica holds",
      description: ADMIN_ONLY,
      item: "The bytes of the key, percent-encoded.",
      query: {
        database: DATABASE,
        timeout: whole(1, EXPLAIN_MS, `Milliseconds to wait for the replicas. Default ${EXPLAIN_MS}.`),
      },
      answers: describeAnswer("Explanation"),
      async answer(call) {
        const { timeout: timeoutMs = EXPLAIN_MS, database = 0 } = call.query;
        return json(await operators.ask(call, "explain", { key: parseKey(call.item), database, timeoutMs }));
      },
    }),
    route("GET /v1/background", {
      operationId: "getBackground",
      summary: "Show the budget for background work, and its use",
      description: ADMIN_ONLY,
      query: AT,
      answers: describeAnswer("Background"),
      answer: async (call) =>
        json(await operators.ask(call, "background", { set: null }, await addressAt(call))),
    }),
    route("PUT /v1/background", {
      operationId: "putBackground",
      summary: "Limit or pause background work",
      description: `The setting lasts until the node restarts. ${ADMIN_ONLY}`,
      query: AT,
      body: { description: "The settings.", content: describeJson("BackgroundSettings") },
      answers: describeAnswer("Background"),
      async answer(call) {
        const set = await readJson(call, (parsed) => parsed);
        if (set === null) {
          throw refusal("bad-request", "expected a JSON object with maxBytesPerS and isPaused");
        }
        // The settings are not validated here, but by the actor `operator`.
        return json(await operators.ask(call, "background", { set: set as never }, await addressAt(call)));
      },
    }),
  ];
}

/** The maximum size of a JSON body. It is enough for the largest value, encoded as base64. */
export const JSON_BYTES = 2 * LIMITS.valueBytes;

/** The maximum number of commas and opening brackets in a JSON body. It bounds the parsing time. */
const JSON_PARTS = 16 * MAX_OPERATIONS;

/** Parses the body, and passes it to `read` in the same time slice. */
export async function readJson<T>(
  call: Pick<RouteCall<Record<never, never>>, "request" | "scheduler">,
  read: (parsed: unknown) => T,
): Promise<T> {
  const body = await call.request.body("body", JSON_BYTES);
  const result = await scheduleConversion(call, body.length, () => read(parseJson(body, JSON_PARTS)));
  refuseIfStale(call.request);
  return result;
}
