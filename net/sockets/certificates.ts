/** Checks the TLS certificates of the HTTP port and the Redis port. */

import { createPrivateKey, X509Certificate } from "node:crypto";
import type { CertificateStatus } from "../../actors/messages/operator_protocol.ts";
import type { HttpOptions } from "../../actors/node/options.ts";

// A PEM file may hold both the key and the certificates, but Deno parses only its first block.
const CERTIFICATES = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;
const PRIVATE_KEY = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^-]*-----END \1-----/;

/** Throws if a TLS certificate or key is invalid. Without this check, the server would start but refuse all clients. */
export function validateCertificate(
  { certificate, key }: Omit<HttpOptions, "port">,
  group: "http" | "resp" = "http",
): void {
  const hint = group === "resp" ? " (the command line sets them with --http-certificate and --http-key)" : "";
  if ((certificate === undefined) !== (key === undefined)) {
    throw new RangeError(
      `${group}.certificate and ${group}.key must be used together: set both, or neither${hint}`,
    );
  }
  if (certificate === undefined || key === undefined) return;
  const parsed = <T>(what: string, parse: () => T): T => {
    try {
      return parse();
    } catch {
      throw new RangeError(`${group}.${what} is not a valid ${what} in PEM format${hint}`);
    }
  };
  const shown = parsed("certificate", () => new X509Certificate(certificate.match(CERTIFICATES)?.[0] ?? ""));
  const own = parsed("key", () => createPrivateKey(key.match(PRIVATE_KEY)?.[0] ?? ""));
  if (!shown.checkPrivateKey(own)) {
    throw new RangeError(`${group}.key does not belong to ${group}.certificate${hint}`);
  }
}

/** Lists every certificate of a chain. Throws a `RangeError` if one is invalid. */
export function listCertificates({ certificate }: Pick<HttpOptions, "certificate">): CertificateStatus[] {
  const setting = "http.certificate";
  return (certificate?.match(CERTIFICATES) ?? []).map(
    (pem) => {
      try {
        const { subject = "", validTo } = new X509Certificate(pem);
        return { setting, subject: subject.replaceAll("\n", ", "), expiresMs: Date.parse(validTo) };
      } catch {
        throw new RangeError(`${setting} contains an invalid certificate`);
      }
    },
  );
}
