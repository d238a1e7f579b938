import type { ActorContext } from "../../actors/runtime/actor.ts";
import { type Connection, type Listener, NetworkError } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { sleep } from "../../storage/env/sleep.ts";
import type { Protocol } from "../../actors/runtime/messages.ts";

/**
 * Accepts connections until the socket is closed. After an error such as "out of file descriptors", it pauses
 * and then continues, so that clients can connect again later.
 *
 * @param serve handles a connection from its first byte to its last. If its promise rejects, the calling actor crashes
 * @param makeRoom is called when no file descriptor is left. Returns true if it has closed another connection
 */
export async function acceptAll(
  socket: Listener,
  { environment: { clock }, log, crash }: Pick<ActorContext<Protocol>, "environment" | "log" | "crash">,
  serve: (connection: Connection) => Promise<void>,
  makeRoom: () => boolean,
): Promise<void> {
  let isFailing = false;
  for (;;) {
    try {
      const connection = await socket.accept();
      isFailing &&= socket.missing > 0;
      serve(connection).catch(crash);
    } catch (error) {
      if (!(error instanceof NetworkError)) throw error;
      if (error.code === "closed") return;
      if (error.code === "reset") continue; // the client, perhaps a port scanner, has closed the connection
      if (!isFailing) log.warn("cannot accept connections now", { reason: error.message });
      isFailing = true;
      await sleep(clock, error.code === "exhausted" && makeRoom() ? 0 : LIMITS.acceptPauseMs);
    }
  }
}
