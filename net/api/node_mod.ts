/**
 * Embeds a node in a program. This module also exports the types of the responses that `Client.admin` returns.
 *
 * @example
 * ```ts
 * import { Client } from "./client_mod.ts"; // @denamo/denamo/client
 * import { Node } from "./node_mod.ts"; // @denamo/denamo/node
 * import { assertEquals } from "@std/assert";
 *
 * const path = await Deno.makeTempDir();
 * await using node = await Node.start({ port: 0, storage: { path }, logLevel: "silent" });
 * await using client = await Client.connect(node.address);
 * await client.set("foo", "bar");
 * assertEquals((await client.get("foo")).text(), "bar");
 * ```
 *
 * @module
 */

export { Node, type NodeOptions, VERSION } from "../server/node.ts";
export { type EngineName, ENGINES } from "../../storage/engine/engines.ts";
export type { AccessStatus, UserChange, UserOutcome } from "../../actors/messages/access_protocol.ts";
export type { Role, User } from "../../actors/admin_rules/users.ts";
export type { MemberSecrets, SecretStep } from "../../actors/admin_rules/secrets.ts";
export type { CoordinatorStatus, RequestCounts } from "../../actors/messages/coordinator_protocol.ts";
export type { Failure } from "../../actors/dynamo/quorum/failure.ts";
export type { Liveness } from "../../actors/dynamo/gossip/rumour.ts";
export type { Explanation, ReplicaExplanation } from "../../actors/admin_rules/explain_answer.ts";
export type {
  BackupBegun,
  BackupChunk,
  BackupOutcome,
  BackupProgress,
} from "../../actors/messages/operator_protocol.ts";
export type {
  Flow,
  Incompatibility,
  MemberOverview,
  NodeSummary,
  Overview,
  Rates,
  ReportedProblem,
  Sample,
} from "../../actors/messages/overview.ts";
export type { SlowCall, TopRates, TopReport, TopRow } from "../../actors/messages/top_protocol.ts";
export type { HintStoreStatus, HintTarget } from "../../actors/messages/handoff_protocol.ts";
export type {
  KeysPage,
  KeysPosition,
  KeysRequest,
  ListedKey,
  ListEntry,
  ListPage,
  ListRequest,
} from "../../actors/messages/listing_protocol.ts";
export type { NodeId, WriterId } from "../../actors/dynamo/object/ids.ts";
export type {
  ActorStatus,
  AdmitOutcome,
  Candidate,
  CertificateStatus,
  ChangeOutcome,
  ClusterState,
  Departure,
  JoinOutcome,
  MemberState,
  MovesView,
  NodeStatus,
  PartitionState,
  PartitionsView,
  Planned,
  Preview,
  PreviewRequest,
  RingView,
  SecretOutcome,
  VotesOutcome,
} from "../../actors/messages/operator_protocol.ts";
export type { Refusal } from "../../actors/dynamo/ring/refusal.ts";
export type { AskErrorCode } from "../../actors/runtime/messages.ts";
export type { Help, Problem, ProblemCode, Severity, Verdict } from "../../actors/admin_rules/verdict.ts";
export type { PartitionHealth, RepairStatus } from "../../actors/messages/repair_protocol.ts";
export type { BudgetSettings, BudgetStatus } from "../../actors/runtime/budget.ts";
export type { CollectionStatus } from "../../actors/messages/collector_protocol.ts";
export type { CopyStatus } from "../../actors/messages/repair_protocol.ts";
export type { Rounds, RoundsReport } from "../../actors/dynamo/recovery/gc_rounds.ts";
export type { BacklogTrend } from "../../actors/dynamo/recovery/gc_backlog.ts";
export type { ReplicaStoreStatus, ScrubStatus } from "../../actors/messages/store_protocol.ts";
export type { TreeStatus } from "../../actors/messages/tree_protocol.ts";
export type { MoveReport, MoveReports } from "../../actors/dynamo/ring/moves.ts";
export type { Move } from "../../actors/dynamo/ring/plan.ts";
export type {
  Member,
  MemberUpdate,
  Motion,
  NewMember,
  Ring,
  RingChange,
} from "../../actors/dynamo/ring/ring.ts";
export type { HttpOptions, RespOptions } from "../../actors/node/options.ts";
export type { EngineStats, SyncPolicy } from "../../storage/engine/engine.ts";
export type { ProcessMetrics } from "../../storage/env/real/process.ts";
export type { Attribute, Span, TraceExportStatus } from "../../actors/runtime/tracing.ts";
export type { DiskSpace, Endpoint } from "../../storage/env/environment.ts";
export type { MemoryStatus } from "../../actors/runtime/memory_budget.ts";
