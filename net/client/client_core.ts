/** Pure functions that make the client's decisions. A test can replace one with a faulty version to simulate a bug. */

import type { Environment } from "../../storage/env/environment.ts";
import type { ClientErrorCode, ClientFailure } from "./errors.ts";
import type { Home } from "./home.ts";
import { PROTOCOL_VERSION } from "../../storage/util/protocol_version.ts";
import { Window } from "../wire/window.ts";

/** The client's default rules for timeouts, retries and flow control. */
export const CLIENT_CORE = {
  isOverdue,
  isDefinite,
  isAnswer,
  window: (): Window => new Window(),
  /** The newest protocol version that the client speaks. */
  version: PROTOCOL_VERSION,
};

/**
 * A client's rules for timeouts, retries and flow control.
 *
 * @internal
 */
export type ClientCore = typeof CLIENT_CORE;

/** The parts of an environment that a client uses. */
export type ClientEnvironment = Pick<Environment, "clock" | "network" | "random">;

export interface ClientSettings {
  /** Whether the client discovers and uses cluster members beyond the addresses that the caller gave it. */
  readonly discover: boolean;
  /** The client prefers members in this zone. Undefined: it treats all members the same. */
  readonly zone: string | undefined;
  readonly home: Home;
  readonly environment: ClientEnvironment;
  readonly core: ClientCore;
}

/** The client waits this long past a call's deadline, so that the node's `timeout` answer has time to arrive. */
const GRACE_MS = 250;

function isOverdue(deadline: number, isSent: boolean, now: number): boolean {
  return now >= deadline + (isSent ? GRACE_MS : 0);
}

/** Whether a call that fails has certainly changed nothing. */
function isDefinite(
  { isWrite, isAwaited, inDoubt }: {
    readonly isWrite: boolean;
    /** Whether a node that has received the call may still execute it. */
    readonly isAwaited: boolean;
    /** Whether a node may have executed the call already. */
    readonly inDoubt: boolean;
  },
): boolean {
  return !isWrite || !isAwaited && !inDoubt;
}

/** Error codes after which the client tries a second node, because the problem may affect only the first node. */
const DOUBTFUL: ReadonlySet<ClientErrorCode> = new Set(["quorum-unmet", "unavailable", "timeout", "corrupt"]);

/** Whether to report the last of a call's `failures` to the caller, instead of trying another node. */
function isAnswer(failures: readonly ClientFailure[]): boolean {
  const { code } = failures.at(-1)!;
  if (code === "stopping") return false; // other nodes may serve the call
  return !DOUBTFUL.has(code) || failures.filter(({ code }) => DOUBTFUL.has(code)).length > 1;
}
