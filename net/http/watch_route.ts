/** The route that follows a key with server-sent events. `net/client/watch.ts` explains how a watch works. */

import { storedKeyOf } from "../../actors/dynamo/object/stored_key.ts";
import { checkAccess } from "../../actors/kv/call_checks.ts";
import type { Kv } from "../../actors/kv/kv.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { KeyWatch } from "../client/watch.ts";
import { WatchGroups } from "../client/watch_groups.ts";
import { event, eventStream, STREAM } from "./event_routes.ts";
import { failed, HttpError, type SendText, shownFailure } from "./http_message.ts";
import { parseKey, valuesJson } from "./key_routes.ts";
import { type Route, route } from "./route.ts";
import { sizeOfOutcome } from "../../actors/kv/kv_request.ts";
import { type ConvertingCall, formatWithinBudget } from "./conversion.ts";

/** The stream is closed after this many consecutive failed reads, so that the client can switch to another node. */
const MAX_FAILURES = 3;
/** An empty server-sent-events comment, which clients ignore. It keeps the connection from timing out as idle. */
const UNCHANGED = ":\n\n";
/** This many watches read their keys at the same time. Each also writes to its socket, so the groups are small. */
const GROUP_SIZE = 32;
const TOO_MANY = definiteFailure(
  "overloaded",
  `this node has ${LIMITS.httpWatches} watches over HTTP, which is the limit; try another node`,
);

export function watchRoute(
  kv: Pick<Kv, "ask">,
  { environment, crash }: Pick<NodeContext, "environment" | "crash">,
): Route {
  let open = 0;
  const groups = new WatchGroups<KeyWatch>(environment, GROUP_SIZE, (group) => {
    for (const watch of group) watch.onNotice();
  });
  return route("GET /v1/watch/{key}", {
    operationId: "watchKey",
    summary: "Follow a key",
    description:
      "Sends the event `state` immediately and after each change of the key. Its data is the envelope " +
      "of a read, with the schema `Values`; `values` is empty for a missing key. States may be skipped, " +
      "but never go back in time. If the node cannot read from a majority of the key's replicas, it sends " +
      "the event `failure` and closes the stream.",
    item: "The bytes of the key, percent-encoded: `/` is `%2F`.",
    answers: STREAM,
    answer({ request, scheduler, user, item }) {
      const key = storedKeyOf(parseKey(item));
      const refusal = checkAccess(user, "read", key) ?? (open < LIMITS.httpWatches ? null : TOO_MANY);
      if (refusal !== null) return failed(refusal);
      return eventStream((send, end) => {
        const watch: KeyWatch = new KeyWatch(
          key,
          () => kv.ask(user, { kind: "watch", key, watcher: watch }, request.hold, request),
          environment,
        );
        open++;
        groups.add(watch);
        follow({ request, scheduler }, watch, send).then(end, crash);
        return () => {
          open--;
          groups.delete(watch);
          watch.stop();
        };
      });
    },
  });
}

/**
 * Streams the states of a key. The next read waits until the socket has accepted the last event, so a slow client skips
 * states.
 */
async function follow(call: ConvertingCall, watch: KeyWatch, send: SendText): Promise<void> {
  try {
    while (!watch.isStopped) await nextEvent(call, watch).then(send);
  } catch (error) {
    if (!(error instanceof HttpError)) throw error;
    await send(event("failure", shownFailure(error.failure)));
  }
}

/**
 * Waits for the watch's next read, and formats it as an event. This is a separate function so that the values can be
 * freed when it returns: the memory budget no longer covers them once the event is sent.
 *
 * @throws {HttpError} to end the stream
 */
async function nextEvent(call: ConvertingCall, watch: KeyWatch): Promise<string | Uint8Array> {
  const outcome = await watch.poll();
  if (outcome?.ok) {
    return await formatWithinBudget(
      call,
      sizeOfOutcome(outcome),
      () => valuesJson(outcome, "event: state\ndata: ", "\n\n"),
    );
  }
  if (outcome === null || watch.failures < MAX_FAILURES) return UNCHANGED;
  throw new HttpError(outcome);
}
