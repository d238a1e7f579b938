import { createPrivateKey, X509Certificate } from "node:crypto";
import { formatAddress, isLoopback, parseAddress } from "../../actors/runtime/address.ts";
import type { CertificateStatus } from "../../actors/operator/operator_protocol.ts";
import type { HttpOptions } from "../../actors/node/options.ts";
import { readPublicUrl } from "./proxy.ts";

/** Returns the address of the HTTP port if other machines can use it without encryption; otherwise null. */
export function openHttpOf(http: HttpOptions | undefined): string | null {
  if (http === undefined || http.certificate !== undefined || isLoopback(http.host ?? "127.0.0.1")) {
    return null;
  }
  return formatAddress({ host: http.host!, port: http.port });
}

/** Returns the address of the dashboard. `own` is the address at which others reach this node. */
export function dashboardOf(
  { host = "127.0.0.1", port, certificate, url }: HttpOptions,
  own: string,
): string {
  if (url !== undefined) return readPublicUrl(url).href;
  const isEverywhere = host === "0.0.0.0" || host === "::";
  const name = isEverywhere ? parseAddress(own)?.host ?? host : host;
  return `${certificate === undefined ? "http" : "https"}://${formatAddress({ host: name, port })}/`;
}

/** Throws if a TLS certificate or key is invalid. Without this check, the server would start but refuse all clients. */
export function validate({ certificate, key, authority }: Omit<HttpOptions, "port">): void {
  if ((certificate === undefined) !== (key === undefined)) {
    throw new RangeError("http.certificate and http.key need each other: set both, or neither");
  }
  if (certificate === undefined || key === undefined) {
    if (authority === undefined) return;
    throw new RangeError("http.authority also needs http.certificate and http.key");
  }
  const parsed = <T>(what: string, parse: () => T): T => {
    try {
      return parse();
    } catch {
      throw new RangeError(`http.${what} is not a valid ${what} in PEM format`);
    }
  };
  const shown = parsed("certificate", () => new X509Certificate(certificate));
  const own = parsed("key", () => createPrivateKey(key));
  if (authority !== undefined) parsed("authority", () => new X509Certificate(authority));
  if (!shown.checkPrivateKey(own)) throw new RangeError("http.key does not belong to http.certificate");
}

/** Lists every certificate of a chain and of a bundle of authorities. Throws a `RangeError` if one is invalid. */
export function certificatesOf(options: Pick<HttpOptions, "certificate" | "authority">): CertificateStatus[] {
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

export function secureOptions({ certificate: cert = "", key = "", authority: ca }: HttpOptions) {
  return { cert, key, ...(ca !== undefined && { ca, requestCert: true, rejectUnauthorized: false }) };
}
