/**
 * Follows the manual's sections on certificates and on the Prometheus user, in two network namespaces. The certificates
 * must share one certificate authority, and curl and Prometheus must be able to connect as documented.
 */

import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { isInstalled, ROOT, Scratch } from "../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../helpers/network_namespaces.ts";
import { blocksOf, GuideRunner, START_NODE } from "../helpers/manual_commands.ts";

const MADE = "/etc/denamo-certificates";

Deno.test({
  name:
    "the guide's certificates have one authority, its curl line works on every machine, and Prometheus logs in",
  ignore: !mayMakeHosts() || !isInstalled("curl") || !isInstalled("prometheus"),
  async fn() {
    const [settings] = blocksOf("The first node") as [string];
    const [make, https, curl] = blocksOf("Certificates") as [string, string, string];
    using scratch = new Scratch();
    using hosts = new Hosts(2);
    await using stack = new AsyncDisposableStack();
    const operator = new GuideRunner(hosts, scratch.path);
    await operator.run(1, blocksOf("The secret")[0]!);
    operator.copy(2, "/etc/denamo/secret/cluster.secret");
    // The lines for the other three machines are left out, because each takes a second.
    const said = await operator.run(1, make.replace(/^.*node[345]\.example.*\n/gm, ""));
    assertEquals(said.match(/created a new certificate authority/g)?.length, 1, said);
    for (const host of [1, 2]) {
      const name = hosts.address(host);
      const files = {
        [`${name}.pem`]: "node.pem",
        [`${name}.key`]: "node.key",
        "authority.pem": "authority.pem",
      };
      for (const [from, to] of Object.entries(files)) {
        Deno.copyFileSync(operator.on(1, `${MADE}/${from}`), operator.on(host, `/etc/denamo/${to}`));
      }
      // The nodes would wait for the third seed, which this test does not start.
      const seeds = JSON.parse(settings).seeds.slice(0, 2);
      operator.configure(host, JSON.stringify({ ...JSON.parse(settings), ...JSON.parse(https), seeds }));
      operator.start(host, START_NODE);
      stack.use(operator.nodes.get(host)!);
    }
    for (const host of [1, 2]) assertMatch(await operator.runUntil(host, curl), /\w/);

    const [addUser] = blocksOf("A user for Prometheus") as [string];
    await operator.runUntil(1, `rm -f /etc/denamo/prometheus.user\n${addUser}`);
    operator.copy(2, "/etc/denamo/prometheus.password");
    const ask = (path: string, user = "prometheus") =>
      operator.run(
        2,
        `curl -s --cacert /etc/denamo/authority.pem -u ${user}:$(cat /etc/denamo/prometheus.password) ` +
          `https://node1.example:9001${path}`,
      );
    assertMatch(await ask("/metrics", "stranger"), /login-needed/);
    assertMatch(await ask("/v1/keys/greeting"), /forbidden/);

    const scraping = Deno.readTextFileSync(new URL("cli/conf/prometheus.yaml", ROOT))
      .replace(/^ +static_configs.*\n|^rule_files.*\n/gm, "").replaceAll("    # ", "    ").replace(
        "15s",
        "1s",
      );
    Deno.writeTextFileSync(operator.on(2, "/etc/denamo/prometheus.yaml"), operator.on(2, scraping));
    stack.use(
      hosts.shell(
        2,
        operator.on(2, "cd /etc/denamo\nexec prometheus --config.file prometheus.yaml --storage.tsdb.path ."),
      ),
    );
    await operator.runUntil(2, "curl -s 127.0.0.1:9090/api/v1/query?query=denamo_keys | grep node1.example");
  },
});
