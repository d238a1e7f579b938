/** Opens an HTTP port that requires TLS and authentication, as in a secured cluster, but has no node behind it. */

import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { type Answerer, HttpPort, type HttpPortServices } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { freePorts } from "./harness.ts";

const authority = await newAuthority();
const certified = await signedBy(authority, ["127.0.0.1"], 1);
const caCerts = [authority.certificate];

/** Open a port. Each request that reaches the function of `answerWith` counts as that of a user. */
export async function openSecuredPort(
  limits?: Parameters<typeof HttpPort.open>[2],
  node: Partial<HttpPortServices> = {},
) {
  const [port] = freePorts(1) as [number];
  const http = await HttpPort.open({ port, ...certified }, idleNode({ hasUsers: true, ...node }), limits);
  const client = Deno.createHttpClient({ caCerts });
  return {
    http,
    port,
    answerWith(answer: Answerer): void {
      http.attach((request) => {
        request.onLogin!(() => false);
        return answer(request);
      });
    },
    fetch: (path: string, init?: RequestInit) =>
      fetch(`https://127.0.0.1:${port}${path}`, { ...init, client }),
    [Symbol.dispose](): void {
      client.close();
      http.close();
    },
  };
}

/** Connect to a port of {@link openSecuredPort}. Resolves after the handshake. */
export async function connectWithTls(port: number): Promise<Deno.TlsConn> {
  const socket = await Deno.connect({ hostname: "127.0.0.1", port });
  socket.setNoDelay(true);
  const connection = await Deno.startTls(socket, { caCerts });
  await connection.handshake();
  return connection;
}
