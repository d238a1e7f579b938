/**
 * Provides containers that boot Debian with a real systemd. They are named `node1.example` and so on, and can reach
 * only each other. Their virtual switch also has its own namespaces, so the host's network and mounts are unaffected.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { isInstalled, Running, runs, until } from "../harness.ts";

/** The time limit of a script or a wait. It is generous, because other tests may starve the machines. */
export const LIMIT_MS = 600_000;

/** Whether this process may create namespaces and cgroups, and has the Debian that `.ci/tools` installs. */
export function mayBootMachines(): boolean {
  const probe = 'test -w "$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)"';
  return Deno.env.has("DEBIAN_ROOT") && isInstalled("ip") &&
    runs("unshare", ["--mount", "--net", "--pid", "--cgroup", "--fork", "sh", "-c", probe]);
}

/** The layers are in memory, because the folder may itself be on an overlay, as in a container. */
const SWITCH = `
  mkdir -p layers shared
  mount -t tmpfs layers layers
  echo 127.0.0.1 localhost > hosts
  for n in $(seq 9); do echo 10.79.0.$n node$n.example; done >> hosts
  mount --bind hosts /etc/hosts
  ip link set lo up
  ip link add switch address 02:00:00:00:01:00 type bridge
  ip address add 10.79.0.100/24 dev switch
  ip link set switch up
  echo ready
  read line`;

/** Up to nine machines, numbered from 1. They all see the subfolder `shared` as `/shared`. */
export class SystemdMachines implements AsyncDisposable {
  readonly #switch: Running;
  readonly #booted = new Map<number, { power: Running; pid: string }>();

  constructor(readonly folder: string) {
    this.#switch = new Running({
      program: "unshare",
      args: ["--mount", "--net", "sh", "-ec", SWITCH],
      cwd: folder,
    });
  }

  /** Starts a program of this machine in the network of the others. */
  async spawn(...command: string[]): Promise<Running> {
    await this.#switch.said(/^ready$/);
    const args = ["--target", `${this.#switch.pid}`, "--mount", "--net", ...command];
    return new Running({ program: "nsenter", args });
  }

  /** Boots a machine, with the disk that it had before, if any. */
  async boot(machine: number): Promise<void> {
    const power = await this.spawn("bash", `${import.meta.dirname}/boot.sh`, this.folder, `${machine}`);
    try {
      const [, pid] = await power.said(/^pid (\d+)$/);
      this.#booted.set(machine, { power, pid: pid! });
    } catch (cause) {
      power.signal("SIGTERM");
      await power.ended;
      throw new Error(`machine ${machine} did not boot: ${power.err.join("\n")}`, { cause });
    }
    await until("systemd", () => this.run(machine, "systemctl is-active multi-user.target"), LIMIT_MS);
  }

  async cutPower(machine: number): Promise<void> {
    const { power } = this.#booted.get(machine)!;
    this.#booted.delete(machine);
    await power.type("");
    await power.ended;
  }

  /** Runs a script as root in Bash, up to its first error. Returns its output. Throws if it fails or takes too long. */
  async run(machine: number, script: string): Promise<string> {
    const enter = ["--target", this.#booted.get(machine)!.pid, "--mount", "--net", "--pid", "--uts", "--ipc"];
    const environment = ["env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/bin:/usr/sbin"];
    const bash = ["timeout", `${LIMIT_MS / 1000}`, "bash", "-ec", `exec </dev/null\n${script}`];
    const shell = new Running({ program: "nsenter", args: [...enter, ...environment, ...bash] });
    const code = await shell.ended;
    assertEquals(code, 0, [`on machine ${machine}:`, script, ...shell.out, ...shell.err].join("\n"));
    return shell.out.join("\n");
  }

  /** The last lines that denamo's units have logged on each running machine. */
  async readJournals(): Promise<string> {
    const journals = this.#booted.keys().map((machine) => this.run(machine, "journalctl -n 25 -u 'denamo*'"));
    return (await Promise.all(journals)).join("\n\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#booted.keys()].map((machine) => this.cutPower(machine)));
    await this.#switch.kill();
  }
}
