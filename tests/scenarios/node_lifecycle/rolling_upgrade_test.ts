/**
 * Members speak different versions of the protocol during a rolling upgrade or downgrade. No call may fail and no write
 * may be lost, and a member with an incompatible major version must be refused.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import type { Client } from "../../../net/client/client.ts";
import { PROTOCOL_VERSION, type ProtocolVersion } from "../../../storage/util/protocol_version.ts";
import { onStage } from "../helpers/stage.ts";
import { spokenIn } from "../../../net/test_cluster/instruments/tap.ts";

const OLD = PROTOCOL_VERSION;
/** A future minor version. It adds nothing to the messages. */
const NEW: ProtocolVersion = { ...OLD, minor: OLD.minor + 1 };
const nameOf = ({ major, minor }: ProtocolVersion) => `${major}.${minor}`;

/** A client that writes one new key after the other, and reads each once. */
class Worker {
  readonly written: string[] = [];
  readonly failures: string[] = [];
  readonly #ended: Promise<void>;
  #isOver = false;

  constructor(client: Client, name: string, sleep: (ms: number) => Promise<void>) {
    this.#ended = (async () => {
      for (let n = 0; !this.#isOver; n++) {
        const key = `${name} ${n}`;
        try {
          await client.set(key, key);
          this.written.push(key);
          if ((await client.get(key)).text() !== key) this.failures.push(`${key} was not read`);
        } catch (error) {
          this.failures.push(`${key}: ${error}`);
        }
        await sleep(50);
      }
    })();
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#ended;
  }
}

Deno.test("if members are upgraded one by one, and one is downgraded, no call fails, and no write is lost", async () => {
  const versions = [OLD, OLD, OLD];
  const seen: CapturedPacket[] = [];
  const internals = (index: number) => ({ version: versions[index]! });
  await onStage(
    { nodes: 3, internals, onMessage: (message) => seen.push(message) },
    async ({ cluster, sleep }) => {
      const clients = await Promise.all(
        [OLD, NEW].map((version) => cluster.connect({ protocolVersion: version, zone: "default" })),
      );
      const workers = clients.map((client, index) => new Worker(client, `client ${index}`, sleep));
      for (const [index, version] of [[0, NEW], [1, NEW], [2, NEW], [1, OLD]] as const) {
        await cluster.stop(index);
        versions[index] = version;
        await cluster.start(index);
        await cluster.heal(); // resolves when every member serves and is connected to the others
      }
      for (const worker of workers) await worker.end();
      assertEquals(workers.flatMap(({ failures }) => failures), []);
      const written = workers.flatMap((worker) => worker.written);
      assert(written.length > 200, `only ${written.length} writes`);
      for (const key of written) assertEquals((await clients[0]!.get(key)).texts(), [key]);
    },
  );
  const welcomes = spokenIn(seen).filter(({ message }) => message === "welcome");
  const between = (who: string) =>
    [...new Set(welcomes.filter(({ to }) => to.startsWith(who)).map(({ text }) => text))].sort();
  const both = [OLD, NEW].map((version) => `to ${nameOf(version)}`);
  assertEquals([between("node"), between("client")], [both, both]);
});

Deno.test("a member with another major protocol version is refused, and both sides log which node to upgrade", async () => {
  const versions = [OLD, OLD, OLD];
  const log: string[] = [];
  const options = {
    nodes: 3,
    internals: (index: number) => ({ version: versions[index]! }),
    onLog: ({ node, fields }: { node: string; fields: unknown }) =>
      void log.push(`${node}: ${JSON.stringify(fields)}`),
  };
  await onStage(options, async ({ cluster, until }) => {
    const client = await cluster.connect();
    await client.set("k", "before");
    await cluster.stop(2);
    versions[2] = { major: OLD.major + 1, minor: 0 };
    await cluster.start(2);
    const advice =
      `node1.invalid:3001 speaks protocol ${nameOf(OLD)}, and the connecting side speaks ${
        nameOf(versions[2])
      }: ` +
      "the node at node1.invalid:3001 is too old; upgrade nodes and clients one release at a time";
    for (const node of ["node1", "node3"]) {
      await until(() => log.some((line) => line.startsWith(node) && line.includes(advice)));
    }
    await client.set("k", "meanwhile");
    await cluster.stop(2);
    versions[2] = OLD;
    await cluster.start(2);
    await cluster.heal();
    assertEquals((await client.get("k", { r: 3 })).texts(), ["meanwhile"]);
  });
});
