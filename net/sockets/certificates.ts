/**
 * Reads the TLS certificates of the HTTP port and the Redis port. The ports serve only the blocks that were checked
 * here, and never the original text: the TLS library silently skips a block that `cat` has joined to the previous one.
 */

import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import type { CertificateStatus } from "../../actors/messages/operator_protocol.ts";
import type { HttpOptions } from "../../actors/node/options.ts";

type PemFiles = Pick<HttpOptions, "certificate" | "key">;

// A PEM file may hold both the key and the certificates, but Deno parses only its first block. A certificate without
// its end matches too, so that a truncated chain is rejected.
const CERTIFICATES = /-----BEGIN CERTIFICATE[^-]*(-----[^-]*(-----END CERTIFICATE-----)?)?/g;
const PRIVATE_KEY = /-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^-]*-----END \1-----/;
const ENCRYPTED_KEY = /-----BEGIN ENCRYPTED PRIVATE KEY-----|Proc-Type: 4,ENCRYPTED/;

/** The kinds of keys with which Deno's TLS library can sign a handshake. It loads other keys, and then fails. */
const CURVES: readonly string[] = ["prime256v1", "secp384r1", "secp521r1"];
const RSA_BITS = { min: 2048, max: 8192 } as const;
const USABLE_KEYS =
  `RSA with ${RSA_BITS.min} to ${RSA_BITS.max} bits, ECDSA with P-256, P-384 or P-521, or Ed25519`;

/** Throws if a TLS certificate or key is invalid. Without this check, the server would start but refuse all clients. */
export function validateCertificate({ certificate, key }: PemFiles, group: "http" | "resp" = "http"): void {
  const hint = group === "resp" ? " (the command line sets them with --http-certificate and --http-key)" : "";
  const refuse = (problem: string): RangeError => new RangeError(problem + hint);
  if ((certificate === undefined) !== (key === undefined)) {
    throw refuse(`${group}.certificate and ${group}.key must be used together: set both, or neither`);
  }
  if (certificate === undefined || key === undefined) return;
  const chain = certificateBlocks(certificate).map(parseCertificate);
  if (chain.length === 0 && certificate.includes("PRIVATE KEY-----")) {
    throw refuse(
      `${group}.certificate holds a private key, but no certificate; is it swapped with ${group}.key?`,
    );
  }
  if (!chain[0]) throw refuse(`${group}.certificate is not a valid certificate in PEM format`);
  if (chain.includes(null)) {
    throw refuse(`${group}.certificate contains an invalid certificate, or is cut off`);
  }
  const own = parsePrivateKey(key);
  if (typeof own === "string") throw refuse(`${group}.key ${own}`);
  if (!canSignHandshakes(own)) {
    const advice = `get a certificate whose key is ${USABLE_KEYS}`;
    throw refuse(`${group}.key (${describeKey(own)}) cannot be used for TLS; ${advice}`);
  }
  if (chain[0].checkPrivateKey(own)) return;
  if (chain.some((link) => link!.checkPrivateKey(own))) {
    throw refuse(
      `${group}.certificate has its chain in the wrong order: put the certificate of ${group}.key first, ` +
        "and then those of its issuers",
    );
  }
  throw refuse(`${group}.key does not belong to ${group}.certificate`);
}

/** Returns the options for a TLS server. The files must have passed {@link validateCertificate}. */
export function secureOptions({ certificate = "", key = "" }: PemFiles): { cert: string; key: string } {
  return { cert: certificateBlocks(certificate).join(""), key: keyBlock(key) };
}

/** Lists every certificate of a chain that has passed {@link validateCertificate}. */
export function listCertificates({ certificate = "" }: PemFiles): CertificateStatus[] {
  return certificateBlocks(certificate).map((block) => {
    const { subject = "", validTo } = new X509Certificate(block);
    return {
      setting: "http.certificate",
      subject: subject.replaceAll("\n", ", "),
      expiresMs: Date.parse(validTo),
    };
  });
}

/** Returns the private key of a PEM file, or the end of a sentence that says why it cannot be used. */
export function parsePrivateKey(pem: string): KeyObject | string {
  try {
    return createPrivateKey(keyBlock(pem));
  } catch {
    if (!ENCRYPTED_KEY.test(pem)) return "is not a valid key in PEM format";
    return 'is encrypted with a passphrase; decrypt it with "openssl pkey -in FILE -out NEW_FILE"';
  }
}

function canSignHandshakes({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): boolean {
  const { namedCurve = "", modulusLength = 0 } = asymmetricKeyDetails ?? {};
  if (asymmetricKeyType === "rsa") return modulusLength >= RSA_BITS.min && modulusLength <= RSA_BITS.max;
  return asymmetricKeyType === "ed25519" || CURVES.includes(namedCurve);
}

function describeKey({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): string {
  const { namedCurve, modulusLength } = asymmetricKeyDetails ?? {};
  if (modulusLength !== undefined) return `${asymmetricKeyType} with ${modulusLength} bits`;
  return namedCurve ?? `${asymmetricKeyType}`;
}

function parseCertificate(block: string): X509Certificate | null {
  try {
    return block.endsWith("-----END CERTIFICATE-----\n") ? new X509Certificate(block) : null;
  } catch {
    return null;
  }
}

function certificateBlocks(pem: string): string[] {
  return (pem.match(CERTIFICATES) ?? []).map(tidyBlock);
}

function keyBlock(pem: string): string {
  return tidyBlock(PRIVATE_KEY.exec(pem)?.[0] ?? "");
}

/** Removes indentation, empty lines and carriage returns, on which the parsers of PEM disagree. */
function tidyBlock(block: string): string {
  return `${block.split(/\s*[\r\n]\s*/).join("\n")}\n`;
}
