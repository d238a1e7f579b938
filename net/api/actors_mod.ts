/**
 * An actor library: typed messages, mailboxes with a limit, questions with deadlines (asks), and supervisors that
 * restart actors that crash. Code sends messages to local and remote actors in the same way.
 *
 * @example An actor that crashes and comes back
 * ```ts
 * import { type ActorSpec, ActorSystem, AskError, realEnvironment } from "./actors_mod.ts";
 * import { assert, assertEquals } from "@std/assert";
 *
 * type DividerProtocol = { divide: [{ by: number }, number] };
 * // The directory maps each name to a protocol, so that a wrong name or message does not compile.
 * type Actors = { divider: DividerProtocol };
 *
 * const divider: ActorSpec<DividerProtocol, Actors> = {
 *   name: "divider",
 *   start: () => ({
 *     divide({ by }) {
 *       if (by === 0) throw new Error("division by zero");
 *       return 10 / by;
 *     },
 *   }),
 * };
 *
 * const node = "00000000000000000000000000000001";
 * const environment = realEnvironment({ node, logLevel: "silent" });
 * const system = new ActorSystem<Actors>({ node, environment });
 * await system.start({
 *   name: "root",
 *   strategy: "one-for-one",
 *   intensity: { restarts: 3, withinMs: 5000 },
 *   children: [divider],
 * });
 * const ref = system.ref("divider");
 * const error = await ref.ask("divide", { by: 0 }, { timeoutMs: 1000 }).catch((error) => error);
 * assert(error instanceof AskError && error.code === "crashed");
 * assertEquals(await ref.ask("divide", { by: 2 }, { timeoutMs: 1000 }), 5);
 * await system.stop();
 * assertEquals(await system.terminated, { reason: "stopped" });
 * ```
 *
 * @module
 */

export type {
  ActorContext,
  ActorSpec,
  AnyActorSpec,
  ClientScheduler,
  LongWorkPermit,
} from "../../actors/runtime/actor.ts";
export type { ActorStats } from "../../actors/runtime/cell.ts";
export * from "../../storage/env/environment.ts";
export * from "../../actors/runtime/messages.ts";
export { realEnvironment } from "../sockets/real_environment.ts";
export type { LogFormat, LogLevel, RealOptions } from "../sockets/real_environment.ts";
export type { Backoff } from "../../storage/util/backoff.ts";
export type { Intensity, RestartPolicy, Strategy } from "../../actors/runtime/restart_policy.ts";
export type { SupervisorSpec } from "../../actors/runtime/supervisor.ts";
export { ActorSystem, type SystemOptions, type SystemStats } from "../../actors/runtime/system.ts";
export {
  type Attribute,
  type OpenSpan,
  type Span,
  type Traced,
  Tracer,
} from "../../actors/runtime/tracing.ts";
