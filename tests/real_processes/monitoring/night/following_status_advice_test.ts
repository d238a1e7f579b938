/**
 * Tests that the commands that `denamo status` and the dashboard recommend work when they are pasted on the machine
 * that they name. The machines are network namespaces, set up as the manual describes.
 */

import type { Help } from "../../../../actors/admin_rules/health_report.ts";
import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Client } from "../../../../mod.ts";
import { type Running, Scratch, until } from "../../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../../helpers/network_namespaces.ts";
import { blocksOf, GuideRunner, START_NODE } from "../../helpers/manual_commands.ts";

const SECRET = "/etc/denamo/secret/cluster.secret";

Deno.test({
  name: "advised commands work when they are pasted on the machine that they name",
  ignore: !mayMakeHosts(),
  async fn(t) {
    const [settings] = blocksOf("The first node") as [string];
    using scratch = new Scratch();
    using hosts = new Hosts(2);
    await using stack = new AsyncDisposableStack();
    const operator = new GuideRunner(hosts, scratch.path);
    const startAsInGuide = (host: number, address = hosts.address(host)) => {
      // The first node would wait for the other seeds, which this test starts later or never.
      const { seeds, ...others } = JSON.parse(settings);
      operator.configure(host, JSON.stringify({ ...others, seeds: seeds.slice(0, 1) }), address);
      operator.start(host, START_NODE);
      return stack.use(operator.nodes.get(host)!);
    };
    await operator.run(1, blocksOf("The secret")[0]!);
    operator.copy(2, SECRET);
    // Only a node without a configuration file advises `denamo server`.
    const first = `denamo server --host 0.0.0.0 --advertise ${hosts.address(1)}:3001 --zone rack1 ` +
      `--secret-path ${SECRET} --storage-path /var/lib/denamo/data`;
    operator.start(1, `unset DENAMO_CONFIG_PATH\n${first}`);
    stack.use(operator.nodes.get(1)!);
    operator.configure(1, settings); // for the commands that run there
    const secrets = [Deno.readTextFileSync(operator.on(1, SECRET)).trim()];
    const client = stack.use(
      await until("a node", () => Client.connect(`${hosts.address(1)}:3001`, { secrets })),
    );
    const askFirst = stack.use(
      await Client.connect(`${hosts.address(1)}:3001`, { secrets, discover: false }),
    );
    const hasMembers = (count: number) =>
      until(`${count} members`, async () => {
        const { members, alive, moves } = await askFirst.admin("status", {});
        return members === count && alive === count && moves === null;
      });
    /** Waits until the first node reports a problem, and advises a command that begins with `words`. */
    const advice = (code: string, words: string) =>
      until(`advice for ${code}`, async () => {
        const { problems } = await askFirst.admin("health", {});
        return problems.find((problem) => problem.code === code)?.help.find(({ command }) =>
          command.startsWith(words)
        );
      });
    /** Starts a node on the machine that the advice names, in a shell without any variable of the guide. */
    const paste = ({ purpose, command }: Help): Running => {
      const host = [1, 2].find((index) => new RegExp(`on ${hosts.address(index)}\\b`).test(purpose));
      assert(host !== undefined, `no machine is named in: ${purpose}`);
      return stack.use(
        hosts.shell(host, command.replaceAll(`${scratch.path}/1/`, `${scratch.path}/${host}/`)),
      );
    };

    await t.step("a node with the unchanged configuration of another machine does not start", async () => {
      const copy = startAsInGuide(2, hosts.address(1));
      await until("its end, or that it serves", () => !copy.alive || copy.out.length > 0);
      await copy.kill();
      assertMatch(copy.err.at(-1)!, /^denamo server: advertise: another node answers at /);
    });

    await t.step("status advises a further node", async () => {
      paste(await advice("under-replicated", "denamo server"));
      await hasMembers(2);
    });

    await t.step("status advises how to replace a member that has lost its disk", async () => {
      const lost = startAsInGuide(2);
      await hasMembers(3);
      await advice("crowded-machine", "denamo health"); // two of them run on the first machine
      await client.set("k", "v", { w: 3 });
      await lost.kill();
      Deno.removeSync(operator.on(2, "/var/lib/denamo"), { recursive: true });
      const replace = await advice("member-down", "denamo replace");
      const check = await advice("member-down", "denamo health");
      await startAsInGuide(2).said(/^denamo: serving/);
      await operator.run(2, replace.command);
      await hasMembers(3);
      await operator.runUntil(1, check.command);
      assertEquals((await client.get("k", { r: 3 })).texts(), ["v"]);
    });

    await t.step("the dashboard advises an empty node, which can then join", async () => {
      const { address, help } = (await askFirst.admin("overview", {})).emptyNode;
      await paste(help).said(/^denamo: serving/);
      await using empty = await Client.connect(address, { secrets });
      const outcome = await empty.admin("join", { known: `${hosts.address(2)}:3001` }, { timeoutMs: 60_000 });
      assert(outcome.ok, JSON.stringify(outcome));
    });
  },
});
