/**
 * Installs the Debian package in containers with a real systemd, and operates a cluster there with the manual's
 * commands. No acknowledged write may be lost. Also checks the packages that a release builds.
 */

import { assert, assertEquals, assertMatch, assertRejects } from "../../../../storage/util/testing/assert.ts";
import { shellWord } from "../../../../storage/util/shell_word.ts";
import { buildAllPackages, buildOwnPackage } from "../../../../cli/tools/deb/build.ts";
import { denoRun, isInstalled, outputOf, Scratch, until } from "../../helpers/harness.ts";
import { lockCpu } from "../../helpers/locks.ts";
import { blocksOf, EXPORT_CONFIG, OPERATOR_PAGES } from "../../helpers/manual_commands.ts";
import { LIMIT_MS, mayBootMachines, SystemdMachines } from "../../helpers/systemd/machines.ts";

const CONFIG = "/etc/denamo/denamo.json";
const CREDENTIALS = "/etc/denamo-backup/backup.env";
const NEXT_VERSION = "999.0.0";
const PIDS = "systemctl show --property MainPID denamo@{0..1}";
/** The workflows set this variable, so that a missing tool fails these tests. */
const MAY_SKIP = !Deno.env.has("REQUIRE_PACKAGE_TEST");

/** A code block of the manual, adjusted to two nodes for each machine. */
function block(title: string, index = 0): string {
  return blocksOf(title)[index]!.replaceAll("{0..7}", "{0..1}").replaceAll("..3008}", "..3002}");
}

/** Does what the manual says, in its code blocks and in its text. */
class Operator {
  /** The machines of the cluster. */
  members = [1, 2, 3];
  /** The file of `tests/real_processes/helpers/systemd/load.ts`. */
  readonly acknowledged: string;

  constructor(readonly machines: SystemdMachines) {
    this.acknowledged = `${machines.folder}/acknowledged.json`;
    Deno.writeTextFileSync(this.acknowledged, "{}");
  }

  run(machine: number, script: string): Promise<string> {
    return this.machines.run(machine, `if [ -e ${CONFIG} ]; then ${EXPORT_CONFIG}; fi\n${script}`);
  }

  /** Runs a script on all members at once. Even if it fails on one, waits for the others. */
  async runOnAll(script: string): Promise<string[]> {
    const outputs = this.members.map((machine) => this.run(machine, script));
    await Promise.allSettled(outputs);
    return await Promise.all(outputs);
  }

  async waitFor(machine: number, condition: string): Promise<void> {
    await this.run(machine, `until ${condition.trim()}; do sleep 3; done`);
  }

  async write(machine: number, path: string, text: string): Promise<void> {
    await this.run(machine, `printf %s ${shellWord(text)} > ${path}`);
  }

  async configure(machine: number, changes: object): Promise<void> {
    const settings = JSON.parse(await this.run(machine, `cat ${CONFIG}`));
    await this.write(machine, CONFIG, JSON.stringify({ ...settings, ...changes }));
  }

  async install(machine: number): Promise<void> {
    await this.machines.boot(machine);
    // The account gets another id on each machine. The timer must not fire if the test runs at 03:00.
    await this.run(
      machine,
      `echo SYS_UID_MAX ${900 + machine} >> /etc/login.defs
      cd /etc/systemd/system; mkdir denamo-backup.timer.d
      printf '[Timer]\\nOnCalendar=\\nOnActiveSec=1d\\n' > denamo-backup.timer.d/later.conf`,
    );
    await this.run(machine, `cd /shared/first\n${block("Installing")}`);
  }

  /** Copies the configuration of the first machine. A shared file stands in for SSH. */
  async copyConfiguration(machine: number, changes: object): Promise<void> {
    const [, remote, local] = /^ssh node1\.example (.*) \| (.*)$/m.exec(block("The other nodes"))!;
    await this.run(1, `${remote} > /shared/pipe`);
    await this.run(machine, `${local} < /shared/pipe`);
    await this.configure(machine, { advertise: `node${machine}.example:3001`, ...changes });
  }

  async untilMembers(liveness: string, count: number): Promise<void> {
    await this.waitFor(
      1,
      `[ $(denamo cluster-state | grep -o '"liveness":"${liveness}"' | wc -l) = ${count} ]`,
    );
  }

