/**
 * Builds the `denamo server` commands of advice. Such a command must work as it stands on the machine that the advice
 * names. So it has the node's address, the cluster's secret file, and the settings that all members must share.
 *
 * A node with a configuration file names settings instead. It probably runs as a service, and a pasted command would
 * run as root, outside the service's sandbox, and without blocking the signal that opens Deno's debugger.
 */

import type { Member, Ring } from "../dynamo/ring/ring.ts";
import { isLoopback, isWildcard } from "../../storage/env/address.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { describeMachine, nextAddress, run, runOn, split } from "./advice.ts";
import type { Help } from "../admin_rules/health_report.ts";

/** Flags of `denamo server`: the value as a person types it, by the flag's name without dashes. */
export type ServerFlags = Readonly<Record<string, string>>;

/** The node that gives the advice. `flags` are its settings that differ from the defaults, and `config-path`. */
export interface Adviser {
  readonly address: string;
  readonly flags: ServerFlags;
  readonly ring: Pick<Ring, "members">;
}

/** The flags that a new node takes over from the adviser. The others concern one machine or one process. */
const SHARED = /^(secret-path|cluster|partitions|quorum-.*|heartbeat-.*|storage-(engine|sync))$/;

/** The placeholder for the name of a machine that the adviser cannot know. */
const NEW_HOST = "NEW-HOST";

/** The flags with which the adviser can be started again. */
export function ownFlags({ address, flags }: Pick<Adviser, "address" | "flags">): ServerFlags {
  // The node may have been started with port 0, and its advertised port may be a forwarded one.
  return { ...flags, port: flags.advertise === undefined ? split(address).port : flags.port ?? "3001" };
}

/** Advises to start the adviser again with `changes`. It gets `seed` if it has no seeds. */
export function adviseRestart(adviser: Adviser, seed: string, changes: ServerFlags, purpose: string): Help {
  const { address } = adviser, before = ownFlags(adviser);
  const flags: Record<string, string> = { seeds: seed, ...before, ...changes };
  // A node refuses an R or W that is larger than N. Both are 2 by default.
  for (const name of ["quorum-r", "quorum-w"]) {
    if (Number(flags[name] ?? 2) > Number(flags["quorum-n"] ?? Infinity)) flags[name] = flags["quorum-n"]!;
  }
  const file = flags["config-path"];
  if (file === undefined) return runOn(address, serverCommand(flags), purpose);
  const edits = Object.entries(flags).filter(([name, value]) => value !== before[name])
    .map(([name, value]) => `${name.replace("-", ".")} to ${value}`);
  return run(
    "health",
    address,
    `${purpose} (set ${edits.join(", ")} in ${file}${describeMachine(address)}); then check it with`,
  );
}

/**
 * Advises to start a further node, at a free port of a member's machine: the adviser knows no other machine. With
 * `joins`, the node joins by itself; otherwise it waits for a command. `purpose` is followed by the machine's name.
 */
export function startFurtherNode(
  adviser: Adviser,
  seeds: readonly string[],
  joins: boolean,
  purpose: string,
) {
  if ("config-path" in adviser.flags) return setUpNode(adviser, seeds, joins, purpose);
  const { members } = adviser.ring;
  const address = nextAddress(adviser.address, members, seeds);
  const zone = members.find((member) => member.address === adviser.address)?.zone ?? "default";
  const command = emptyNodeCommand(
    adviser,
    { address, zone },
    joins ? { seeds: adviser.address } : { "may-bootstrap": "false" },
  );
  const elsewhere = isLoopback(split(address).host)
    ? ""
    : " (on another machine, use its name and zone instead)";
  return { address, help: { purpose: purpose + describeMachine(address) + elsewhere, command } };
}

