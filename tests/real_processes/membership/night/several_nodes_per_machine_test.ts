/**
 * Follows the manual's section "Multi-core machines" with two nodes on each host (a network namespace). Adding,
 * restarting, replacing and removing machines must lose no write. The test starts and stops the nodes in place of
 * systemd.
 */

import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { shellWord } from "../../../../storage/util/shell_word.ts";
import { Client } from "../../../../mod.ts";
import { denoRun, type Running, Scratch, until } from "../../helpers/harness.ts";
import { Hosts, mayMakeHosts } from "../../helpers/network_namespaces.ts";
import { blocksOf, GuideRunner, START_NODE } from "../../helpers/manual_commands.ts";

const SECRET = "/etc/denamo/secret/cluster.secret";
const NUMBERS = [0, 1];
const [SETTINGS, ENABLE, LIST_MEMBERS, FINISH] = blocksOf("Setting up the machines") as [
  string,
  string,
  string,
  string,
];

/** Runs the page's commands in Bash, and starts and stops nodes where they call `systemctl`. */
class Machines implements AsyncDisposable {
  readonly guide: GuideRunner;
  readonly nodes = new Map<number, Running[]>();

  constructor(readonly hosts: Hosts, readonly path: string) {
    this.guide = new GuideRunner(hosts, path);
    const program = [Deno.execPath(), ...denoRun()].map(shellWord).join(" ");
    Deno.writeTextFileSync(`${path}/denamo`, `#!/bin/sh\nexec ${program} "$@"`, { mode: 0o700 });
  }

  write(host: number, path: string, text: string): void {
    Deno.writeTextFileSync(this.guide.on(host, path), this.guide.on(host, text));
  }

  async setUp(host: number, changes: object = {}): Promise<void> {
    if (host > 1) this.guide.copy(host, SECRET);
    const own = { advertise: `node${host}.example:3001`, zone: `node${host}`, ...changes };
    this.write(host, "/etc/denamo/denamo.json", JSON.stringify({ ...JSON.parse(SETTINGS), ...own }));
    await this.run(host, ENABLE);
  }

  async run(host: number, block: string): Promise<string> {
    const verb = /^systemctl (restart|enable|disable)( --now)? denamo@\{0\.\.7\}$/m.exec(block)?.[1];
    if (verb === "restart" || verb === "disable") {
      for (const node of this.nodes.get(host)!) node.signal("SIGTERM");
      await this.untilExited(host);
    }
    if (verb === "restart" || verb === "enable") await this.#start(host);
    const script = block.replace(/^systemctl .*\n/gm, "").replaceAll("..3008}", "..3002}");
    this.write(host, "/etc/denamo/step.sh", script);
    return await this.guide.run(host, `PATH=${this.path}:$PATH timeout 180 bash -e /etc/denamo/step.sh`);
  }

  async #start(host: number): Promise<void> {
    const nodes = NUMBERS.map((number) => {
      this.guide.start(host, START_NODE.replace(/\d+\n$/, `${number} --storage-reserve 0`));
      return this.guide.nodes.get(host)!;
    });
    this.nodes.set(host, nodes);
    await Promise.all(nodes.map((node) => node.said(/serving on/)));
  }

  async untilExited(host: number): Promise<void> {
    for (const node of this.nodes.get(host)!) {
      await until(`the nodes of host ${host} to exit`, () => !node.alive);
      assertEquals(await node.ended, 0, node.err.join("\n"));
    }
  }

  async destroy(host: number): Promise<void> {
    await Promise.all(this.nodes.get(host)!.map((node) => node.kill()));
    await this.run(host, "rm -r /var/lib/denamo");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.nodes.values()].flat().map((node) => node.kill()));
  }
}

Deno.test({
  name: "machines with several nodes are set up, added, restarted, replaced and removed as the manual says",
  ignore: !mayMakeHosts(),
  async fn(test) {
    using scratch = new Scratch();
    using hosts = new Hosts(5);
    await using machines = new Machines(hosts, scratch.path);
    const addressesOf = (host: number) => NUMBERS.map((number) => `${hosts.address(host)}:${3001 + number}`);
    const connect = () => {
      const secrets = [Deno.readTextFileSync(machines.guide.on(1, SECRET)).trim()];
      return Client.connect(addressesOf(1)[0]!, { secrets, discover: false });
    };
    const untilMembers = async (up: number[], down: number[] = []) => {
      await using client = await connect();
      await until(`hosts ${up} to be up`, async () => {
        const { members } = await client.admin("clusterState", {});
        const alive = members.filter(({ liveness }) => liveness === "alive");
        assertEquals(alive.map(({ address }) => address).sort(), up.flatMap(addressesOf));
        return members.length === NUMBERS.length * (up.length + down.length);
      });
    };
    const keys: string[] = [];
    /** Runs a step, checks that all earlier writes have survived it, and writes more. */
    const step = async (name: string, action: () => Promise<unknown>) =>
      assert(
        await test.step(name, async () => {
          await action();
          await using client = await connect();
          for (const key of keys) assertEquals((await until(key, () => client.get(key))).text(), key);
          for (const key of Array.from({ length: 16 }, (_, index) => `${name} ${index}`)) {
            await until(key, () => client.set(key, key, { sloppy: false }));
            keys.push(key);
          }
        }),
      );
    const add = async () => {
      await machines.setUp(4);
      await untilMembers([1, 2, 3, 4]);
      const [plan] = (await machines.run(1, blocksOf("Adding a machine")[0]!)).split("\n");
      assertEquals(
        new Set(JSON.parse(plan!).transfers.map(({ to }: { to: string }) => to)).size,
        NUMBERS.length,
      );
    };
    const lose = async () => {
      await machines.destroy(4);
      await untilMembers([1, 2, 3], [4]);
    };
    const replace = async (host: number, changes: object = {}) => {
      await lose();
      await machines.setUp(host, changes);
      const output = await machines.run(host, `exec 2>&1\n${blocksOf("Replacing a machine")[0]}`);
      assertEquals(output.match(/"Ok"/g)?.length, NUMBERS.length, output);
      await untilMembers([1, 2, 3, host]);
    };
    const [leave, cleanUp, forceRemove] = blocksOf("Removing a machine") as [string, string, string];

    await step("set up", async () => {
      await machines.guide.run(1, blocksOf("The secret")[0]!);
      for (const host of [1, 2, 3]) await machines.setUp(host);
      await untilMembers([1, 2, 3]);
      assertEquals(JSON.parse(await machines.run(1, LIST_MEMBERS)).members.length, 3 * NUMBERS.length);
      await machines.run(1, FINISH);
    });
    await step("rotate the secret", async () => {
      await machines.run(
        1,
        blocksOf("Changing the secret").filter((block) => !block.includes("user")).join(""),
      );
    });
    await step("restart", () => machines.run(2, blocksOf("Restarting a machine")[0]!));
    await step("add", add);
    await step("replace", () => replace(4));
    await step(
      "replace at a new address",
      () => replace(5, { zone: "node4", seeds: undefined, mayBootstrap: false }),
    );
    await step("remove", async () => {
      await machines.run(1, leave.replaceAll("node4", "node5"));
      await machines.untilExited(5);
      await machines.run(5, cleanUp);
      await untilMembers([1, 2, 3]);
    });
    await step("remove by force", async () => {
      await add();
      await lose();
      await machines.run(1, forceRemove);
      await untilMembers([1, 2, 3]);
    });
  },
});
