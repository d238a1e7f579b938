/**
 * Tests the cluster secret. A node that other machines can reach must require one, weak secrets must be rejected, and
 * clients and nodes without the secret must be refused.
 */

import { hkdfSync, X509Certificate } from "node:crypto";
import { createCredentials } from "../../../net/sockets/credentials.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { freePorts, newSecret, Scratch, until } from "../helpers/harness.ts";

const [OURS, THEIRS] = [newSecret(), newSecret()];

/** Start a node on all addresses of this machine. Its data directory is in `dir`. */
async function start(dir: string, options: NodeOptions = {}): Promise<Node> {
  const [port] = freePorts(1) as [number];
  return await Node.start({
    host: "0.0.0.0",
    port,
    advertise: `127.0.0.1:${port}`,
    secrets: [OURS],
    partitions: 8,
    logLevel: "silent",
    storage: { path: `${dir}/${port}`, reserveBytes: 0 },
    ...options,
  });
}

Deno.test("a node that other machines can reach needs a secret, and an address to advertise", async () => {
  const options = { port: 0, storage: { path: "/nowhere" } };
  const refusal = async (more: NodeOptions) =>
    (await assertRejects(() => Node.start({ ...options, ...more }))).message;
  assertMatch(
    await refusal({ host: "0.0.0.0" }),
    /needs the cluster's secret: generate one with "denamo secret new FILE"/,
  );
  assertMatch(await refusal({ host: "192.0.2.1" }), /needs the cluster's secret/);
  assertMatch(
    await refusal({ host: "0.0.0.0", secrets: [OURS] }),
    /advertise: 0\.0\.0\.0 means every address/,
  );
  assertMatch(await refusal({ secrets: ["short"] }), /at least 32 characters/);
});

Deno.test("FAULTS 74: clients with the secret can use every node; clients and nodes without it are refused", async () => {
  const dir = await Deno.makeTempDir();
  const first = await start(dir);
  const second = await start(dir, { seeds: [first.address] });
  await using client = await Client.connect([first.address, second.address], { secrets: [OURS] });
  await client.set("k", "v");
  await using other = await Client.connect(second.address, { discover: false, secrets: [OURS] });
  await until("the second node is a member", async () => {
    return (await client.admin("clusterState", {})).members.length === 2;
  });
  await until("it reads the key", async () => (await other.get("k").catch(() => null))?.text() === "v");

  const refusal = async (secrets?: string[]) => {
    const connecting = () => Client.connect(first.address, secrets ? { secrets } : {});
    return (await assertRejects(connecting, DenamoError)).message;
  };
  assertMatch(await refusal([THEIRS]), /the other side does not know this cluster's secret/);
  assertMatch(
    await refusal(),
    /closed the connection during the handshake; perhaps it has just stopped, or its cluster has a secret/,
  );

  const foreignNode = await start(dir, { secrets: [THEIRS], seeds: [first.address] });
  await using outside = await Client.connect(foreignNode.address, { secrets: [THEIRS] });
  const { members, clusterId } = await outside.admin("clusterState", {});
  assertEquals(
    [members.length, clusterId === (await client.admin("clusterState", {})).clusterId],
    [1, false],
  );
  for (const node of [foreignNode, second, first]) await node.stop();
  await Deno.remove(dir, { recursive: true });
});

Deno.test("a node refuses a secret or a password that is easy to guess, also while it serves", async () => {
  using scratch = new Scratch();
  const weak = "a".repeat(32);
  const tryToStart = async (secrets: string[]) => await (await start(scratch.path, { secrets })).stop();
  await assertRejects(() => tryToStart([weak]), RangeError, "easy to guess");
  await assertRejects(() => tryToStart([OURS, weak]), RangeError, "easy to guess");
  await using node = await start(scratch.path);
  await assertRejects(() => node.renew({ secrets: [OURS, weak] }), RangeError, "easy to guess");
  await using root = await Client.connect(node.address, { secrets: [OURS] });
  const user = { name: "ann", rights: { role: "admin", prefixes: [] }, password: weak } as const;
  await assertRejects(() => root.admin("changeUser", user), DenamoError, "random characters");
});

Deno.test("the certificate that unauthenticated clients see has no fast hash of a secret that a person has chosen", async () => {
  const showsFastHash = async (secret: string) => {
    const { certificates: [shown] } = await createCredentials({ secrets: [secret] });
    const hash = new Uint8Array(hkdfSync("sha256", secret, "", "denamo name", 8)).toHex();
    return new X509Certificate(shown!.certificate).issuer.includes(hash);
  };
  assertEquals(await showsFastHash("the-quick-brown-fox-jumps-over-the-lazy-dog"), false);
  assertEquals(await showsFastHash(OURS), true, "a generated secret keeps its certificates and user files");
});
