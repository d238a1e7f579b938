/**
 * Builds the `denamo server` commands that are suggested to operators. Such a command must work unchanged on the
 * machine that the advice names. So it has the node's address, the cluster's secret file, and the settings that all
 * members must share.
 *
 * A node with a configuration file suggests settings instead of a command. Such a node probably runs as a service, and
 * a pasted command would run as root, outside the service's sandbox, and without blocking the signal that opens Deno's
 * debugger.
 */

import type { Member, Ring } from "../dynamo/ring/ring.ts";
import { isLoopback, isWildcard } from "../../storage/env/address.ts";
import { shellWord } from "../../storage/util/shell_word.ts";
import { describeMachine, nextAddress, run, runOn, split } from "./advice.ts";
import type { Help } from "../admin_rules/health_report.ts";

/**
 * Flags of `denamo server`. Maps each flag's name, without the leading dashes, to its value as a person would type it.
 */
export type ServerFlags = Readonly<Record<string, string>>;

/** The node that gives the advice. `flags` are its settings that differ from the defaults, and `config-path`. */
export interface Adviser {
  readonly address: string;
  readonly flags: ServerFlags;
  readonly ring: Pick<Ring, "members">;
}

/** The flags that a new node inherits unchanged from the advising node. */
const SHARED = /^(secret-path|cluster|partitions|quorum-.*|heartbeat-.*|storage-(engine|sync))$/;

/** The placeholder in a suggested command for the host name of a new machine, which this node cannot know. */
const NEW_HOST = "NEW-HOST";

/** Returns the flags with which the advising node can be restarted. */
export function ownFlags({ address, flags }: Pick<Adviser, "address" | "flags">): ServerFlags {
  // Take the port from the node's address, because it may have been started with port 0. With `advertise`, use the
  // configured port instead, because the advertised one may be a forwarded port.
  return { ...flags, port: flags.advertise === undefined ? split(address).port : flags.port ?? "3001" };
}

/** Advises restarting the advising node with the flags in `changes`. Adds `seed` as its seed if it has none. */
export function adviseRestart(adviser: Adviser, seed: string, changes: ServerFlags, purpose: string): Help {
  const { address } = adviser, before = ownFlags(adviser);
  const flags: Record<string, string> = { seeds: seed, ...before, ...changes };
  // Lower R and W to N if necessary, because a node refuses larger values. Both are 2 by default.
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
 * Advises starting another node on a free port of the advising node's machine, since no new machine is known. With
 * `joins`, the new node joins automatically; otherwise it waits for a command. The machine's name is appended to
 * `purpose`.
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

/** Advises adding a node on a new machine. The command has a placeholder for the machine's name, which is unknown. */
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

/**
 * Like {@link startFurtherNode}, for an advising node that uses a configuration file. Suggests a new machine, unless
 * the advising node has a loopback address.
 */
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
  // Suggest the same storage path on another machine, which is probably set up like this one. On the same machine, the
  // node on each port needs its own directory.
  const directory = path && siblingDirectory(path, Number(split(own).port), Number(port));
  const place: ServerFlags = host === "127.0.0.1"
    ? {}
    : { host: isWildcard(flags.host ?? host) ? flags.host! : host, advertise: address };
  return serverCommand({
    port,
    ...place,
    ...more,
    ...Object.fromEntries(Object.entries(flags).filter(([name]) => SHARED.test(name))),
    ...clientPortFlags({ address: own, flags }, address),
    ...zone !== "default" && { zone },
    ...directory !== undefined && !isLoopback(host) && { "storage-path": directory },
  });
}

/** The flags of the Redis and HTTP ports, except for the addresses that lead to one particular node. */
const CLIENT_PORTS = /^(resp|http)-(?!advertise$|url$)/;

/**
 * Returns the flags with which a new node at `address` serves Redis and HTTP as the advising node does. The ports are
 * shifted by as much as the native port, as `--node-number` shifts them.
 */
function clientPortFlags(
  { address: own, flags }: Pick<Adviser, "address" | "flags">,
  address: string,
): ServerFlags {
  const { host, port } = split(address);
  const offset = Number(port) - Number(split(own).port);
  const isSameMachine = host === split(own).host;
  const taken = isSameMachine
    ? [split(own).port, port, flags["resp-port"], flags["http-port"]].map(Number)
    : [];
  const adapt = (name: string, value: string) => {
    if (name.endsWith("-host")) return isSameMachine || isLoopback(value) || isWildcard(value) ? value : host;
    if (!name.endsWith("-port") || value === "0") return value;
    let shifted = Number(value) + offset;
    if (shifted > 65_535) shifted = Number(value) - offset;
    while (taken.includes(shifted)) shifted++;
    taken.push(shifted);
    return String(shifted);
  };
  const inherited = Object.entries(flags).filter(([name]) => CLIENT_PORTS.test(name));
  return Object.fromEntries(inherited.map(([name, value]) => [name, adapt(name, value)]));
}

/** Returns the directory of the node at `port`, as `--node-number` names it. The node at `ownPort` uses `path`. */
function siblingDirectory(path: string, ownPort: number, port: number): string {
  if (port === ownPort) return path;
  const [, first, ownNumber = "0"] = /^(.*?)(?:-([1-9]\d*))?\/*$/s.exec(path)!;
  const number = Number(ownNumber) + port - ownPort;
  return number === 0 ? first! : `${first}-${number > 0 ? number : port}`;
}

/**
 * The flags that are dropped for a trial restore, because they would make applications and monitoring mistake the trial
 * node for a production node.
 */
const PRODUCTION_ONLY = /^(resp|http|tracing)-/;

/** In a trial restore, the ports are offset from the production ports by a multiple of this number. */
const TRIAL_PORT_STRIDE = 1_000;

/**
 * Returns the flags that start a restored member for a trial, alongside the production cluster. `flags` are the
 * member's own, and `production` lists the addresses of all members. All ports are shifted by the same offset, so that
 * the commands printed on different machines are consistent.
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
