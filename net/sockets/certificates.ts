/** Checks the TLS certificates of the HTTP port and the Redis port. */

import { createPrivateKey, X509Certificate } from "node:crypto";
import type { CertificateStatus } from "../../actors/messages/operator_protocol.ts";
import type { HttpOptions } from "../../actors/node/options.ts";

/** Throws if a TLS certificate or key is invalid. Without this check, the server would start but refuse all clients. */
export function validateCertificate(
  { certificate, key, authority }: Omit<HttpOptions, "port">,
  group: "http" | "resp" = "http",
): void {
  const hint = group === "resp" ? " (the command line sets them with --http-certificate and --http-key)" : "";
  if ((certificate === undefined) !== (key === undefined)) {
    throw new RangeError(
      `${group}.certificate and ${group}.key need each other: set both, or neither${hint}`,
    );
  }
  if (certificate === undefined || key === undefined) {
    if (authority === undefined) return;
    throw new RangeError("http.authority also needs http.certificate and http.key");
  }
  const parsed = <T>(what: string, parse: () => T): T => {
    try {
      return parse();
    } catch {
      throw new RangeError(`${group}.${what} is not a valid ${what} in PEM format${hint}`);
    }
  };
  const shown = parsed("certificate", () => new X509Certificate(certificate));
  const own = parsed("key", () => createPrivateKey(key));
  if (authority !== undefined) parsed("authority", () => new X509Certificate(authority));
  if (!shown.checkPrivateKey(own)) {
    throw new RangeError(`${group}.key does not belong to ${group}.certificate${hint}`);
  }
}

/** Lists every certificate of a chain and of a bundle of authorities. Throws a `RangeError` if one is invalid. */
export function listCertificates(
  options: Pick<HttpOptions, "certificate" | "authority">,
): CertificateStatus[] {
  return (["certificate", "authority"] as const).flatMap((name) =>
    (options[name]?.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []).map((pem) => {
      const setting = `http.${name}`;
      try {
        const { subject = "", validTo } = new X509Certificate(pem);
        return { setting, subject: subject.replaceAll("\n", ", "), expiresMs: Date.parse(validTo) };
      } catch {
        throw new RangeError(`${setting} contains an invalid certificate`);
      }
    })
  );
}
