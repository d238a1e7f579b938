/** Makes a `node:net` or `node:http` server listen again if it has stopped accepting connections. */

import type { ListenOptions, Server } from "node:net";
import type { Network } from "../../storage/env/environment.ts";
import { RealClock } from "../../storage/env/real/clock.ts";
import { spareDescriptors } from "../../storage/env/real/descriptors.ts";
import { resumeAccepting } from "./deno_internals.ts";

/** After this long without a new connection, the process connects to itself to test that its server still works. */
const QUIET_MS = 5_000;
const CALL_MS = 1_000;
/** How often to make the server resume accepting connections, once the process has run out of file descriptors. */
const RESUME_MS = 250;

const clock = new RealClock();

/**
 * Keep a server reachable. With Deno 2.9, a server that once had no file descriptor left for a connection may never
 * accept a connection again. So this process connects to its own server when nobody else has connected for a while. If
 * this test connection is not accepted, the server is closed and listens again.
 * Call the returned function to stop these checks.
 */
export function guard(
  server: Server,
  address: ListenOptions & { readonly host: string; readonly port: number },
  network: Pick<Network, "connect">,
): () => void {
  let hasHeard = false;
  server.on("connection", () => hasHeard = true);
  server.on("error", () => {}); // ignore it: no file descriptor was left for a connection
  const { host, port } = address;
  const own = { host, port };
  if (host === "0.0.0.0") own.host = "127.0.0.1";
  else if (host === "::") own.host = "::1";
  const poll = () => {
    if (hasHeard) return wait();
    network.connect(own, CALL_MS).then(
      (call) => call.close(),
      // If the test connection failed for lack of a descriptor or port, do not conclude that the server is broken.
      ({ code }) => {
        if (code === "exhausted") hasHeard = true;
      },
    );
    timer = clock.after(CALL_MS, () => {
      if (!hasHeard) server.close().listen(address);
      wait();
    });
  };
  const wait = () => {
    hasHeard = false;
    timer = clock.after(QUIET_MS, poll);
  };
  // Resume accepting after each connection. While file descriptors are scarce, only one is kept free at a time, so two
  // simultaneous clients would make Deno stop accepting.
  const resume = () => {
    if (!spareDescriptors.wasNeeded || !server.listening) return;
    try {
      spareDescriptors.keepOneFree();
      resumeAccepting(server, address.backlog);
    } catch (error) {
      server.emit("error", error); // the self-connection test above still restarts the server
    }
  };
  server.on("connection", resume);
  // Also resume periodically, because a file or another listener may have taken the free descriptor.
  const tick = () => {
    resume();
    ticker = clock.after(RESUME_MS, tick);
  };
  let ticker = clock.after(RESUME_MS, tick);
  let timer = clock.after(QUIET_MS, poll);
  return () => {
    timer.cancel();
    ticker.cancel();
  };
}
