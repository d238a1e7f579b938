/**
 * Provides several hosts on this machine, each with its own IP address. Each host is a network namespace, and a virtual
 * switch connects them. This requires Linux and root.
 */

import { denoRun, Running } from "./harness.ts";

/** A random number for names and addresses, so that test files that run at the same time do not use the same ones. */
const NUMBER = Math.floor(Math.random() * 50 * 256);
const NET = `10.${200 + (NUMBER >> 8)}.${NUMBER % 256}`;
const NAME = `dn${NUMBER}`;
const SWITCH = `${NAME}-sw`;

function ip(...args: string[]): void {
  const { success, stderr } = new Deno.Command("ip", { args }).outputSync();
  if (!success) throw new Error(`ip ${args.join(" ")}: ${new TextDecoder().decode(stderr)}`);
}

/** Whether this process may create hosts. */
export function mayMakeHosts(): boolean {
  if (Deno.build.os !== "linux") return false;
  try {
    ip("netns", "add", `${NAME}-probe`);
    ip("netns", "del", `${NAME}-probe`);
    return true;
  } catch {
    return false; // not root, or there is no such program
  }
}

/** Several hosts. They can reach each other, and the tests can reach them. */
export class Hosts implements Disposable {
  /** @param count the number of hosts; they are numbered from 1 */
  constructor(readonly count: number) {
    ip("link", "add", SWITCH, "type", "bridge");
    ip("addr", "add", `${NET}.254/24`, "dev", SWITCH);
    ip("link", "set", SWITCH, "up");
    for (let host = 1; host <= count; host++) {
      const name = `${NAME}-${host}`;
      ip("netns", "add", name);
      ip("link", "add", `${NAME}-p${host}`, "type", "veth", "peer", "name", "eth0", "netns", name);
      ip("link", "set", `${NAME}-p${host}`, "master", SWITCH, "up");
      ip("-n", name, "link", "set", "lo", "up");
      ip("-n", name, "addr", "add", `${this.address(host)}/24`, "dev", "eth0");
      ip("-n", name, "link", "set", "eth0", "up");
    }
  }

  /** The first address of a host. */
  address(host: number): string {
    return `${NET}.${host}`;
  }

  /** Disconnect a host from the network, or connect it again. */
  setConnected(host: number, isConnected: boolean): void {
    ip("link", "set", `${NAME}-p${host}`, isConnected ? "up" : "down");
  }

  /** Give a host another address. Returns the new address. */
  move(host: number): string {
    const address = `${NET}.${host + 100}`;
    ip("-n", `${NAME}-${host}`, "addr", "flush", "dev", "eth0");
    ip("-n", `${NAME}-${host}`, "addr", "add", `${address}/24`, "dev", "eth0");
    return address;
  }

  /** Start `denamo`, or another program of the repository, on a host. It runs until the test stops it. */
  run(host: number, args: readonly string[], program?: string): Running {
    return this.#execute(host, [Deno.execPath(), ...denoRun(program), ...args]);
  }

  /** Run a shell script on a host. In it, `denamo` runs the source of this repository. It ends at the first error. */
  shell(host: number, lines: string): Running {
    const program = [Deno.execPath(), ...denoRun()].map((word) => `"${word}"`).join(" ");
    const script = lines.replace(/^(env \S+ )?denamo server/m, "exec $& --stop-with-input")
      .replace(/^(exec )?(env \S+ )?denamo /gm, `$1$2${program} `);
    return this.#execute(host, ["sh", "-ec", script]);
  }

  #execute(host: number, command: readonly string[]): Running {
    return new Running({ program: "ip", args: ["netns", "exec", `${NAME}-${host}`, ...command] });
  }

  /** Remove the hosts and the switch. */
  [Symbol.dispose](): void {
    for (let host = 1; host <= this.count; host++) ip("netns", "del", `${NAME}-${host}`);
    ip("link", "del", SWITCH);
  }
}
