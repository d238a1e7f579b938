/**
 * The client's side of TLS in Deno.
 *
 * A client of a cluster must trust only the cluster's certificate authority (CA). But the option `caCerts` of
 * `Deno.startTls` adds to the authorities of the process: the public ones, those of `DENO_CERT`, and perhaps those of
 * the system.
 *
 * The documented way to replace them is the option `ca` of `node:tls`. But `node:tls` buffers a server's invalid input
 * without a limit (`deno_internals.ts`).
 *
 * So `Deno.startTls` checks that the server has the key, and this file then checks who has signed the certificate.
 */

import { X509Certificate } from "node:crypto";
import { peerCertificateOf } from "./deno_internals.ts";

/** The identity that a TLS client expects of the server. */
export interface TlsServer {
  /** The host name that the server's certificate must contain. */
  readonly hostname: string;
  /** The only CA certificate to trust, in PEM form. Default: every CA that the process trusts. */
  readonly authority?: string;
}

/** Completes a handshake. Closes the connection and rejects if the server is not trusted, or if the signal aborts. */
export async function startTls(
  socket: Deno.TcpConn,
  { hostname, authority }: TlsServer,
  signal: AbortSignal,
): Promise<Deno.TlsConn> {
  const secured = await Deno.startTls(socket, {
    hostname,
    caCerts: authority === undefined ? [] : [authority],
  });
  const close = () => secured.close();
  signal.addEventListener("abort", close);
  try {
    if (signal.aborted) close(); // the signal aborted before the listener was added
    await secured.handshake();
    if (authority === undefined || isSignedBy(authority, peerCertificateOf(secured))) return secured;
    throw new Error("its certificate was signed by a different CA");
  } catch (error) {
    if (!signal.aborted) close();
    throw error;
  } finally {
    signal.removeEventListener("abort", close);
  }
}

function isSignedBy(authority: string, certificate: Uint8Array): boolean {
  try {
    return new X509Certificate(certificate).verify(new X509Certificate(authority).publicKey);
  } catch {
    return false; // for example, the signature's algorithm does not match the CA's key
  }
}
