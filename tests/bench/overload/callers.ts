/** Makes one kind of call at one kind of port, and tells how each call has ended. */

import { Agent, request } from "node:https";
import { createSecureContext, type TLSSocket } from "node:tls";
import type { Client } from "../../../net/client/client.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { type Answer, encodeCommand, type RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { Security } from "../../outside/security.ts";
import type { CallEnding } from "./peak.ts";

export type OverloadCall = "set" | "get" | "increment";

/** Makes the call for a key. Successive numbers choose the clients in turn. It never rejects. */
export type PortCaller = (number: number, key: string) => Promise<CallEnding>;

export const VALUE = "v".repeat(100);
/** The connections to one HTTP port. */
const MAX_HTTP_CONNECTIONS = 1_000;
const SUCCESS: CallEnding = { outcome: "good" };

function failure(isDefinite: boolean, code: string): CallEnding {
  return { outcome: isDefinite ? "refused" : "in doubt", code };
}

export function nativeCaller(clients: readonly Client[], call: OverloadCall): PortCaller {
  return (number, key) => {
    const client = clients[number % clients.length]!;
    const result: Promise<unknown> = call === "set" ? client.set(key, VALUE) : client[call](key);
    return result.then(() => SUCCESS, ({ definite, code }: DenamoError) => failure(definite, code));
  };
}

/** A request opens a connection if none is idle. It is never sent again. */
export function httpCaller(
  stack: AsyncDisposableStack,
  { ca, authorization }: Security,
  ports: readonly number[],
  call: OverloadCall,
): PortCaller {
  const agent = new Agent({
    secureContext: createSecureContext({ ca }),
    keepAlive: true,
    maxFreeSockets: MAX_HTTP_CONNECTIONS,
  });
  stack.defer(() => agent.destroy());
  const pools = ports.map((port) => ({ port, busy: 0 }));
  const isRead = call === "get";
  const options = { agent, headers: { authorization }, host: "127.0.0.1", method: isRead ? "GET" : "PUT" };
  return async (number, key) => {
    const pool = pools[number % pools.length]!;
    if (pool.busy === MAX_HTTP_CONNECTIONS) return { outcome: "unsent" };
    pool.busy++;
    const { promise, resolve } = Promise.withResolvers<CallEnding>();
    // No byte of a request leaves before the handshake has ended.
    const isSent = () => (sent.socket as TLSSocket | null)?.authorized === true;
    const onError = ({ message }: Error): void =>
      resolve(isSent() ? failure(isRead, message) : { outcome: "unsent", code: "no handshake" });
    const sent = request({ ...options, port: pool.port, path: `/v1/keys/${key}` }, (response) => {
      const status = response.statusCode!;
      let body = "";
      response.on("error", onError).on("data", (chunk) => body += chunk).on("end", () => {
        resolve(status < 300 ? SUCCESS : failure(!/"definite": ?false/.test(body), `${status}`));
      });
    });
    sent.on("error", onError).end(isRead ? undefined : VALUE);
    const timer = setTimeout(() => sent.destroy(new Error("no answer")), 2 * LIMITS.defaultDeadlineMs);
    const ending = await promise;
    clearTimeout(timer);
    pool.busy--;
    return ending;
  };
}

/** Each connection is a pipeline without a limit. A lost connection is replaced, but its commands are not repeated. */
export function redisCaller(
  connect: (number: number) => Promise<RedisClient>,
  connections: number,
  call: OverloadCall,
): PortCaller {
  const pipelines = new Map<number, { written: Promise<RedisClient>; read?: Promise<Answer> }>();
  return async (number, key) => {
    const at = number % connections;
    const pipeline = pipelines.get(at) ?? { written: connect(at) };
    pipelines.set(at, pipeline);
    const words = call === "set" ? ["SET", key, VALUE] : [call === "get" ? "GET" : "INCR", key];
    let isSent = false;
    pipeline.written = pipeline.written.then(async (redis) => {
      isSent = true;
      await redis.write(encodeCommand(words));
      return redis;
    });
    pipeline.read = Promise.all([pipeline.written, pipeline.read]).then(([redis]) => redis.read());
    try {
      const code = /^-(\w+)/.exec(`${await pipeline.read}`)?.[1];
      return code === undefined ? SUCCESS : failure(code !== "TIMEOUT", code);
    } catch {
      if (pipelines.get(at) === pipeline) pipelines.delete(at);
      return isSent ? failure(call === "get", "connection lost") : { outcome: "unsent" };
    }
  };
}
