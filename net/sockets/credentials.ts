/**
 * Credentials that are derived from a cluster's secret.
 *
 * Nodes and operators must recognise each other, and the secret is all that they share. If processes sent the secret to
 * each other, any attacker could ask for it and get it. Here the private key of a certificate authority is derived from
 * the secret. Every process that knows the secret signs a certificate for itself when it starts, and trusts the
 * certificates that this authority has signed. The secret itself is never sent.
 *
 * But every unauthenticated client gets a node's certificate, and can test guesses of the secret against it without
 * asking the node. So a secret that a person may have chosen goes through scrypt (RFC 7914) first, which makes each
 * guess expensive.
 */

import { Buffer } from "node:buffer";
import { createECDH, hkdfSync, scrypt } from "node:crypto";
import * as x509 from "@peculiar/x509";
import { concatBytes, encodeUtf8, fromHex, toHex } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** The secrets that a process needs to connect to a cluster on several machines. */
export interface Secrets {
  /**
   * The cluster's secret. While the secret is being changed, the list has the new secret and the old one. This
   * process connects with a secret that the other side knows, and accepts connections with any secret in the list.
   */
  readonly secrets: readonly string[];
  /** The user to log in as. Absent if this process connects with the cluster's secret. */
  readonly user?: Login | undefined;
}

export interface Login {
  readonly name: string;
  readonly password: string;
}

/** A certificate and its private key, both in PEM form. */
export interface Certificate {
  /** The server name with which a TLS client asks for this certificate. */
  readonly name: string;
  readonly certificate: string;
  readonly key: string;
}

/** What a process needs to prove who it is, and to check who the other side is. */
export interface Credentials {
  /** The certificates of the trusted authorities, in PEM form. */
  readonly authorities: readonly string[];
  /** The name that the certificate of the other side must have. */
  readonly name: string;
  /** One TLS certificate for each shared secret of the cluster. There are several while the secret is being changed. */
  readonly certificates: readonly Certificate[];
  /** Keys that sign the causal contexts given to clients, so that a client cannot forge one. One key per secret. */
  readonly sealKeys: readonly Uint8Array[];
  /** Tokens that prove knowledge of a cluster secret, one per secret. A process accepts any of them. */
  readonly tokens: readonly Uint8Array[];
}

/** The host name in the TLS certificate of every node. A certificate thus stays valid if the node's address changes. */
const EVERY_NODE = "denamo";

export const PASS_BYTES = 32;
/**
 * An all-zero token that means "user login follows". A client sends it instead of the token derived from the cluster's
 * secret. The user's name and password come next, each preceded by its length in two bytes.
 */
export const NO_PASS: Uint8Array = new Uint8Array(PASS_BYTES);

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
/** The order of the curve P-256 (NIST FIPS 186-5). A private key is a number from 1 to the order minus 1. */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
/** Seed length for a 32-byte private key. The 8 extra bytes make the modulo bias negligible (FIPS 186-5, A.2.1). */
const SEED_BYTES = 40;
const NAME_BYTES = 8;
/** The form of a secret from `denamo secret new`: 256 random bits, which nobody can guess even with a fast hash. */
const GENERATED = /^[\w-]{43}=$/;
/** The cost of scrypt: 32 MiB of memory, and about a tenth of a second. */
const SCRYPT = { N: 2 ** 15, r: 8, p: 1, maxmem: 64 * 1024 * 1024 };
/** The validity period of certificates. It is very long, so that a wrong clock cannot make them invalid. */
const VALID = { notBefore: new Date("1970-01-01"), notAfter: new Date("2200-01-01") };

/**
 * Create the TLS credentials of this process. The process trusts every peer that knows any of the secrets, so a cluster
 * can rotate its secret one node at a time. Throws a `RangeError` if a secret is missing or too short.
 */
export async function createCredentials({ secrets }: Secrets): Promise<Credentials> {
  if (secrets.length === 0) throw new RangeError("the list of the cluster's secrets is empty");
  if (secrets.some((secret) => secret.length < LIMITS.secretChars)) {
    throw new RangeError(`a cluster's secret needs at least ${LIMITS.secretChars} characters`);
  }
  const roots = await Promise.all(secrets.map(stretch));
  const authorities = await Promise.all(roots.map(createAuthority));
  return {
    authorities: authorities.map(({ certificate }) => certificate.toString("pem")),
    name: EVERY_NODE,
    certificates: await Promise.all(authorities.map(certificateBy)),
    sealKeys: roots.map((root) => derive(root, "seal", PASS_BYTES)),
    tokens: roots.map((root) => derive(root, "pass", PASS_BYTES)),
  };
}

