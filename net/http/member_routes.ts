/**
 * The routes that change the members of the cluster. For each change, `GET` shows the plan and `POST` makes the change.
 * Any member takes these requests, and passes them on to the node that has to act.
 */

import type { Planned, PreviewRequest } from "../../actors/messages/operator_protocol.ts";
import { parseAddress } from "../../storage/env/address.ts";
import { selectMembers, selectReplaced } from "../../actors/admin_rules/member_names.ts";
import { json, refusal } from "./http_message.ts";
import { MEMBER, type Operators } from "./node_routes.ts";
import { flag, type Parameters, required, text, whole } from "./parameters.ts";
import { camelCase, type Route, route, type RouteCall } from "./route.ts";
import { describeAnswer } from "./openapi.ts";

const ADDRESS = required(
  text("host:port", "The address of the empty node.", (given) => parseAddress(given) ? given : undefined),
);

const isName = (name: string) => /^.{1,256}$/.test(name);

const MEMBERS = {
  node: text(
    "ids or addresses of members, separated by commas",
    "The members: their ids or addresses (`host:port`), separated by commas. Required unless `machine` is given.",
    (names) => names.split(",").every(isName) ? names : undefined,
  ),
  machine: text(
    "a host without a port",
    "All members on this host.",
    (host) => !isName(host) || parseAddress(host) ? undefined : host,
  ),
};

const CONFIRMED = {
  confirmed: flag(
    "Accept the risks of the change. Otherwise it is refused with the code `unconfirmed`, which names them.",
  ),
};

const COMMIT = {
  epoch: whole(
    1,
    Number.MAX_SAFE_INTEGER,
    "The `epoch` of the plan. If the ring has changed since, nothing is done, and the status is 409.",
  ),
};

/** One kind of membership change. The query parameter `node` names a member, and `address` names a joining node. */
interface ChangeRoute<P extends Parameters> {
  readonly kind: PreviewRequest["kind"];
  readonly summary: string;
  readonly description: string;
  readonly query: P;
  /** Performs the membership change. `ids` are the members that the HTTP request names. */
  make(call: RouteCall<P>, planned: Planned, ids: readonly string[]): Promise<unknown>;
}

/** Returns the ids of the members that the parameters `node` and `machine` name. */
async function findIds(
  operators: Operators,
  call: RouteCall<Parameters>,
  kind: PreviewRequest["kind"],
): Promise<string[]> {
  const { node, machine } = call.query as { readonly node?: string; readonly machine?: string };
  if (node === undefined && machine === undefined) {
    throw refusal("bad-request", "the parameter node or machine is missing");
  }
  const { members } = await operators.ask(call, "clusterState", {});
  const found = kind === "replace"
    ? selectReplaced(members, node!)
    : selectMembers(members, { names: node?.split(",") ?? [], machine });
  if (typeof found === "string") throw refusal("not-found", found);
  return [found].flat().map(({ id }) => id);
}

/** The routes for membership changes. `own` is the address of this node. */
export function memberRoutes(operators: Operators, own: string): readonly Route[] {
  /** Make the two routes of a change: `GET` shows the plan, and `POST` makes the change. */
  const both = <const P extends Parameters>(
    { kind, summary, query, make, ...more }: ChangeRoute<P>,
  ): Route[] => {
    const description = `${more.description} Only administrators may do this.`;
    const idsIn = async (call: RouteCall<Parameters>) =>
      "node" in query ? await findIds(operators, call, kind) : null;
    return [
      route(`GET /v1/members/${kind}`, {
        operationId: camelCase(`plan-${kind}`),
        summary: `${summary}: show the plan, and change nothing`,
        description,
        query: query as Parameters,
        answers: describeAnswer("Plan"),
        async answer(call) {
          const { address } = call.query as { readonly address?: string };
          const asked = {
            kind,
            ids: await idsIn(call),
            member: null,
            known: address === undefined ? null : own,
          };
          return json(await operators.ask(call, "preview", asked, address));
        },
      }),
      route(`POST /v1/members/${kind}`, {
        operationId: camelCase(kind),
        summary,
        description,
        query: { ...query, ...COMMIT } as Parameters,
        answers: describeAnswer("Changed"),
        async answer(call) {
          const { epoch } = call.query as Planned;
          const planned = epoch === undefined ? {} : { epoch };
          return json(await make(call as RouteCall<P>, planned, (await idsIn(call))!));
        },
      }),
    ];
  };
  return [
    ...both({
      kind: "join",
      summary: "Add an empty node to the cluster",
      description: "The node receives its share of the partitions while all members keep serving requests.",
      query: { address: ADDRESS },
      make: (call, planned) => operators.ask(call, "join", { known: own, ...planned }, call.query.address),
    }),
    ...both({
      kind: "replace",
      summary: "Replace a lost member with an empty node",
      description: "The new node receives its data from the other members.",
      query: { node: required(MEMBER), address: ADDRESS },
      make: (call, planned, [old]) =>
        operators.ask(call, "replace", { known: own, old: old!, ...planned }, call.query.address),
    }),
    ...both({
      kind: "leave",
      summary: "Decommission members",
      description: "They keep serving requests until all of them have handed off their data, and then exit.",
      query: { ...MEMBERS, ...CONFIRMED },
      make: (call, planned, ids) =>
        operators.ask(call, "leave", { ids, confirmed: call.query.confirmed ?? false, ...planned }),
    }),
    ...both({
      kind: "force-remove",
      summary: "Remove permanently failed members",
      description:
        "The other members re-replicate their partitions. Data stored only on these members is lost.",
      query: {
        ...MEMBERS,
        alive: flag("Remove the members even if they seem to be alive. Default false."),
        ...CONFIRMED,
      },
      make(call, planned, ids) {
        const { alive = false, confirmed = false } = call.query;
        return operators.ask(call, "forceRemove", { ids, alive, confirmed, ...planned });
      },
    }),
    ...both({
      kind: "rebalance",
      summary: "Move data to staged members, and apply every member's configured zone and weight",
      description: "All members must respond. Partitions move while all members keep serving requests.",
      query: CONFIRMED,
      make: (call, planned) =>
        operators.ask(call, "rebalance", { confirmed: call.query.confirmed ?? false, ...planned }),
    }),
    route("POST /v1/members/cancel", {
      operationId: "cancelChange",
      summary: "Cancel the membership change in progress",
      description: "Partitions that have moved stay where they are. Only administrators may do this.",
      answers: describeAnswer("Changed"),
      answer: async (call) => json(await operators.ask(call, "cancel", {})),
    }),
    route("POST /v1/members/restore-votes", {
      operationId: "restoreVotes",
      summary: "Let members that were restored from a backup vote again",
      description: "All members must respond. Only administrators may do this.",
      answers: describeAnswer("Restored"),
      answer: async (call) => json(await operators.ask(call, "restoreVotes", {})),
    }),
  ];
}