  async untilHealthy(machines = this.members, ports = [3001, 3002]): Promise<void> {
    for (const machine of machines) {
      for (const port of ports) await this.waitFor(machine, `denamo health --strict -p ${port}`);
    }
  }

  /** Runs an action under load, and then checks all that was ever acknowledged. Returns the calls that failed. */
  async underLoad(action: () => Promise<unknown>): Promise<string[]> {
    const secrets = (await this.run(1, "find /etc/denamo -name '*.secret' | xargs awk 1")).split(/\s+/);
    const program = denoRun("tests/real_processes/helpers/systemd/load.ts");
    await using load = await this.machines.spawn(Deno.execPath(), ...program, this.acknowledged, ...secrets);
    const untilProgress = () => {
      const { length } = load.out;
      return until("the load", () => !load.alive || load.out.includes("running", length), LIMIT_MS);
    };
    await untilProgress();
    await action();
    await untilProgress();
    if (load.alive) await load.type("");
    assertEquals(await load.ended, 0, load.err.join("\n"));
    return load.out.filter((line) => line !== "running");
  }
}

async function install(operator: Operator): Promise<void> {
  const { folder } = operator.machines;
  const path = await buildOwnPackage(folder, () => {});
  const repack =
    `mkdir -p shared/first shared/next; dpkg-deb --raw-extract ${path} next; mv ${path} shared/first
    sed -i 's/^Version:.*/Version: ${NEXT_VERSION}/' next/DEBIAN/control
    dpkg-deb --build -Znone next shared/next/denamo-next.deb`;
  await outputOf(folder, "sh", "-ec", repack);
  for (const machine of operator.members) await operator.install(machine);
  const started = "systemctl list-units --no-legend 'denamo*'; find /etc/systemd -type l -name 'denamo*'";
  assertEquals(await operator.run(1, started), "");
}

async function deploy(operator: Operator): Promise<void> {
  await operator.run(1, `${block("The secret")}cp /usr/share/denamo/denamo.json /etc/denamo`);
  const storage = { ...JSON.parse(block("The first node")).storage, reserve: 0 };
  await operator.configure(1, { partitions: 16, storage });
  for (const machine of [2, 3]) await operator.copyConfiguration(machine, { zone: `rack${machine}` });
  await operator.runOnAll(block("The first node", 1));
  await operator.untilMembers("alive", 3);
  await operator.untilHealthy(operator.members, [3001]);
}

async function backUpUnconfigured(operator: Operator): Promise<void> {
  await operator.run(1, "systemctl start denamo-backup"); // as the timer does
  assertMatch(await operator.run(1, `! { ${block("Nightly backups", 1)}} 2>&1`), /not configured/);
}

async function loseCredentials(operator: Operator): Promise<void> {
  await operator.run(2, `rm ${CREDENTIALS}; ! systemctl start denamo-backup`);
  await operator.run(2, "rm -r /var/lib/denamo-backup; systemctl start denamo-backup");
}

async function grow(operator: Operator): Promise<void> {
  await operator.underLoad(async () => {
    for (const machine of operator.members) {
      await operator.configure(machine, { memory: 1024, staged: true });
      await operator.run(machine, block("Growing from one node per machine"));
      await operator.waitFor(machine, "denamo health");
    }
    await operator.untilMembers("alive", 6);
    await operator.run(1, block("Adding a machine"));
    await operator.untilHealthy();
  });
}

async function backUp(operator: Operator): Promise<void> {
  // A starved member may cause hints, which make a set unsafe. The manual says to repeat the backup then.
  await operator.underLoad(() =>
    until("a safe set", () => operator.runOnAll(block("Nightly backups", 1)), LIMIT_MS)
  );
}

async function setUpBackup(operator: Operator): Promise<void> {
  const variables = block("Nightly backups").replace("s3:https://s3.example", "/shared");
  for (const machine of operator.members) await operator.write(machine, CREDENTIALS, variables);
  await backUp(operator);
}

