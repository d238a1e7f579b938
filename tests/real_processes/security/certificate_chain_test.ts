/** Tests chains of certificates as operators assemble them, with a real TLS client that trusts only the root. */

import { createPrivateKey, generateKeyPairSync, type KeyPairKeyObjectResult } from "node:crypto";
import * as x509 from "../../../net/sockets/x509.ts";
import { type Signed, signedBy } from "../../../cli/common/certificates.ts";
import { Node } from "../../../net/server/node.ts";
import { assertRejects } from "../../../storage/util/testing/assert.ts";
import { freePorts, Scratch } from "../helpers/harness.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;

type Issuer = Signed & { readonly name: string; readonly privateKey: CryptoKey };

async function newIssuer(name: string, parent?: Issuer): Promise<Issuer> {
  const { publicKey, privateKey } = await crypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const certificate = await x509.X509CertificateGenerator.create({
    subject: name,
    issuer: parent?.name ?? name,
    notBefore: new Date(Date.now() - 3_600_000),
    signingAlgorithm: ALGORITHM,
    publicKey,
    signingKey: parent?.privateKey ?? privateKey,
    extensions: [new x509.BasicConstraintsExtension(true, undefined, true)],
  });
  const key = x509.PemConverter.encode(await crypto.subtle.exportKey("pkcs8", privateKey), "PRIVATE KEY");
  return { name, privateKey, key, certificate: `${certificate.toString("pem")}\n` };
}

const root = await newIssuer("CN=root");
const middle = await newIssuer("CN=intermediate", root);
const leaf = await signedBy(middle, ["127.0.0.1"], 1);
const whole = { certificate: leaf.certificate + middle.certificate, key: leaf.key };

function start(files: Signed, path: string, [http, resp]: readonly number[]): Promise<Node> {
  return Node.start({
    port: 0,
    partitions: 4,
    logLevel: "silent",
    storage: { path, reserveBytes: 0 },
    http: { port: http!, ...files },
    resp: { port: resp! },
  });
}

async function shakeHands(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    using connection = await Deno.connectTls({ hostname: "127.0.0.1", port, caCerts: [root.certificate] });
    await connection.handshake();
  }
}

Deno.test("the whole chain is served if its files were joined without newlines, also after a renewal", async () => {
  using scratch = new Scratch();
  const ports = freePorts(2);
  const joined = { ...whole, certificate: leaf.certificate.trimEnd() + middle.certificate };
  await using node = await start(joined, scratch.path, ports);
  await shakeHands(ports);

  const oneFile = [leaf.certificate, middle.certificate, leaf.key].map((pem) => pem.trimEnd()).join("");
  const indented = oneFile.replaceAll("\n", " \r\n\r\n  ");
  for (const files of [joined, ...[oneFile, indented].map((pem) => ({ certificate: pem, key: pem }))]) {
    // The client fails without the intermediate, which also shows that each renewal takes effect.
    await node.renew({ http: { port: ports[0]!, ...leaf } });
    for (const port of ports) await assertRejects(() => shakeHands([port]), Error, "UnknownIssuer");
    await node.renew({ http: { port: ports[0]!, ...files } });
    await shakeHands(ports);
  }
});

Deno.test("an encrypted key, swapped files, and a reversed or truncated chain are rejected with their cause", async () => {
  const encrypted = leaf.key.replaceAll("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
  const traditional = String(createPrivateKey(leaf.key).export({ type: "sec1", format: "pem" }))
    .replace("\n", `\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,${"0".repeat(32)}\n\n`);
  const cases: [Signed, string][] = [
    [{ ...whole, key: encrypted }, "http.key is encrypted"],
    [{ ...whole, key: traditional }, "http.key is encrypted"],
    [{ ...whole, certificate: middle.certificate + leaf.certificate }, "chain in the wrong order"],
    [{ ...whole, certificate: whole.certificate.slice(0, -100) }, "is cut off"],
    [{ certificate: whole.key, key: whole.certificate }, "http.certificate holds a private key"],
  ];
  using scratch = new Scratch();
  const ports = freePorts(2);
  for (const [files, cause] of cases) {
    await assertRejects(() => start(files, scratch.path, ports), RangeError, cause);
  }
  await using node = await start(whole, scratch.path, ports);
  for (const [files, cause] of cases) {
    await assertRejects(() => node.renew({ http: { port: ports[0]!, ...files } }), RangeError, cause);
  }
  await shakeHands(ports);
  await assertRejects(
    () => signedBy({ ...middle, key: encrypted }, ["a"], 1),
    Error,
    "CA's key is encrypted",
  );
});

/** Returns a key pair's private key, and a certificate that the root has issued for it. */
async function certify({ publicKey, privateKey }: KeyPairKeyObjectResult): Promise<Signed> {
  const certificate = await x509.X509CertificateGenerator.create({
    subject: "CN=node",
    issuer: root.name,
    notBefore: new Date(Date.now() - 3_600_000),
    signingAlgorithm: ALGORITHM,
    publicKey: new Uint8Array(publicKey.export({ type: "spki", format: "der" })),
    signingKey: root.privateKey,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: "ip", value: "127.0.0.1" }])],
  });
  const key = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  return { certificate: certificate.toString("pem"), key };
}

Deno.test("a key either completes a handshake, or is rejected at the start and at a renewal", async () => {
  const onCurve = (namedCurve: string) => generateKeyPairSync("ec", { namedCurve });
  const usable = [
    ...["P-256", "P-384", "P-521"].map(onCurve),
    generateKeyPairSync("ed25519"),
    generateKeyPairSync("rsa", { modulusLength: 2048 }),
  ];
  const unusable = {
    "secp256k1": onCurve("secp256k1"),
    "secp224r1": onCurve("secp224r1"),
    "ed448": generateKeyPairSync("ed448"),
    "rsa with 1024 bits": generateKeyPairSync("rsa", { modulusLength: 1024 }),
  };
  using scratch = new Scratch();
  const ports = freePorts(2);
  await using node = await start(whole, `${scratch.path}/running`, ports);
  for (const pair of usable) {
    await node.renew({ http: { port: ports[0]!, ...await certify(pair) } });
    await shakeHands(ports);
  }
  for (const [name, pair] of Object.entries(unusable)) {
    const files = await certify(pair);
    const cause = `http.key (${name}) cannot be used for TLS`;
    await assertRejects(() => node.renew({ http: { port: ports[0]!, ...files } }), RangeError, cause);
    await shakeHands(ports);
    await assertRejects(() => start(files, `${scratch.path}/new`, freePorts(2)), RangeError, cause);
  }
});
