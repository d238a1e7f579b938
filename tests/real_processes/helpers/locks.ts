/** Keeps tests that would disturb each other from running at the same time, even in different processes. */

import { tmpdir } from "node:os";

/** Waits until no other test runs `denamo demo`. Two demos that start together would choose the same ports. */
export function lockDemoPorts(): Promise<Disposable> {
  return lock("demo-ports");
}

/**
 * Keeps the systemd machines and a large cluster under Wine apart from tests that saturate a cluster and still expect
 * no error.
 *
 * Linux may divide the CPU among sessions instead of processes (sched(7), "The autogroup feature"). Each systemd
 * service has its own session, while all processes of the other tests share one. So the machines can starve those
 * tests' nodes until calls time out and Redis connections are closed.
 */
export function lockCpu(): Promise<Disposable> {
  return lock("cpu");
}

async function lock(name: string): Promise<Disposable> {
  const path = `${tmpdir()}/denamo-${name}-${Deno.env.get("USER") ?? "any"}`;
  const file = Deno.openSync(path, { write: true, create: true });
  await file.lock(true); // closing the file unlocks it
  return file;
}
