/**
 * Runs the nightly restic backup of `cli/docs/operate/backups.md` on real nodes with a cluster secret. Backups must be
 * incremental, old snapshots must expire, and deleted keys must be restorable.
 */

import { assert, assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import {
  denamo,
  denoDir,
  denoRun,
  isInstalled,
  ROOT,
  Running,
  runs,
  Scratch,
  until,
} from "../../helpers/harness.ts";
import { blocksOf, EXPORT_CONFIG } from "../../helpers/manual_commands.ts";

const [VARIABLES] = blocksOf("Nightly backups") as [string];
/**
 * The nodes of this test run as root. `tests/real_processes/packaging/night/debian_package_test.ts` tests the
 * separation of the accounts.
 */
const SCRIPT = Deno.readTextFileSync(new URL("cli/conf/denamo-backup", ROOT))
  .replace("account=denamo", "account=root");
const DENO_DIR = await denoDir();
const DAY_MS = 86_400_000;
const NODES = [0, 1, 2];

/** The directories and the shell of one node's machine, set up as the manual says. */
class BackupMachine {
  constructor(readonly root: string, readonly index: number, fleet: Fleet) {
    for (const path of ["/etc/denamo", "/etc/denamo-backup", "/var/lib/denamo/data"]) {
      Deno.mkdirSync(this.localize(path), { recursive: true, mode: 0o700 });
    }
    const secret = { path: fleet.security.variables.DENAMO_SECRET_PATH };
    const files = {
      "denamo/denamo": `#!/bin/sh\nDENO_DIR="${DENO_DIR}" exec ${
        [Deno.execPath(), ...denoRun()].map((word) => `"${word}"`).join(" ")
      } "$@"`,
      "denamo/denamo.json": JSON.stringify({ port: fleet.ports[index], secret }),
      "denamo/denamo-backup": SCRIPT,
      "denamo-backup/backup.env": VARIABLES.replace(/s3:.*/, `${root}/remote/node${index + 1}.example`),
    };
    for (const [name, text] of Object.entries(files)) {
      Deno.writeTextFileSync(this.localize(`/etc/${name}`), this.localize(text), { mode: 0o700 });
    }
  }

  localize(text: string): string {
    return text.replace(/\/(etc|var\/lib)\/denamo/g, `${this.root}/${this.index}$&`);
  }

  start(script: string): Running {
    const PATH = `${this.localize("/etc/denamo")}:${Deno.env.get("PATH")}`;
    const variables = { PATH, RESTIC_CACHE_DIR: `${this.root}/cache` };
    return new Running({ program: "sh", args: ["-ec", script], variables });
  }

  async run(script: string, code = 0): Promise<string> {
    const shell = this.start(this.localize(script));
    assertEquals(await shell.ended, code, [script, ...shell.out, ...shell.err].join("\n"));
    return shell.out.join("\n");
  }

  async backUp(code = 0): Promise<string> {
    const said = await this.run("denamo-backup run", code);
    await this.run("test ! -e /var/lib/denamo/nightly");
    return said;
  }

  /** Adds a snapshot of a dummy file, as if the script had made it at `atMs`. */
  async addSnapshot(atMs: number, tag: string): Promise<void> {
    const time = new Date(atMs).toISOString().slice(0, 19).replace("T", " ");
    await this.run(
      `mkdir -p /var/lib/denamo/nightly; cd /var/lib/denamo/nightly; echo ${tag} > file\n` +
        `denamo-backup restic backup --time "${time}" --tag ${tag} .`,
    );
  }

  async listTags(): Promise<string[][]> {
    const snapshots: { tags: string[] }[] = JSON.parse(
      await this.run("denamo-backup restic snapshots --json"),
    );
    return snapshots.map(({ tags }) => tags);
  }
}

Deno.test({
  name:
    "the nightly backup uploads no table twice, expires, fails if unsafe or wiped, and brings a deleted prefix back",
  ignore: !isInstalled("restic") || !runs("unshare", ["--mount", "true"]),
  async fn() {
    using scratch = new Scratch();
    await using fleet = await Fleet.start({ isSecured: true, flags: ["--partitions", "16"] });
    const client = await fleet.door(1);
    const options = { w: 3, timeoutMs: 30_000 };
    await client.set("customer:42:name", "Ann", options);
    for (let n = 0; n < 20; n++) {
      await client.set(`other:${n}`, crypto.getRandomValues(new Uint8Array(65_536)), options);
    }
    // Move the first node's data into tables, because each backup rewrites the write-ahead log.
    await fleet.stop(0);
    assertEquals((await denamo(["storage", "compact", fleet.directory(0)])).code, 0);
    await fleet.boot(0);
    await fleet.whole(({ state, connections }) => state === "serving" && connections.peers === 2);
    const machines = NODES.map((index) => new BackupMachine(scratch.path, index, fleet));
    const first = machines[0]!;
    const second = machines[1]!, now = Date.now();
    await second.run("denamo-backup restic init");
    await second.addSnapshot(now - 40 * DAY_MS, "expired");
    await second.addSnapshot(now - 20 * DAY_MS, "safe");
    await second.addSnapshot(now - 20 * DAY_MS + 1_000, "unsafe");
    for (const said of await Promise.all(machines.map((machine) => machine.backUp()))) {
      assertMatch(said, /Added to the repo\w*: [\d.]+ MiB.*Applying Policy/s);
    }
    assertEquals((await second.listTags()).slice(0, -1), [["safe"], ["unsafe"]]);
    await client.delete("customer:42:name", {
      ...options,
      context: (await client.get("customer:42:name")).context,
    });

    const [day, hour] = (await first.listTags())[0] as [string, string];
    const fetch = blocksOf("Fetching a nightly backup")[0]!.replace(
      /\d{4}-\d\d-\d\d/,
      day,
    );
    await first.run(fetch.replace(/\d{4}/, "1999"), 2); // and leaves no directory that would fail the next attempt
    {
      await using trial = new AsyncDisposableStack();
      const ports = await Promise.all(machines.map(async (machine) => {
        await machine.run(fetch);
        const { risks, notCompared, members } = JSON.parse(
          await machine.run(blocksOf("Testing a backup")[0]!.replace(/^runuser .*? -- /, "")),
        );
        assertEquals([risks, notCompared], [[], []]);
        const node = trial.use(machine.start(`exec ${members[0].start} --stop-with-input`));
        return (await node.said(/serving on \S+:(\d+)/))[1];
      }));
      const exported = await first.run(
        `${EXPORT_CONFIG}\ndenamo export --prefix customer:42: -p ${ports[0]}`,
      );
      assertEquals(JSON.parse(exported), { key: "customer:42:name", values: [{ value: "Ann" }] });
    }

    // A member's backup waits for those of the other members.
    const accompany = async (...indexes: number[]) => {
      for (const index of indexes) {
        const directory = `${scratch.path}/${crypto.randomUUID()}`;
        const other = await fleet.door(index);
        await until("a backup to begin", async () => (await other.admin("backup", { directory })).ok);
      }
    };
    for (const wiped of ["", "/snapshots/*"]) {
      await second.run(`rm -r ${scratch.path}/remote/node2.example${wiped}`);
      await accompany(0, 2);
      assertMatch(await second.run("denamo-backup run 2>&1", 2), /all earlier ones are missing/);
      assertEquals((await second.listTags()).length, 1);
    }

    await fleet.kill(2);
    // The second backup is unsafe, but the loss is not reported again.
    const [unsafe] = await Promise.all([first.backUp(8), second.backUp(8)]);
    assertMatch(unsafe, /did not answer.*Added to the repo\w*: [\d.]+ KiB/s);
    assert(!unsafe.includes("Applying Policy"), unsafe);
    assertEquals((await first.listTags()).map((tags) => tags.includes("unsafe")), [false, true]);
    await first.addSnapshot(Date.now() + 3_600_000, day);
    await first.run(`denamo-backup fetch ${hour} /var/lib/denamo/early; test -d /var/lib/denamo/early/0`);
    await machines[2]!.backUp(6);
    await first.run("echo RESTIC_PASSWORD=wrong >> /etc/denamo-backup/backup.env");
    await accompany(1);
    await first.backUp(1);
    await first.run("chmod g+rx /etc/denamo-backup");
    await first.backUp(2);
  },
});