async function rotateSecret(operator: Operator): Promise<void> {
  const [generate, ...steps] = blocksOf("Changing the secret").filter((text) => !text.includes("user"));
  const secret = await operator.run(1, `{ ${generate}} > /dev/null; cat /etc/denamo/new.secret`);
  await operator.underLoad(async () => {
    for (const step of steps) await until(step, () => operator.run(1, step), LIMIT_MS);
  });
  assertEquals(await operator.runOnAll("cat /etc/denamo/secret/cluster.secret"), [secret, secret, secret]);
}

async function replaceMachine(operator: Operator): Promise<void> {
  const [, setting] = /\*\*Replace `seeds` with `(.*?)`/.exec(OPERATOR_PAGES)!;
  await operator.underLoad(async () => {
    await operator.machines.cutPower(3);
    await operator.install(4);
    await operator.copyConfiguration(4, { zone: "rack3", seeds: undefined, ...JSON.parse(`{${setting}}`) });
    await operator.run(4, block("Setting up the machines", 1));
    await operator.waitFor(4, "[ $(journalctl | grep -c 'denamo: serving on') = 2 ]");
    await operator.untilMembers("down", 2);
    const readiness =
      "exec 3<>/dev/tcp/127.0.0.1/9001; printf 'GET /readyz HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n' >&3";
    assertMatch(await operator.run(4, `${readiness}; head -1 <&3`), / 503 /);
    const output = await operator.run(
      4,
      `exec 2>&1\n${block("Replacing a machine").replace("node4", "node3")}`,
    );
    assertEquals(output.match(/"Ok"/g)?.length, 2, output);
    operator.members = [1, 2, 4];
    const seeds = operator.members.map((machine) => `node${machine}.example:3001`);
    for (const machine of operator.members) await operator.configure(machine, { seeds });
    await operator.untilHealthy();
  });
}

async function bootReplacedMachine(operator: Operator): Promise<void> {
  await operator.machines.boot(3);
  try {
    for (const unit of ["denamo@0", "denamo@1"]) {
      const restarts = `systemctl show -P NRestarts ${unit}`;
      await operator.waitFor(3, `systemctl is-failed ${unit} || [ $(${restarts}) != 0 ]`);
      assertEquals(await operator.run(3, restarts), "0");
    }
  } finally {
    await operator.machines.cutPower(3);
  }
}

async function upgrade(operator: Operator): Promise<void> {
  const [install, restart] = block("With the Debian package").split(/^(?=await_health)/m);
  const failures = await operator.underLoad(async () => {
    for (const machine of operator.members) {
      const before = await operator.run(machine, PIDS);
      await operator.run(machine, `cd /shared/next\n${install}`);
      assertEquals(await operator.run(machine, "dpkg-query --show denamo"), `denamo\t${NEXT_VERSION}`);
      assertEquals(await operator.run(machine, PIDS), before);
      const after = await operator.run(machine, block("Upgrades and rolling restarts") + restart + PIDS);
      assertEquals(new Set(`${before} ${after}`.match(/\d+/g)).size, 4, "both nodes were restarted");
      await operator.untilHealthy([machine]);
    }
  });
  assertEquals(failures, []);
}

async function restore(operator: Operator): Promise<void> {
  const backedUp = Deno.readTextFileSync(operator.acknowledged);
  await backUp(operator);
  const [night] = JSON.parse(await operator.run(4, "denamo-backup restic snapshots --json")).at(-1).tags;
  await operator.runOnAll("systemctl stop denamo@{0..1}; rm -r /var/lib/denamo/data*");
  await operator.runOnAll(
    block("Fetching a nightly backup").replace(/\d{4}-\d\d-\d\d/, night).replace("node3", "node4"),
  );
  const command = `cd /root; NO_COLOR=1 ${block("Restoring the cluster").trim()} --json`;
  for (const output of await operator.runOnAll(command)) {
    const { members, risks, notCompared } = JSON.parse(/\{.*\}/s.exec(output)![0]); // after a progress bar
    assertEquals([members.length, risks, notCompared], [2, [], []]);
  }
  await operator.runOnAll("systemctl start denamo@{0..1}");
  Deno.writeTextFileSync(operator.acknowledged, backedUp);
  await operator.underLoad(() => operator.untilHealthy());
}

