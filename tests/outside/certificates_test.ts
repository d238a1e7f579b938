/** Follows the section "Certificates" of the manual on two simulated machines. */

import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { isInstalled, Scratch } from "./harness.ts";
import { Hosts, mayMakeHosts } from "./hosts.ts";
import { blocksOf, GuideRunner } from "./page.ts";

const MADE = "/etc/denamo-certificates";

Deno.test({
  name: "the guide's certificates have one authority, and its curl line works on every machine",
  ignore: !mayMakeHosts() || !isInstalled("curl"),
  async fn() {
    const [settings, start] = blocksOf("The first node") as [string, string];
    const [make, https, curl] = blocksOf("Certificates") as [string, string, string];
    using scratch = new Scratch();
    using hosts = new Hosts(2);
    await using stack = new AsyncDisposableStack();
    const operator = new GuideRunner(hosts, scratch.path);
    await operator.run(1, blocksOf("The secret")[0]!);
    operator.copy(2, "/etc/denamo/cluster.secret");
    // The lines for the other three machines are left out, because each takes a second.
    const said = await operator.run(1, make.replace(/^.*node[345]\.example.*\n/gm, ""));
    assertEquals(said.match(/made a new authority/g)?.length, 1, said);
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
      operator.configure(host, JSON.stringify({ ...JSON.parse(settings), ...JSON.parse(https) }));
      operator.start(host, start);
      stack.use(operator.nodes.get(host)!);
    }
    for (const host of [1, 2]) assertMatch(await operator.runUntil(host, curl), /\w/);
  },
});
