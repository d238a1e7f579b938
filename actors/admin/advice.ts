/** Builds advice for operators. A piece of advice is a command that helps with a problem, and a text that says why. */

import type { Member } from "../dynamo/ring/ring.ts";
import { isLoopback } from "../../storage/env/address.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import type { Help } from "../admin_rules/health_report.ts";

/** Commands connect to this host if they get no `--host`. */
const DEFAULT_HOST = "127.0.0.1";

export function run(command: string, address: string, purpose: string): Help {
  return { purpose, command: `denamo ${command} ${flagsFor(address)}` };
}

/** Returns the advice to restart the member at `address`. `name` is what the advice calls the member. */
export function startAgain(address: string, name = "it"): Help {
  const purpose = `start ${name} again (if its process hangs, kill it first); then check it with`;
  return run("health", address, purpose);
}

export function follow(address: string): Help {
  return run("status", address, "no action needed; to check progress");
}

/** Returns the advice to run `restore-votes`, and says when that is safe. `condition` is put before the text. */
export function restoreVotes(address: string, condition = ""): Help {
  const purpose =
    "make sure that all members are up and that no other node of this cluster is left, not even one " +
    "that joined after the backups or copies were made; then let all members vote again on membership changes";
  return run("restore-votes", address, condition + purpose);
}

export function resume(address: string): Help {
  return run("background --resume", address, "resume background work");
}

export function replaceAt(old: string, successor: string, known: string, purpose: string): Help {
  return {
    purpose,
    command: `denamo replace ${shellWord(old)} ${flagsFor(successor)} --known-cluster-node ${
      shellWord(known)
    }`,
  };
}

/**
 * Returns ` on HOST` for use in a message. Empty for a loopback address, because the cluster then has only one machine.
 */
export function describeMachine(address: string): string {
  const { host } = split(address);
  return isLoopback(host) ? "" : ` on ${host}`;
}

/**
 * Returns advice for a command that must run on the machine of `address`. The text names that machine, because the
 * dashboard also shows the advice elsewhere.
 */
export function runOn(address: string, command: string, purpose: string): Help {
  const machine = describeMachine(address).trimStart();
  return { purpose: machine === "" ? purpose : `${machine}, ${purpose}`, command };
}

/** The flags that select a node: `-p 3001`, or `--host 10.0.0.2 -p 3001`. */
export function flagsFor(address: string): string {
  const { host, port } = split(address);
  return host === DEFAULT_HOST ? `-p ${port}` : `--host ${shellWord(host)} -p ${port}`;
}

/**
 * Suggests an address for a new node: the host of `own`, with a port that is not used by any seed or by a member on
 * that host.
 */
export function nextAddress(own: string, members: readonly Member[], seeds: readonly string[]): string {
  const { host } = split(own);
  const there = members.map(({ address }) => split(address)).filter((address) => address.host === host);
  // Avoid the ports of all seeds, whatever their host: a different host name may still mean the same machine.
  const taken = [split(own), ...there, ...seeds.map(split)].map(({ port }) => Number(port));
  let port = Math.min(Math.max(...taken) + 1, 65_535);
  while (taken.includes(port)) port--;
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

export function split(address: string): { readonly host: string; readonly port: string } {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon).replace(/^\[|\]$/g, ""), port: address.slice(colon + 1) };
}

export function counted(many: number, noun: string): string {
  return `${many} ${noun}${many === 1 ? "" : "s"}`;
}

export function are(many: number): string {
  return many === 1 ? "is" : "are";
}
