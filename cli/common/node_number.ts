/** Derives the settings of each node on a machine from one shared configuration, which describes node number 0. */

import { defaultDirectory } from "../../actors/node/settings.ts";
import { SETTINGS } from "../../actors/node/settings_table.ts";
import { formatAddress, parseAddress } from "../../storage/env/address.ts";
import type { Config } from "./config.ts";
import * as kind from "./kinds.ts";

export const NODE_NUMBER = kind.integer(0, 255);

const LISTENING = ["port", "http.port", "resp.port"] as const;
const ADVERTISED = ["advertise", "resp.advertise"] as const;
const MAX_PORT = 65_535;

/** Returns the settings of the node with this number. They are valid only if the returned `problems` list is empty. */
export function numberedConfig(first: Config, number: number): { config: Config; problems: string[] } {
  if (number === 0) return { config: first, problems: [] };
  const listening = LISTENING.flatMap((path) => first[path] === undefined ? [] : { path, port: first[path] });
  const advertised = ADVERTISED.flatMap((path) =>
    first[path] === undefined ? [] : { path, ...parseAddress(first[path])! }
  );
  const problems = [...portProblems(listening, number), ...portProblems(advertised, number)];
  if (first.zone === SETTINGS.zone.byDefault) {
    problems.push(
      `zone: node ${number} needs one, such as the machine's name, to keep replicas on different machines`,
    );
  }
  if (first.memory === undefined) {
    problems.push(
      `memory: node ${number} needs this setting (MiB per node): the default assumes one node per machine`,
    );
  }
  const directory = first["storage.path"]?.replace(/[/\\]+$/, "");
  if (directory !== undefined && /(^|[/\\:])\.{0,2}$/.test(directory)) {
    problems.push(`storage.path: must end in a name, to which node ${number} appends "-${number}"`);
  }
  const config = {
    ...first,
    mayBootstrap: false,
    ...Object.fromEntries(listening.map(({ path, port }) => [path, port + number])),
    ...Object.fromEntries(
      advertised.map(({ path, host, port }) => [path, formatAddress({ host, port: port + number })]),
    ),
    "storage.path": directory === undefined
      ? defaultDirectory(first.port + number)
      : `${directory}-${number}`,
  };
  return { config, problems };
}

/**
 * Returns an error message for each port of node `number` that is out of range, or collides with a port of a
 * lower-numbered node. `ports` are the ports of node 0, to which each node adds its number.
 */
function portProblems(ports: readonly { path: string; port: number }[], number: number): string[] {
  return ports.flatMap(({ path, port }) => {
    if (port === 0) return `${path}: node ${number} needs a fixed port to add its number to, not 0`;
    const own = port + number;
    const start = `${path}: node ${number} would use port ${own}`;
    if (own > MAX_PORT) return `${start}, but the highest port is ${MAX_PORT}`;
    return ports.filter((other) => other.port > port && other.port <= own).map((other) =>
      `${start}, which is ${other.path} of node ${own - other.port}; set the two at least ${number + 1} apart`
    );
  });
}