async function backUpToTemporaryDirectories(operator: Operator): Promise<void> {
  for (const directory of ["/tmp", "/var/tmp", "/dev/shm"]) {
    assertMatch(await operator.run(1, `! denamo backup ${directory}/x 2>&1`), /ReadWritePaths/);
  }
}

async function uploadToTemporaryDirectory(operator: Operator): Promise<void> {
  await operator.runOnAll(
    `echo RESTIC_REPOSITORY=/var/tmp/repository >> ${CREDENTIALS}
    trap "sed -i /var.tmp/d ${CREDENTIALS}" EXIT
    systemctl start denamo-backup || true # a backup may be unsafe, but is uploaded
    ls /var/tmp/repository/snapshots/*`,
  );
}

/** With a link in place of such a file, root would send the credentials to the node, or overwrite its own files. */
async function plantLinks(operator: Operator): Promise<void> {
  const download = /--all (\S+)/.exec(block("Backup and restore"))![1];
  for (const path of ["/etc/denamo/new.secret", "/etc/denamo/shop.user", download]) {
    const output = await operator.runOnAll(
      `mkdir -p $(dirname ${path}); ! runuser -u denamo -- ln -sT ${CREDENTIALS} ${path} 2>&1`,
    );
    for (const text of output) assertMatch(text, /Permission denied/);
  }
}

/** Stand-ins for the two programs of the backup attack it at the worst moments, and note what they get. */
async function attackBackup(operator: Operator): Promise<void> {
  const asNode = "setpriv --reuid denamo --regid denamo --clear-groups --reset-env";
  const steal = `cat ${CREDENTIALS} /proc/[0-9]*/environ /proc/[0-9]*/fd/*/backup.env`;
  const programs = {
    // A node can run its own code in this command, through Deno's cache.
    denamo: `${steal}; mkdir $2; touch $2/backup.json; ln -s /etc/denamo-backup $2/link`,
    // restic reads through a link if that replaces a directory which restic has just listed.
    restic: `${asNode} ${steal}; [ $1 != backup ] || cat 0/link/backup.env`,
  };
  for (const [name, script] of Object.entries(programs)) {
    const text = `#!/bin/sh\nexec >> /shared/loot 2>&1\n${script}\necho ${name} $1 ran\n`;
    await operator.write(1, `/usr/local/bin/${name}`, text);
  }
  const loot = await operator.run(
    1,
    `chmod +x /usr/local/bin/*; install -m 666 /dev/null /shared/loot
    systemctl start denamo-backup || true # the stand-in lists no earlier backups
    rm /usr/local/bin/*; cat /shared/loot`,
  );
  assertMatch(loot, /denamo backup ran.*restic backup ran/s);
  assertEquals(loot.match(/RESTIC_PASSWORD/g), null);
  await operator.run(1, `! ${asNode} ls /shared/denamo/node1.example`);
}

/** The package has no registry to fall back on, and the other steps do not load these dependencies. */
async function useLazyDependencies(operator: Operator): Promise<void> {
  await operator.machines.run(1, "cd /root; denamo certificate new node1.example");
  const replies = await operator.machines.run(
    1,
    `cd /root; denamo server -p 5001 --http-port 5002 --resp-port 5003 --storage-reserve 0 > log &
    trap "kill $!" EXIT
    until grep -qs 'serving on' log; do sleep 1; done
    exec 3<>/dev/tcp/127.0.0.1/5002 4<>/dev/tcp/127.0.0.1/5003
    printf 'GET / HTTP/1.0\\r\\nHost: localhost:5002\\r\\n\\r\\n' >&3; head -1 <&3
    printf 'EVAL return(6*7) 0\\r\\n' >&4; head -1 <&4`,
  );
  assertMatch(replies, / 200 .*:42/s);
}

async function purge(operator: Operator): Promise<void> {
  const listSettings = "find /etc/denamo /etc/denamo-backup -printf '%p %u %m %s\\n'";
  const listData = "find /var/lib/denamo -printf '%p %u %m %s\\n'";
  const settings = await operator.run(1, listSettings);
  await operator.run(1, "dpkg --remove denamo; ! systemctl is-active denamo@{0..1} denamo-backup.timer");
  const data = await operator.run(1, listData);
  assertMatch(data, /data-1\/node\/\S+ denamo/);
  await operator.run(1, "dpkg --purge denamo; test ! -e /usr/lib/denamo");
  assertEquals([await operator.run(1, listSettings), await operator.run(1, listData)], [settings, data]);
}

