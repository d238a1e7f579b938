/**
 * Allocates TCP ports for the processes that tests start.
 *
 * An allocated port is unbound until its node has started, and while its node is down, so a port that is free now may
 * belong to another test. All tests on this machine therefore allocate ports from one counter in a shared file. A port
 * is reused only after {@link PORT_COUNT} other ports.
 */

import { tmpdir } from "node:os";

/**
 * The ports are below the fixed ones of `tests/real_processes/command_line/deno_tasks_test.ts`, and below those of
 * outgoing connections.
 */
const FIRST = 10_000;
/** The ports just above a port stay unused, because `denamo cluster` counts upwards from its port. */
const STRIDE = 5;
/** How many different ports the counter gives. */
const PORT_COUNT = 2_000;
/** `fetch` and browsers refuse this port (Fetch Standard, "Port blocking"). */
const BLOCKED_PORT = 10_080;

/** Find free ports of 127.0.0.1 that no other test has got. Throws if all ports are in use. */
export function freePorts(count: number): number[] {
  const path = `${tmpdir()}/denamo-ports-${Deno.env.get("USER") ?? "any"}`;
  using counter = Deno.openSync(path, { read: true, write: true, create: true });
  counter.lockSync(true); // closing the file unlocks it
  // A new counter starts anywhere, because containers may share their ports without sharing their files.
  const cursor = Uint32Array.of(Math.random() * PORT_COUNT);
  const bytes = new Uint8Array(cursor.buffer);
  counter.readSync(bytes);
  const ports: number[] = [];
  for (let left = PORT_COUNT; ports.length < count; left--) {
    if (left === 0) throw new Error(`fewer than ${count} ports are free`);
    cursor[0] = (cursor[0]! + 1) % PORT_COUNT;
    const port = FIRST + STRIDE * cursor[0];
    if (port !== BLOCKED_PORT && isFree(port)) ports.push(port);
  }
  counter.seekSync(0, Deno.SeekMode.Start);
  counter.writeSync(bytes);
  return ports;
}

function isFree(port: number): boolean {
  try {
    Deno.listen({ hostname: "127.0.0.1", port }).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AddrInUse) return false;
    throw error;
  }
}