/** Advises to add a node on a machine that the adviser cannot know. The command has a placeholder for its name. */
export function startOnNewMachine(adviser: Adviser, purpose: string): Help {
  if ("config-path" in adviser.flags) return setUpNode(adviser, [], true, purpose).help;
  const hasZones = adviser.ring.members.some(({ zone }) => zone !== "default");
  const member = {
    address: `${NEW_HOST}:${split(adviser.address).port}`,
    zone: hasZones ? NEW_HOST : "default",
  };
  return {
    purpose: `${purpose} on a new machine (replace ${NEW_HOST} with its name)`,
    command: emptyNodeCommand(adviser, member, { seeds: adviser.address }),
  };
}

/** Like {@link startFurtherNode}, for an adviser with a configuration file. */
function setUpNode(
  { address: own, ring }: Adviser,
  seeds: readonly string[],
  joins: boolean,
  purpose: string,
) {
  const { host, port } = split(own);
  const address = isLoopback(host) ? nextAddress(own, ring.members, seeds) : `${NEW_HOST}:${port}`;
  const settings = joins
    ? `with ${own} among its seeds`
    : "but without seeds and with mayBootstrap set to false";
  const text = `${purpose} at ${address}, set up like the other nodes, ${settings}; then check it with`;
  return { address, help: run("ping", address, text) };
}

function emptyNodeCommand(
  { address: own, flags }: Adviser,
  { address, zone }: Pick<Member, "address" | "zone">,
  more: ServerFlags,
): string {
  const { host, port } = split(address);
  const path = flags["storage-path"];
  // Another machine is probably set up like this one. On the same machine, each port needs a directory of its own.
  const directory = path && siblingDirectory(path, Number(split(own).port), Number(port));
  const place: ServerFlags = host === "127.0.0.1"
    ? {}
    : { host: isWildcard(flags.host ?? host) ? flags.host! : host, advertise: address };
  return serverCommand({
    port,
    ...place,
    ...more,
    ...Object.fromEntries(Object.entries(flags).filter(([name]) => SHARED.test(name))),
    ...zone !== "default" && { zone },
    ...directory !== undefined && !isLoopback(host) && { "storage-path": directory },
  });
}

/** Returns the directory of the node at `port`, as `--node-number` names it. The node at `ownPort` uses `path`. */
function siblingDirectory(path: string, ownPort: number, port: number): string {
  if (port === ownPort) return path;
  const [, first, ownNumber = "0"] = /^(.*?)(?:-([1-9]\d*))?\/*$/s.exec(path)!;
  const number = Number(ownNumber) + port - ownPort;
  return number === 0 ? first! : `${first}-${number > 0 ? number : port}`;
}

/** The flags by which applications and monitoring would take the node of a trial for production. */
const PRODUCTION_ONLY = /^(resp|http|tracing)-/;

/** The ports of a trial differ from those of production by a multiple of this number. */
const TRIAL_PORT_STRIDE = 1_000;

/**
 * Returns the flags that start a restored member for a trial, beside production. `flags` are the member's own, and
 * `production` are the addresses of all members. All ports move by the same distance, so the commands that different
 * machines print fit together.
 */
export function trialFlags(flags: ServerFlags, production: readonly string[]): ServerFlags {
  let distance = TRIAL_PORT_STRIDE;
  const move = (portOrAddress: string) =>
    portOrAddress.replace(/\d+$/, (text) => {
      const port = Number(text);
      return String(port + distance > 65_535 ? port - distance : port + distance);
    });
  while (production.some((address) => production.includes(move(address)))) distance += TRIAL_PORT_STRIDE;
  return {
    ...Object.fromEntries(Object.entries(flags).filter(([name]) => !PRODUCTION_ONLY.test(name))),
    ...flags.port !== undefined && { port: move(flags.port) },
    ...flags.advertise !== undefined && { advertise: move(flags.advertise) },
    seeds: production.map(move).join(","),
  };
}

/** Writes flags as a command for a shell. */
export function serverCommand({ port, ...others }: ServerFlags): string {
  const words = Object.entries(others).flatMap(([name, value]) => [`--${name}`, value]);
  return ["denamo", "server", ...port === undefined ? [] : ["-p", port], ...words].map(shellWord).join(" ");
}