/**
 * Create the credentials of a client that logs in as a user. The client trusts only `authority`, the certificate
 * authority (in PEM form) that is derived from the cluster's secret. While the secret is being changed, a node has a
 * certificate for the old secret and one for the new secret. The client asks for the certificate that `authority` has
 * signed.
 */
export function credentialsOfUser(authority: string, { name, password }: Login): Credentials {
  return {
    authorities: [authority],
    name: new x509.X509Certificate(authority).subject.replace("CN=", ""),
    certificates: [],
    sealKeys: [],
    tokens: [concatBytes(NO_PASS, withLength(name), withLength(password))],
  };
}

function withLength(text: string): Uint8Array {
  const bytes = encodeUtf8(text);
  if (bytes.length > LIMITS.nameBytes) {
    throw new RangeError(`the name or the password of the user is longer than ${LIMITS.nameBytes} bytes`);
  }
  return concatBytes(Uint8Array.of(bytes.length >> 8, bytes.length), bytes);
}

/** Returns the public name of a secret. It does not reveal the secret: every node's certificate shows it. */
export async function nameOfSecret(secret: string): Promise<string> {
  return nameOfRoot(await stretch(secret));
}

function nameOfRoot(root: Uint8Array): string {
  return toHex(derive(root, "name", NAME_BYTES));
}

type Authority = Awaited<ReturnType<typeof createAuthority>>;

/** Create the certificate authority of a secret. All processes that know the secret get the same keys and name. */
async function createAuthority(secret: Uint8Array) {
  const keys = await deriveKeyPair(secret);
  const name = `${nameOfRoot(secret)}.${EVERY_NODE}`;
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    ...VALID,
    name: `CN=${name}`,
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign, true),
    ],
  });
  return { name, keys, certificate };
}

async function certificateBy({ name, keys: { privateKey: signingKey } }: Authority): Promise<Certificate> {
  const keys = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const certificate = await x509.X509CertificateGenerator.create({
    ...VALID,
    subject: `CN=${EVERY_NODE}`,
    issuer: `CN=${name}`,
    signingAlgorithm: ALGORITHM,
    publicKey: keys.publicKey,
    signingKey,
    extensions: [
      new x509.SubjectAlternativeNameExtension(
        [name, EVERY_NODE].map((value) => ({ type: "dns" as const, value })),
      ),
    ],
  });
  const key = x509.PemConverter.encode(
    await crypto.subtle.exportKey("pkcs8", keys.privateKey),
    "PRIVATE KEY",
  );
  return { name, certificate: certificate.toString("pem"), key };
}

async function deriveKeyPair(secret: Uint8Array): Promise<CryptoKeyPair> {
  const seed = derive(secret, "certificate authority", SEED_BYTES);
  const number = BigInt(`0x${toHex(seed)}`) % (ORDER - 1n) + 1n;
  const scalar = fromHex(number.toString(16).padStart(64, "0"))!;
  const curve = createECDH("prime256v1");
  curve.setPrivateKey(scalar);
  const point = new Uint8Array(curve.getPublicKey()); // one byte for the format, then x and y
  const open = { kty: "EC", crv: "P-256", x: base64(point.subarray(1, 33)), y: base64(point.subarray(33)) };
  const [privateKey, publicKey] = await Promise.all([
    crypto.subtle.importKey("jwk", { ...open, d: base64(scalar) }, ALGORITHM, true, ["sign"]),
    crypto.subtle.importKey("jwk", open, ALGORITHM, true, ["verify"]),
  ]);
  return { privateKey, publicKey };
}

/** Returns the bytes from which all keys of a secret are derived. */
function stretch(secret: string): Promise<Uint8Array> {
  if (GENERATED.test(secret)) return Promise.resolve(encodeUtf8(secret));
  return new Promise((resolve, reject) =>
    scrypt(secret, "denamo secret", PASS_BYTES, SCRYPT, (error, key) => error ? reject(error) : resolve(key))
  );
}

/** Derive a key for one `purpose` from the secret (HKDF, RFC 5869). A leaked key does not reveal the secret. */
function derive(secret: Uint8Array, purpose: string, sizeBytes: number): Uint8Array {
  return new Uint8Array(hkdfSync("sha256", secret, "", `denamo ${purpose}`, sizeBytes));
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64url");
}
