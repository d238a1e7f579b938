/**
 * Attacks a cluster from another network namespace. An attacker without the cluster secret must be unable to use the
 * cluster, or to prevent its clients and members from connecting.
 */

import { concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { crc32c } from "../../../storage/util/crc32c.ts";
import { createCredentials } from "../../../net/sockets/credentials.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { FrameWriter } from "../../../net/wire/frames/frame_writer.ts";
import { HELLO, MAGIC } from "../../../net/wire/messages/handshake_messages.ts";
import { PROTOCOL_VERSION } from "../../../storage/util/protocol_version.ts";
import { writeMessage } from "../../../net/wire/messages/message.ts";
import { PUT } from "../../../net/wire/messages/key_messages.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import {
  answerTo,
  ATTACKER,
  Besieged,
  PORT,
  Relay,
  secretAnswerTo,
  socketsOn,
} from "../helpers/attacked_cluster.ts";
import { newSecret, Scratch, until } from "../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../helpers/network_namespaces.ts";

const THEIRS = newSecret();

/** The bytes of a client that sends a hello, and a write that overwrites `key` with this context. */
function overwriting(key: string, context: Uint8Array): Uint8Array {
  const writer = new FrameWriter(1 << 20);
  writeMessage(writer, HELLO, { number: 0 }, { version: PROTOCOL_VERSION, nodeInfo: null });
  const value = encodeUtf8("stolen");
  const put = { key: encodeUtf8(key), value, crc32c: crc32c(value), context, w: 1, forwarded: false };
  writeMessage(writer, PUT, { number: 1 }, { ...put, kind: "put", requestId: "ab".repeat(16) });
  return concatBytes(...writer.take());
}

/** Whether `bytes` contain this text. */
function contains(bytes: Uint8Array, text: string): boolean {
  return bytes.toHex().includes(encodeUtf8(text).toHex());
}

