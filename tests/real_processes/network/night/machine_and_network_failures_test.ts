/**
 * Operates a cluster in five network namespaces as the manual describes. No acknowledged write may be lost when
 * machines or the network fail, addresses change, or the cluster secret is rotated.
 */

import { assertEquals, assertMatch, assertRejects } from "../../../../storage/util/testing/assert.ts";
import { Client } from "../../../../mod.ts";
import { Scratch, sleep, until } from "../../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../../helpers/network_namespaces.ts";
import { blocksOf, GuideRunner, START_NODE } from "../../helpers/manual_commands.ts";

const MEMBERS = [1, 2, 3, 4, 5];
/** The number of the host on which a client runs. */
const OUTSIDE = 6;
const SECRET = "/etc/denamo/secret/cluster.secret";
const USER = "/etc/denamo/shop.user";

Deno.test({
  name:
    "a cluster run as in the manual loses no acknowledged write when hosts fail or move, or its secret changes",
  ignore: !mayMakeHosts(),
  async fn() {
    const [newSecret] = blocksOf("The secret") as [string];
    const [settings] = blocksOf("The first node") as [string];
    const [, members] = blocksOf("The other nodes") as [string, string];
    const [addUser, setAndGet, newRights] = blocksOf("Users") as [string, string, string];
    const checks = blocksOf("Monitoring");
    const [nextSecret, acceptBoth, useNew, newPassword, forgetOld] = blocksOf("Changing the secret") as [
      string,
      string,
      string,
      string,
      string,
    ];
    const [replace] = blocksOf("A machine is lost") as [string];
    const [backup] = blocksOf("Backup and restore") as [string];

    using scratch = new Scratch();
    using hosts = new Hosts(6);
    const operator = new GuideRunner(hosts, scratch.path);
    const { nodes } = operator;
    const addresses = MEMBERS.map((host) => `${hosts.address(host)}:3001`);
    const connect = (to: string | string[] = addresses) => {
      const secrets = Deno.readTextFileSync(operator.on(1, SECRET)).trim().split("\n");
      return Client.connect(to, { secrets });
    };
    let client: Client | undefined;
    const isWhole = async () => {
      const status = await client!.admin("status", {});
      return status.members === 5 && status.alive === 5 && status.moves === null;
    };
    let isOver = false;
    try {
      await operator.run(1, newSecret);
      operator.configure(1, settings);
      operator.start(1, START_NODE);
      for (const host of MEMBERS.slice(1)) {
        operator.copy(host, SECRET);
        operator.configure(host, settings);
        operator.start(host, START_NODE);
      }
      client = await until("a node answers", () => connect());
      await until("five members", isWhole);
      assertEquals(JSON.parse(await operator.runUntil(1, members)).members.length, 5);
      const { members: placed } = await client.admin("ring", {});
      assertEquals(placed.map(({ zone }) => zone).sort(), MEMBERS.map((host) => `rack${host}`));
      await operator.run(1, addUser);
      await operator.run(1, newRights);
      operator.copy(OUTSIDE, USER);
      assertMatch(await operator.runUntil(OUTSIDE, setAndGet), /hello$/);
      for (const check of checks) await operator.runUntil(1, check);

      /** The last acknowledged value of each key. `count` is the number of acknowledged writes. */
      const acknowledged = new Map<string, number>();
      let count = 0;
      const writers = Array.from({ length: 4 }, async (_, writer) => {
        for (let n = 0; !isOver; n++) {
          const key = `${writer} ${n % 50}`;
          await client!.set(key, `${n}`).then(() => (acknowledged.set(key, n), count++), () => {});
          await sleep(10); // five nodes share the processors of one machine
        }
      });
      const goOn = async () => {
        const goal = count + 100;
        await until("100 more writes", () => count >= goal);
      };

      for (const host of [2, 4]) {
        hosts.setConnected(host, false);
        await goOn();
        hosts.setConnected(host, true);
        await until("everybody is back", isWhole);
      }

      await nodes.get(3)!.kill();
      const moved = hosts.move(3);
      operator.configure(3, settings, moved);
      operator.start(3, START_NODE);
      await until("the node that moved is back, at its new address", async () => {
        const { members } = await client!.admin("clusterState", {});
        return members.some(({ address, liveness }) => address === `${moved}:3001` && liveness === "alive");
      });

      await operator.run(1, nextSecret);
      for (const step of [acceptBoth, useNew, forgetOld]) {
        await operator.runUntil(1, step); // a step is refused until all members have found the node that moved
        if (step === useNew) await operator.run(1, newPassword);
        const before = client;
        client = await connect();
        await before.close();
        await goOn();
      }
      operator.copy(OUTSIDE, USER);
      await operator.runUntil(OUTSIDE, setAndGet);

      await nodes.get(5)!.kill();
      // If the cluster believes that a member is alive, it asks the member to hand over its data. This one cannot.
      await until(
        "the lost node passes for lost",
        async () => (await client!.admin("status", {})).alive === 4,
      );
      Deno.removeSync(operator.on(5, "/var/lib/denamo"), { recursive: true });
      operator.start(5, START_NODE);
      await operator.runUntil(5, replace);
      await until("the lost node is replaced", isWhole);
      const [made, verified] = (await operator.run(5, backup)).split("\n").map((line) => JSON.parse(line));
      assertEquals([made.complete, verified.whole], [true, true]);
      isOver = true;
      await Promise.all(writers);

      const missing: string[] = [];
      for (const [key, value] of acknowledged) {
        const found = await client.get(key, { timeoutMs: 20_000 });
        if (!found.texts().some((text) => Number(text) >= value)) missing.push(key);
      }
      assertEquals(missing, []);

      await assertRejects(() => Client.connect(addresses[0]!));
      const wrongSecret = await assertRejects(() =>
        Client.connect(addresses[0]!, { secrets: ["x".repeat(40)] })
      );
      assertMatch(wrongSecret.message, /does not know this cluster's secret/);
    } finally {
      isOver = true;
      await client?.close();
      for (const node of nodes.values()) await node.kill();
    }
  },
});
