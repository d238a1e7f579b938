/** Makes one kind of call at one kind of port, and tells how each call has ended. */

import type { Client } from "../../../net/client/client.ts";
import type { DenamoError } from "../../../net/client/errors.ts";
import { type Answer, encodeCommand, type RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import type { Security } from "../../real_processes/helpers/security.ts";
import type { CallEnding } from "./peak.ts";

export type OverloadCall = "set" | "get" | "increment";

/** Makes the call for a key. Successive numbers choose the clients in turn. It never rejects. */
export type PortCaller = (number: number, key: string) => Promise<CallEnding>;

export const VALUE = "v".repeat(100);
/** The connections to one HTTP port. */
const MAX_HTTP_CONNECTIONS = 1_000;
const HOST = "127.0.0.1";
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

/**
 * A request opens a connection if none is idle. It is never sent again. With `node:https`, the generator would need as
 * much CPU time as the nodes.
 */
export function httpCaller(
  stack: AsyncDisposableStack,
  { ca, authorization }: Security,
  ports: readonly number[],
  call: OverloadCall,
): PortCaller {
  const pools = ports.map((port) => ({ port, busy: 0, idle: [] as Deno.Conn[] }));
  stack.defer(() => pools.flatMap(({ idle }) => idle).forEach((connection) => connection.close()));
  const [method, body] = call === "get" ? ["GET", ""] : ["PUT", VALUE];
  const headers = `Host: ${HOST}\r\nAuthorization: ${authorization}\r\nContent-Length: ${body.length}\r\n`;
  return async (number, key) => {
    const pool = pools[number % pools.length]!;
    if (pool.busy === MAX_HTTP_CONNECTIONS) return { outcome: "unsent" };
    pool.busy++;
    // The connections take turns, so that the node closes none as idle.
    let [connection, isSent] = [pool.idle.shift(), false];
    try {
      if (connection === undefined) {
        const tcp = await Deno.connect({ hostname: HOST, port: pool.port });
        tcp.setNoDelay();
        const secure = connection = await Deno.startTls(tcp, { hostname: HOST, caCerts: [ca] });
        await inTime(secure.handshake());
      }
      isSent = true;
      const request = `${method} /v1/keys/${key} HTTP/1.1\r\n${headers}\r\n${body}`;
      const answer = await inTime(exchange(connection, encodeUtf8(request)));
      if (/^connection: close/im.test(answer)) connection.close();
      else pool.idle.push(connection);
      const status = answer.split(" ", 2)[1]!;
      return Number(status) < 300 ? SUCCESS : failure(!/"definite": ?false/.test(answer), status);
    } catch (error) {
      connection?.close();
      if (!isSent) return { outcome: "unsent", code: "no handshake" };
      return failure(call === "get", error instanceof Error ? "connection lost" : `${error}`);
    } finally {
      pool.busy--;
    }
  };
}

/** Rejects after the timeout that the manual advises. The handshake and the request each get this time. */
function inTime<T>(step: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(reject, 2 * LIMITS.defaultDeadlineMs, "no answer");
    step.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

/** Sends an HTTP request, and returns the whole answer, which must be ASCII text. */
async function exchange(connection: Deno.Conn, request: Uint8Array): Promise<string> {
  for (let at = 0; at < request.length;) at += await connection.write(request.subarray(at));
  const buffer = new Uint8Array(1_024);
  for (let answer = "", count; (count = await connection.read(buffer)) !== null;) {
    answer += decodeUtf8(buffer.subarray(0, count));
    const [head, body] = answer.split("\r\n\r\n");
    if (body?.length === Number(/^content-length: (\d+)/im.exec(head!)?.[1] ?? 0)) return answer;
  }
  throw new Error("the node has closed the connection");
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
