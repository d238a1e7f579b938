/**
 * Helpers that change the membership of a cluster while a client reads and writes, and check that no acknowledged write
 * is lost.
 */

import { assert } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import type { Stage } from "./stage.ts";

const BASE: NodeOptions = { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 } };
/** The keys that {@link underLoad} writes. */
export const KEYS = Array.from({ length: 60 }, (_, index) => `key ${index}`);

/** The number of keys that are overwritten during a change. New owners get the other keys only by copying. */
const HOT = 30;

/** A client that reads and writes until `isOver`, and notes acknowledged writes that are missing in `lost`. */
class Writer {
  readonly lost: string[] = [];
  readonly failures: string[] = [];
  isOver = false;
  readonly #known = new Map(KEYS.map((key) => [key, "first"]));
  readonly #client: Client;

  constructor(client: Client) {
    this.#client = client;
  }

  async untilOver({ sleep }: Stage): Promise<void> {
    for (let count = 0; !this.isOver; count++) {
      await this.#once(KEYS[count % HOT]!, `value ${count}`);
      await sleep(10);
    }
  }

  async #once(key: string, value: string): Promise<void> {
    try {
      const read = await this.#client.get(key, { timeoutMs: 4_000 });
      const known = this.#known.get(key);
      if (known !== undefined && !read.texts().includes(known)) this.lost.push(`${known} of ${key}`);
      this.#known.delete(key); // unknown until the next write is acknowledged
      await this.#client.put(key, value, { context: read.context, timeoutMs: 4_000 });
      this.#known.set(key, value);
    } catch (error) {
      this.failures.push(String(error));
    }
  }

  /** Read every key twice: with the default R, and from all replicas. */
  async readAndCheck(client: Client): Promise<void> {
    const { quorum: { n } } = await client.admin("clusterState", {});
    for (const [key, known] of this.#known) {
      // If the node that is asked owns the key, this read uses its copy, because that answers first.
      const few = await client.get(key);
      if (!few.texts().includes(known)) this.lost.push(`${known} of ${key}, for those asked first`);
      const read = await client.get(key, { r: n });
      if (!read.texts().includes(known)) this.lost.push(`${known} of ${key}, in the end`);
      if (read.values.length > 1) this.lost.push(`${key} has siblings`);
    }
  }
}

/** Start a node that is not a member yet, on its own machine, and connect a client to it. */
export async function newcomer(
  { world }: Stage,
  port = 4001,
  options: NodeOptions = {},
) {
  const node = await Node.start({ ...BASE, ...options, port }, world.environment(`newcomer${port}`));
  const client = await Client.connect(node.address, { environment: world.environment(`guest${port}`) });
  return { node, client };
}

export async function isAtRest(client: Client, members: number): Promise<boolean> {
  const status = await client.admin("status", {});
  return status.moves === null && status.members === members;
}

/** Returns how many members are down, according to the node that is asked. */
export async function down(client: Client): Promise<number> {
  const { members } = await client.admin("clusterState", {});
  return members.filter(({ liveness }) => liveness === "down").length;
}

/** Write data, run `change` while a client reads and writes, and then check all keys. */
export async function underLoad(
  stage: Stage,
  change: (client: Client) => Promise<Client>,
): Promise<Writer> {
  const client = await stage.cluster.connect({ to: [0] });
  for (const key of KEYS) await client.put(key, "first");
  const writer = new Writer(await stage.cluster.connect({ to: [0, 1] }));
  const writing = writer.untilOver(stage);
  const last = await change(client);
  writer.isOver = true;
  await writing;
  await writer.readAndCheck(last);
  return writer;
}

export async function joined(
  stage: Stage,
  client: Client,
  options: NodeOptions = {},
): Promise<Client> {
  const { client: joiner } = await newcomer(stage, 4001, options);
  const outcome = await joiner.admin("join", { known: stage.cluster.node(0).address }, { timeoutMs: 40_000 });
  assert(outcome.ok, JSON.stringify(outcome));
  await stage.until(async () => await isAtRest(client, 4) && await isAtRest(joiner, 4));
  return joiner;
}
