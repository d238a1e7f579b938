import { assertEquals, assertRejects } from "../../storage/util/testing/assert.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { FakeClock } from "../../actors/runtime/testing/fake.ts";
import type { NodeClient } from "../common/node_client.ts";
import { OVERVIEW } from "../testing/states.ts";
import { CliWorld, FakeRequestError } from "../testing/world.ts";
import { Estimate, Observer } from "./observer.ts";

/** A cluster whose members answer, hang, or are dead. */
class Cluster extends CliWorld {
  readonly clock: FakeClock;
  readonly #members: (typeof OVERVIEW)["members"];
  /** Members that do not answer, by address. */
  readonly silent = new Map<string, "dead" | "hangs">();

  constructor(count: number) {
    const clock = new FakeClock();
    super({ environment: { clock } as unknown as Environment });
    this.clock = clock;
    this.#members = Array.from({ length: count }, (_, index) => ({
      ...OVERVIEW.members[0]!,
      id: String(index + 1),
      address: `m:${index + 1}`,
    }));
  }

  override async connect(addresses: string | string[]): Promise<NodeClient> {
    const address = String(addresses);
    if (this.silent.get(address) === "dead") throw new FakeRequestError("connect", true);
    const client = await super.connect(address);
    const admin = (): Promise<unknown> => {
      if (this.silent.get(address) === "hangs") return new Promise(() => {});
      if (this.silent.has(address)) return Promise.reject(new FakeRequestError("unreachable", true));
      return Promise.resolve({ ...OVERVIEW, node: address.slice(2), members: this.#members });
    };
    return { ...client, admin: admin as NodeClient["admin"] };
  }
}

Deno.test("watch: if the member that it asks dies, it asks another one, and says so", async () => {
  const cluster = new Cluster(3);
  const observer = new Observer("m:1", cluster, cluster.clock);
  assertEquals((await observer.look())!.asked, "m:1");
  cluster.silent.set("m:1", "dead");
  const second = await observer.look();
  assertEquals(second!.news.map(({ text }) => text), ["m:1 does not answer; now asking m:2"]);
  assertEquals(observer.history.news, second!.news);

  for (const address of ["m:2", "m:3"]) cluster.silent.set(address, "dead");
  assertEquals(await observer.look(), null);
  cluster.silent.delete("m:3");
  assertEquals((await observer.look())!.asked, "m:3");
  observer.close();
  await cluster.clock.advance(0);
  assertEquals(cluster.open, 0, "every connection is closed");
});

Deno.test("watch: a member that hangs is given up after two seconds", async () => {
  const cluster = new Cluster(2);
  const observer = new Observer("m:1", cluster, cluster.clock);
  await observer.look();
  cluster.silent.set("m:1", "hangs");
  let asked = "";
  void observer.look().then((look) => asked = look!.asked);
  await cluster.clock.advance(1_999);
  assertEquals(asked, "");
  await cluster.clock.advance(1);
  assertEquals(asked, "m:2");
});

Deno.test("watch: if nine of ten members hang, it finds the one that answers within 2 s", async () => {
  const cluster = new Cluster(10);
  const observer = new Observer("m:1", cluster, cluster.clock);
  await observer.look();
  for (let index = 1; index < 10; index++) cluster.silent.set(`m:${index}`, "hangs");
  let asked = "";
  void observer.look().then((look) => asked = look!.asked);
  await cluster.clock.advance(2_000);
  assertEquals(asked, "m:10");
});

Deno.test("watch: in a large cluster all members are asked in turn until one answers", async () => {
  const cluster = new Cluster(40);
  const observer = new Observer("m:1", cluster, cluster.clock);
  await observer.look();
  for (let index = 1; index < 40; index++) cluster.silent.set(`m:${index}`, "dead");
  const asked: (string | undefined)[] = [];
  for (let turn = 0; turn < 4; turn++) asked.push((await observer.look())?.asked);
  assertEquals(asked, [undefined, undefined, undefined, "m:40"]);
});

Deno.test("watch: the remaining time of a membership change is estimated from the bytes copied in the last 30 s", () => {
  const moves = { since: 3, joining: "4", leaving: null, isGone: false, copying: 2, settling: 0 };
  const estimate = new Estimate();
  const take = (bytesLeft: number, now: number, since = 3) =>
    estimate.take({ ...moves, since, bytesLeft, away: [], hintsLeft: null }, now);
  assertEquals(take(1_000, 0), null);
  assertEquals(take(980, 1_000), null, "too early to tell");
  assertEquals(take(900, 10_000), 90_000);
  assertEquals(take(900, 40_000), null, "nothing was copied in the last half minute");
  assertEquals(take(450, 50_000), 10_000);
  assertEquals(take(300, 51_000, 4), null, "another change");
  assertEquals(estimate.take(null, 52_000), null);
});

Deno.test("watch: it asks only members of its first cluster, and ends if another cluster has the given address", async () => {
  const cluster = new Cluster(3);
  const connect = cluster.connect.bind(cluster);
  let current = "old";
  Object.assign(cluster, {
    async connect(address: string, _zone?: string, clusterId = current) {
      if (clusterId === current) return { ...await connect(address), clusterId };
      throw Object.assign(new FakeRequestError("wrong-cluster", true), {
        message: `${address} belongs to another one`,
      });
    },
  });
  const observer = new Observer("m:1", cluster, cluster.clock);
  await observer.look();
  cluster.silent.set("m:1", "dead");
  current = "restored";
  await assertRejects(() => observer.look(), FakeRequestError, "m:1 belongs to another one");
});
