/** Validates the options of a node. A program in JavaScript, or one that reads them from a file, can pass anything. */

import { ENGINES } from "../../storage/engine/engines.ts";
import { CONFLICT_POLICIES } from "../dynamo/object/conflicts.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import {
  exact,
  flag,
  integer,
  list,
  oneOf,
  optional,
  real,
  type Schema,
  SchemaError,
} from "../../storage/util/schema.ts";
import type { NodeOptions } from "./options.ts";

/** A schema for each option of `T`. So the compiler reports an option that is missing here. */
type NodeSchemas<T> = Record<keyof NonNullable<T>, Schema<unknown>> & Record<string, Schema<unknown>>;

/** A record with no other fields than `schemas`. Each of them may be absent. */
function group<T>(schemas: NodeSchemas<T>): Schema<unknown> {
  return exact(Object.fromEntries(Object.entries(schemas).map(([name, schema]) => [name, optional(schema)])));
}

/** For an option whose value is checked where it is used, with an error that says more. */
const checkedLater: Schema<unknown> = (value) => value;

const string: Schema<string> = (value, path) => {
  if (typeof value === "string") return value;
  throw new SchemaError(path, "text", value);
};

const sync: Schema<unknown> = (value, path) =>
  (typeof value === "string" ? oneOf("always", "never") : exact({ intervalMs: integer(1) }))(value, path);

const replicas = integer(1, LIMITS.replicas);
const port = integer(0, 65_535);

const OPTIONS = group<NodeOptions>({
  host: string,
  secrets: list(string, Infinity),
  secretPath: string,
  port,
  advertise: string,
  cluster: string,
  seeds: list(string, Infinity),
  zone: string,
  weight: real(0, Number.MAX_VALUE),
  partitions: checkedLater,
  conflicts: oneOf(...CONFLICT_POLICIES),
  quorum: group<NodeOptions["quorum"]>({ n: replicas, r: replicas, w: replicas, sloppy: flag }),
  heartbeat: group<NodeOptions["heartbeat"]>({ fanout: integer(1), interval: integer(1) }),
  storage: group<NodeOptions["storage"]>({
    engine: oneOf(...ENGINES),
    path: string,
    sync,
    persist: flag,
    reserveBytes: integer(0),
  }),
  memoryBytes: integer(LIMITS.minMemoryBytes, LIMITS.maxMemoryBytes),
  resp: group<NodeOptions["resp"]>({
    port,
    host: string,
    certificate: string,
    key: string,
    plaintext: flag,
    ordered: flag,
    cluster: flag,
  }),
  http: group<NodeOptions["http"]>({
    port,
    host: string,
    url: string,
    certificate: string,
    key: string,
    authority: string,
  }),
  tracing: group<NodeOptions["tracing"]>({ endpoint: string, sample: checkedLater }),
  logLevel: oneOf("debug", "info", "warn", "error", "silent"),
  logFormat: oneOf("text", "json"),
  flags: checkedLater,
});

/** @throws {RangeError} if an option is unknown, or its value is not of the right kind */
export function validateOptions(options: NodeOptions): void {
  try {
    OPTIONS({ ...options }, "");
  } catch (error) {
    throw error instanceof SchemaError ? new RangeError(error.message) : error;
  }
}