/** Attempts to use the cluster without being allowed to, by name. */
const ATTEMPTS: Record<string, (cluster: Besieged) => Promise<void>> = {
  async "a client without a secret"({ address }) {
    assertMatch(
      (await assertRejects(() => Client.connect(address))).message,
      /or its cluster has a secret/,
    );
  },
  async "a client with another secret"({ address }) {
    const error = await assertRejects(() => Client.connect(address, { secrets: [THEIRS] }));
    assertMatch(error.message, /does not know this cluster's secret/);
  },
  async "a user with a guessed password"({ address, secret }) {
    const { authorities: [authority] } = await createCredentials({ secrets: [secret] }); // all users know it
    const guess = { user: "admin", password: "admin", authority: authority! };
    await assertRejects(() => Client.connect(address, guess));
  },
  async "a stolen context, sent over TLS without the secret"({ host, client }) {
    const { context } = await client.get("k");
    const { tokens: [pass] } = await createCredentials({ secrets: [THEIRS] });
    const attack = overwriting("k", context);
    assertEquals(await secretAnswerTo(host, concatBytes(pass!, attack)), new Uint8Array());
    assertEquals(await secretAnswerTo(host, attack), new Uint8Array());
  },
  async "a stolen context, sent in plain text"({ host, client }) {
    const answer = await answerTo(host, overwriting("k", (await client.get("k")).context), 10);
    assert(answer.length < 10, `${answer} is more than a TLS alert`);
  },
  async "an older version of TLS"({ host }) {
    await assertRejects(() => secretAnswerTo(host, new Uint8Array(32), { maxVersion: "TLSv1.2" }));
  },
  async "a fake node that answers in plain text"({ secret }) {
    using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const address = `127.0.0.1:${listener.addr.port}`;
    const connecting = assertRejects(() => Client.connect(address, { secrets: [secret] }));
    const heard = new Uint8Array(4096);
    using victim = await listener.accept();
    await victim.read(heard);
    await victim.write(encodeUtf8("no TLS here"));
    assertMatch((await connecting).message, /not a denamo node/);
    assert(heard[0] === 0x16 && heard.toHex().indexOf(MAGIC.toHex()) < 0, "more than a TLS hello");
  },
  async "the recorded bytes of a client, which are sent again"({ host, client, secret }) {
    const recorded: Uint8Array[] = [];
    using relay = new Relay(host, (bytes, isToNode) => {
      if (isToNode) recorded.push(bytes);
      return bytes;
    });
    await using recordedClient = await Client.connect(relay.address, { secrets: [secret], discover: false });
    await recordedClient.set("replayed", "once");
    await client.set("replayed", "later");
    const all = concatBytes(...recorded);
    assert(!contains(all, "replayed") && !contains(all, "once") && !contains(all, secret), "not encrypted");
    await answerTo(host, all);
    assertEquals((await client.get("replayed")).texts(), ["later"]);
  },
  async "a relay that changes a byte of a write"({ host, client, secret }) {
    let isChanging = false;
    using relay = new Relay(host, (bytes, isToNode) => {
      if (isChanging && isToNode) bytes[bytes.length - 1]! ^= 1;
      return bytes;
    });
    await using victim = await Client.connect(relay.address, { secrets: [secret], discover: false });
    await victim.set("changed", "before");
    isChanging = true;
    await assertRejects(() => victim.set("changed", "after", { timeoutMs: 1_000 }));
    assertEquals((await client.get("changed")).texts(), ["before"]);
  },
  async "a fake node with a certificate of another secret"({ secret }) {
    const { certificates: [own] } = await createCredentials({ secrets: [THEIRS] });
    const { certificate: cert, key } = own!;
    using listener = Deno.listenTls({ hostname: "127.0.0.1", port: 0, cert, key });
    const address = `127.0.0.1:${(listener.addr as Deno.NetAddr).port}`;
    const connecting = assertRejects(() => Client.connect(address, { secrets: [secret] }));
    using victim = await listener.accept();
    assertEquals(await victim.read(new Uint8Array(100)).catch(() => null), null);
    assertMatch((await connecting).message, /does not know this cluster's secret/);
  },
  async "a node of a cluster with the same name and another secret"(cluster) {
    let answers = 0;
    using relay = new Relay(cluster.host, (bytes, isToNode) => {
      if (!isToNode) answers++;
      return bytes;
    });
    await using node = await otherNode(`${cluster.path}/foreign`, {
      secrets: [THEIRS],
      seeds: [relay.address],
    });
    await until("it has tried again and again", () => answers > 3);
    await using client = await Client.connect(node.address, { secrets: [THEIRS] });
    assertEquals((await client.admin("status", {})).members, 1);
  },
  async "a node of another cluster that has the same secret"(cluster) {
    const options = { cluster: "other", secrets: [cluster.secret], seeds: [cluster.address] };
    await using node = await otherNode(`${cluster.path}/other`, options);
    await until("it was refused", () => /administration: admit .* outcome=mismatch/.test(cluster.log()));
    await using client = await Client.connect(node.address, { secrets: [cluster.secret] });
    assertEquals((await client.admin("status", {})).members, 1);
  },
  async "random bytes"({ host }) {
    for (let n = 0; n < 20; n++) await answerTo(host, crypto.getRandomValues(new Uint8Array(10 ** (n % 5))));
  },
};

/** Start a node that does not belong to the cluster. */
function otherNode(path: string, options: NodeOptions): Promise<Node> {
  return Node.start({
    port: 0,
    partitions: 8,
    logLevel: "silent",
    storage: { path, reserveBytes: 0 },
    ...options,
  });
}

/** Floods of connections, each with the argument that makes `tests/real_processes/helpers/attacker.ts` create it. */
const FLOODS: Record<string, string> = {
  "silent connections": "silent",
  "TLS handshakes that stop after 100 bytes": "half",
  "TLS handshakes of one byte a second": "slow",
  "TLS handshakes that end after the first answer": "hello",
  "TLS connections that send nothing": "mute",
  "wrong secrets": "guess",
  "idle connections that know the secret": "idle",
};

Deno.test({
  name: "attackers without the secret cannot use a cluster, and cannot keep others from using it",
  ignore: !mayMakeHosts(),
  async fn(t) {
    await using cluster = await Besieged.start();
    const { client, hosts } = cluster;
    for (const [name, attempt] of Object.entries(ATTEMPTS)) {
      await t.step(`this attack fails: ${name}`, async () => {
        await attempt(cluster);
        assertEquals((await client.get("k")).texts(), ["v"]);
      });
    }
    const quiet = await cluster.pace();
    for (const [name, way] of Object.entries(FLOODS)) {
      await t.step(`clients can still connect during a flood of ${name}`, async () => {
        const args = [way, cluster.host, `${PORT}`, ...way === "idle" ? [cluster.secretPath] : []];
        await using _attacker = hosts.run(ATTACKER, args, "tests/real_processes/helpers/attacker.ts");
        await until("a thousand connections", () => cluster.connections >= 1_000);
        const { callMs, clientMs } = await cluster.pace();
        const compared = (during: number, before: number) =>
          `${during.toFixed(1)} ms (${before.toFixed(1)} before)`;
        const line = `${cluster.connections} connections; a call takes ${compared(callMs, quiet.callMs)}, ` +
          `a new client ${compared(clientMs, quiet.clientMs)}\n`;
        Deno.stderr.writeSync(encodeUtf8(line));
        assert(callMs < 10 * quiet.callMs + 100 && clientMs < 10 * quiet.clientMs + 1_000, line);
        if (way === "guess") { // a member that restarts can connect too
          await cluster.nodes.get(2)!.kill();
          cluster.startNode(2);
        }
        await cluster.untilWhole();
      });
    }
    await t.step("the log has refused connections and administrators' actions, but no secret", async () => {
      await client.admin("background", { set: { maxBytesPerS: null, isPaused: false } });
      const said = await until(
        "the line of the action",
        () => /administration: background .*/.exec(cluster.log())?.[0],
      );
      assertMatch(said, /audit=action remote=10\.\S+ set=\S+ outcome=ok$/);
      const refusal = `refused a connection audit=refusal remote=${
        hosts.address(ATTACKER)
      } code=unauthenticated`;
      assert(cluster.log().includes(refusal), cluster.log());
      assert(cluster.log().split("\n").length < 200, "the log is too long");
      for (const host of [1, 2]) assert(!cluster.log(host).includes(cluster.secret));
    });
  },
});

Deno.test({
  name: "a node that is started without settings cannot be reached from other machines",
  ignore: !mayMakeHosts(),
  async fn() {
    using scratch = new Scratch();
    using hosts = new Hosts(1);
    const flags = ["--http-port", "3080", "--storage-path", `${scratch.path}/data`, "--stop-with-input"];
    await using node = hosts.run(1, ["server", ...flags]);
    await node.said(/serving/);
    const listening = ["tcp", "tcp6", "udp", "udp6"].flatMap((kind) =>
      socketsOn(node.pid, kind).filter(([, , remote]) => /^0+:0000$/.test(remote!))
        .map(([, local]) => `${kind} ${local}`)
    );
    const loopback = "0100007F"; // 127.0.0.1, as Linux writes it
    assertEquals(listening.sort(), [`tcp ${loopback}:0BB9`, `tcp ${loopback}:0C08`]);
    await assertRejects(() => Deno.connect({ hostname: hosts.address(1), port: PORT }));
  },
});
