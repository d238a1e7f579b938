/**
 * Supervisors start their children in order, watch them, restart them when they crash, and stop them in reverse order.
 *
 * The naive answer to an error deep in a long-running program is to catch it there and carry on. But nobody knows which
 * state the error has left behind, and tests rarely reach the code that catches it. Erlang's telephone switches let the
 * actor crash, and its supervisor starts a new one. If that does not cure the fault, the supervisor above restarts more
 * actors, and in the end the whole process ends (J. Armstrong, "Making reliable distributed systems in the presence of
 * software errors", 2003, chapters 4 and 5).
 *
 * `restart_policy.ts` decides what to restart, and this file does it. Restarts that could affect the same child run one
 * after the other, in a queue that is called a lane. With one-for-one each child has a lane of its own; otherwise all
 * children share one lane.
 */

import type { AnyActorSpec } from "./actor.ts";
import type { Environment, Log } from "../../storage/env/environment.ts";
import { decide, type RestartHistory, type RestartPolicy } from "./restart_policy.ts";
import type { Directory } from "./messages.ts";

/** Describes a supervisor and its children, which are actors or other supervisors. */
export interface SupervisorSpec<D extends Directory = Directory> extends RestartPolicy {
  /** The supervisor's name, for logs and for the error if it gives up. */
  readonly name: string;
  /** The children. They start in this order and stop in reverse order. */
  readonly children: readonly (AnyActorSpec<D> | SupervisorSpec<D>)[];
}

/** A child of a supervisor: an actor or another supervisor. */
export interface Child {
  /** The child's name in logs. */
  readonly name: string;
  /** Start the child. Rejects if the start fails. If the child crashes later, it calls `onCrash` once. */
  start(onCrash: (error: unknown) => void): Promise<void>;
  /**
   * Stop the child. This may be called at any time, even while the child is starting or after it has stopped. Resolves
   * when everything that belongs to the child has ended. `forGood`: the child will not be started again.
   */
  stop(forGood: boolean): Promise<void>;
}

/** The message of a thrown value. */
export function errorMessage(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** A child that crashed or could not start, and its error. */
interface FailedStart {
  readonly index: number;
  readonly error: unknown;
}

/** A running supervisor. */
export class Supervisor implements Child {
  readonly name: string;
  readonly #policy: RestartPolicy;
  readonly #children: readonly Child[];
  /** How often each child was started. Crash reports from earlier starts of a child are ignored. */
  readonly #starts: number[];
  readonly #environment: Pick<Environment, "clock" | "random">;
  readonly #log: Log;
  readonly #decide: typeof decide;
  /** Functions that cut short the wait before a restart. They are called when the supervisor is stopped. */
  readonly #waits = new Set<() => void>();
  #lanes: Promise<unknown>[] = [];
  #history: RestartHistory = [];
  #stopping = true;
  #onCrash: (error: unknown) => void = () => {};

  /** @param decideRestart decides what to restart; tests replace it to simulate a bug */
  constructor(
    spec: RestartPolicy & { readonly name: string },
    children: readonly Child[],
    environment: Pick<Environment, "clock" | "random" | "log">,
    decideRestart: typeof decide = decide,
  ) {
    this.name = spec.name;
    this.#policy = spec;
    this.#children = children;
    this.#starts = children.map(() => 0);
    this.#environment = environment;
    this.#log = environment.log.with({ supervisor: spec.name });
    this.#decide = decideRestart;
  }

  /** See {@link Child.start}. If a child cannot start, the children before it are stopped again. */
  async start(onCrash: (error: unknown) => void): Promise<void> {
    this.#stopping = false;
    this.#history = [];
    this.#onCrash = onCrash;
    const starting = this.#startRange(0, this.#children.length);
    this.#lanes = this.#children.map(() => starting);
    const failed = await starting;
    if (failed === undefined) return;
    await this.stop(false);
    throw failed.error;
  }

  async stop(forGood: boolean): Promise<void> {
    this.#stopping = true;
    for (const wake of this.#waits) wake();
    await this.#stopRange(0, this.#children.length, forGood);
    await Promise.all(this.#lanes);
  }

  #onChildCrash(index: number, start: number, error: unknown): void {
    const lane = this.#policy.strategy === "one-for-one" ? index : 0;
    const before = this.#lanes[lane] ?? Promise.resolve();
    this.#lanes[lane] = before.then(async () => {
      if (this.#starts[index] === start) await this.#restart({ index, error });
    });
  }

  /** Restart children after a crash, until all of them run again. Gives up if too many restarts are needed. */
  async #restart(crash: FailedStart): Promise<void> {
    for (let failed: FailedStart | undefined = crash; failed !== undefined;) {
      if (this.#stopping) return;
      const { clock, random } = this.#environment;
      const decision = this.#decide(this.#policy, this.#history, {
        child: failed.index,
        children: this.#children.length,
        nowMs: clock.now(),
        chance: random.next(),
      });
      if (decision.action === "escalate") return this.#escalate(failed);
      const { first, end, delayMs } = decision;
      this.#history = decision.history;
      await this.#stopRange(first, end, false);
      await this.#wait(delayMs);
      failed = await this.#startRange(first, end);
      const restarted = this.#children.slice(first, end).map((child) => child.name);
      if (failed === undefined) this.#log.info("restarted", { children: restarted });
    }
  }

  #escalate({ index, error }: FailedStart): void {
    const { restarts, withinMs } = this.#policy.intensity;
    const child = this.#children[index]?.name;
    const reason = `supervisor ${this.name} gave up: ${child} failed, and ${restarts} restarts within ` +
      `${withinMs} ms had already reached the limit; last error: ${errorMessage(error)}`;
    this.#stopping = true; // this also ends all other restarts; the parent then stops the children
    this.#log.error(reason);
    this.#onCrash(new Error(reason, { cause: error }));
  }

  /** Start the children with indexes [first, end) in order. Returns the first failure; undefined if there is none. */
  async #startRange(first: number, end: number): Promise<FailedStart | undefined> {
    for (let index = first; index < end; index++) {
      if (this.#stopping) return { index, error: new Error(`supervisor ${this.name} was stopped`) };
      const start = (this.#starts[index] ?? 0) + 1;
      this.#starts[index] = start;
      try {
        await this.#children[index]?.start((error) => this.#onChildCrash(index, start, error));
      } catch (error) {
        if (!this.#stopping) {
          this.#log.error("start failed", { child: this.#children[index]?.name, error: errorMessage(error) });
        }
        return { index, error };
      }
    }
    return undefined;
  }

  async #stopRange(first: number, end: number, forGood: boolean): Promise<void> {
    for (let index = end - 1; index >= first; index--) await this.#children[index]?.stop(forGood);
  }

  /** Wait for `delayMs`, or until the supervisor is stopped. */
  async #wait(delayMs: number): Promise<void> {
    if (this.#stopping) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = this.#environment.clock.after(delayMs, resolve);
    this.#waits.add(resolve);
    await promise;
    this.#waits.delete(resolve);
    timer.cancel();
  }
}
