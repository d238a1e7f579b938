/**
 * Follows the manual's section "Redis clients" in two network namespaces. A remote redis-cli must be able to connect
 * with TLS, and must be refused without it.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { isInstalled, Scratch } from "../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../helpers/network_namespaces.ts";
import { blocksOf, GuideRunner, START_NODE } from "../helpers/manual_commands.ts";

Deno.test({
  name: "redis-cli on another machine connects with TLS as the manual says, and is refused without TLS",
  ignore: !mayMakeHosts() || !isInstalled("redis-cli"),
  async fn() {
    const [settings] = blocksOf("The first node") as [string];
    const [ports, setAndGet] = blocksOf("Redis clients") as [string, string];
    using scratch = new Scratch();
    using hosts = new Hosts(2);
    const operator = new GuideRunner(hosts, scratch.path);
    try {
      await operator.run(1, blocksOf("The secret")[0]!);
      const make = ["cd /etc/denamo", "denamo certificate new node1.example"];
      const rename = ["mv node1.example.pem node.pem", "mv node1.example.key node.key"];
      await operator.run(1, [...make, ...rename].join("\n"));
      operator.configure(1, JSON.stringify({ ...JSON.parse(settings), ...JSON.parse(ports), seeds: [] }));
      operator.start(1, START_NODE);
      await operator.nodes.get(1)!.said(/serving on/);
      await operator.run(1, blocksOf("Users")[0]!);
      for (const file of ["authority.pem", "shop.user"]) operator.copy(2, `/etc/denamo/${file}`);
      assertEquals(await operator.run(2, setAndGet), "OK\ngreen");
      assertMatch(await operator.run(2, "redis-cli -h node1.example ping"), /^DENIED/);
    } finally {
      await operator.nodes.get(1)?.kill();
    }
  },
});
