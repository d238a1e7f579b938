/** TLS at the Redis port (`rediss://`). */

import { createSecureContext, type SecureContext } from "node:tls";
import type { NodeOptions, RespOptions } from "../../../actors/node/options.ts";
import { SETTINGS } from "../../../actors/node/settings_table.ts";
import type { CertificateStatus } from "../../../actors/messages/operator_protocol.ts";
import { isLoopback } from "../../../storage/env/address.ts";
import type { Connection } from "../../../storage/env/environment.ts";
import { OptionalTls } from "../../sockets/optional_tls.ts";
import { listCertificates, secureOptions, validateCertificate } from "../../sockets/certificates.ts";

const NEEDS_TLS = "-DENIED other machines must use TLS at this port (rediss://, or redis-cli --tls), " +
  "unless the node has the setting resp.plaintext\r\n";

type Certified = Pick<RespOptions, "certificate" | "key">;

/** The certificate of the Redis port. It outlives the port's actor, so a restart keeps a renewed certificate. */
export class RedisTls {
  /** The certificates that the port uses now. */
  certificates: readonly CertificateStatus[] = [];
  #context!: SecureContext;

  private constructor(files: Certified, readonly allowsPlaintext: boolean) {
    this.#use(files);
  }

  /** Returns null if the node has no Redis port, or no certificate. Throws a `RangeError` if a file is invalid. */
  static of(options: Pick<NodeOptions, "resp" | "http">): RedisTls | null {
    const files = filesOf(options);
    return options.resp && files
      ? new RedisTls(files, options.resp.plaintext ?? SETTINGS["resp.plaintext"].byDefault)
      : null;
  }

  /** Use another certificate for new connections. Does nothing if `options` has none. */
  renew(options: Pick<NodeOptions, "resp" | "http">): void {
    const files = filesOf(options);
    if (files !== undefined) this.#use(files);
  }

  /** Offer TLS to a new client. A client on another machine must use it, unless plain text is allowed. */
  secure(connection: Connection): Connection {
    const mayBePlain = this.allowsPlaintext || isLoopback(connection.remote.host.replace(/^::ffff:/, ""));
    return new OptionalTls(connection, this.#context, mayBePlain ? null : NEEDS_TLS);
  }

  #use(files: Certified): void {
    this.certificates = listCertificates(files);
    this.#context = createSecureContext(secureOptions(files));
  }
}

/** Returns the certificate and key that the port uses. Throws a `RangeError` if they are invalid. */
function filesOf({ resp, http }: Pick<NodeOptions, "resp" | "http">): Certified | undefined {
  const files = [resp, http].find((port) => (port?.certificate ?? port?.key) !== undefined);
  if (files === undefined) return undefined;
  // The command line may have copied these files from the HTTP port's settings. If so, name those in any error.
  const isShared = files.certificate === http?.certificate && files.key === http?.key;
  validateCertificate(files, isShared ? "http" : "resp");
  return files;
}