Deno.test({
  name: "machines with systemd and the Debian package are operated as the manual says, and lose no write",
  ignore: MAY_SKIP && !(isInstalled("nfpm") && mayBootMachines()),
  async fn(test) {
    assert(mayBootMachines(), "this test needs DEBIAN_ROOT, ip, namespaces and a writable cgroup2");
    using _lock = await lockCpu();
    using scratch = new Scratch();
    await using machines = new SystemdMachines(scratch.path);
    const operator = new Operator(machines);
    type Action = (operator: Operator) => Promise<unknown>;
    const check = (name: string, action: Action) =>
      test.step(name, async () => {
        await action(operator);
      });
    /** Unlike a check, a step ends the test if it fails, because the rest depends on it. */
    const step = async (name: string, action: Action) => {
      if (!await check(name, action)) throw new Error(await machines.readJournals());
    };

    await step("installing starts and enables nothing", install);
    await check("certificates, the dashboard and Lua work offline", useLazyDependencies);
    await step("three machines form a cluster", deploy);
    await check("without backup.env, the manual's command fails, but the timer does not", backUpUnconfigured);
    await check(
      "the journal calls the program denamo",
      () => operator.run(1, "journalctl -t denamo | grep serving"),
    );
    await check("a node refuses a backup that would vanish when it stops", backUpToTemporaryDirectories);
    await step("each machine grows to two nodes", grow);
    await step("one file turns the nightly backup on", setUpBackup);
    await step("the secret is rotated", rotateSecret);
    await step("a machine at a new address is not ready until it replaces the lost one", replaceMachine);
    await check(
      "the new machine has its backup scheduled",
      () => operator.run(4, "systemctl is-active denamo-backup.timer"),
    );
    await check("replaced nodes that boot again are not restarted", bootReplacedMachine);
    await step("the secret is rotated again", rotateSecret);
    await step("an upgrade restarts nothing, and the rolling restart fails no call", upgrade);
    await step("the cluster is restored from a nightly backup that includes the new machine", restore);
    await check(
      "a node gets the backup's credentials neither from files, nor from /proc, nor by links",
      attackBackup,
    );
    await check("a node cannot plant links where the manual has root read and write", plantLinks);
    await check("a repository in /var/tmp outlives the backup's service", uploadToTemporaryDirectory);
    await check("the backup fails if backup.env disappears, until it is turned off", loseCredentials);
    await check("removing and purging keep the data, the secret and the credentials", purge);
  },
});

Deno.test({
  name: "a release packages each Linux binary unchanged for its architecture, with notices and checksums",
  ignore: MAY_SKIP && !(isInstalled("nfpm") && isInstalled("dpkg-deb")),
  async fn() {
    using scratch = new Scratch();
    const shell = (script: string) => outputOf(scratch.path, "sh", "-ec", script);
    await shell(
      "echo amd64 > denamo-linux-x64; echo arm64 > denamo-linux-arm64; sha256sum denamo-* > SHA256SUMS",
    );
    await assertRejects(() => buildAllPackages(scratch.path, undefined), Error, "DEB_MAINTAINER");
    const maintainer = "ann <ann@users.noreply.github.com>";
    await buildAllPackages(scratch.path, maintainer);
    assertEquals((await shell("dpkg-deb --field denamo-amd64.deb Maintainer")).trim(), maintainer);
    assertEquals((await shell("sha256sum --check SHA256SUMS")).match(/OK/g)?.length, 4);
    for (const architecture of ["amd64", "arm64"]) {
      const output = await shell(
        `dpkg-deb --field denamo-${architecture}.deb Architecture
        dpkg-deb --extract denamo-${architecture}.deb ${architecture}; cd ${architecture}/usr
        test -s share/denamo/alerts.yaml; test -s share/denamo/grafana.json
        test -x bin/denamo; test ! -e lib/denamo; cat bin/denamo share/doc/denamo/copyright`,
      );
      assert(output.startsWith(`${architecture}\n${architecture}\n== denamo ==`), output);
    }
  },
});
