/**
 * Runs a node within a program. This module also exports the types of the answers that `Client.admin` returns.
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

export { CONFLICT_POLICIES, type ConflictPolicy } from "../../actors/objects/conflicts.ts";
export { Node, type NodeOptions, VERSION } from "../node.ts";
export { type EngineName, ENGINES } from "../../storage/engines.ts";
export type { AccessStatus, UserChange, UserOutcome } from "../../actors/access/access_protocol.ts";
export type { Role, User } from "../../actors/access/users.ts";
export type { CoordinatorStatus, Failure } from "../../actors/coordinator/coordinator_protocol.ts";
export type { Liveness } from "../../actors/gossiper/rumour.ts";
export type { Explanation, ReplicaExplanation } from "../../actors/operator/explain_answer.ts";
export type { BackupBegun, BackupOutcome, BackupProgress } from "../../actors/operator/backups.ts";
export type {
  Flow,
  MemberOverview,
  NodeSummary,
  Overview,
  Rates,
  ReportedProblem,
  Sample,
} from "../../actors/operator/overview.ts";
export type { HintStoreStatus, HintTarget } from "../../actors/handoff/handoff_protocol.ts";
export type {
  ItemsRequest,
  Listed,
  ListedItem,
  ListedItems,
  ListedKey,
  ListRequest,
  Place,
} from "../../actors/listing/listing_protocol.ts";
export type { ActorId, NodeId } from "../../actors/objects/ids.ts";
export type {
  ActorStatus,
  AdmitOutcome,
  Candidate,
  CertificateStatus,
  ChangeOutcome,
  ClusterState,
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
  VotesOutcome,
} from "../../actors/operator/operator_protocol.ts";
export type { Refusal } from "../../actors/ring_manager/ring_protocol.ts";
export type { Help, Problem, ProblemCode, Severity, Verdict } from "../../actors/operator/verdict.ts";
export type { PartitionHealth, RepairStatus } from "../../actors/repair/anti_entropy.ts";
export type { BudgetSettings, BudgetStatus } from "../../actors/repair/budget.ts";
export type { CollectionStatus } from "../../actors/repair/collection_core.ts";
export type { CopyStatus } from "../../actors/repair/refiller.ts";
export type { Rounds, RoundsReport } from "../../actors/replica_store/collection_rounds.ts";
export type { ReplicaStoreStatus } from "../../actors/replica_store/store_protocol.ts";
export type { TreeStatus } from "../../actors/replica_store/tree_protocol.ts";
export type { MoveReport, MoveReports } from "../../actors/ring_manager/moves.ts";
export type { Move } from "../../actors/ring_manager/plan.ts";
export type { Member, MemberUpdate, Motion, Ring, RingChange } from "../../actors/ring_manager/ring.ts";
export type { HttpOptions, RespOptions } from "../../actors/node/options.ts";
export type { EngineStats, SyncPolicy } from "../../storage/engine.ts";
export type { ProcessFigures } from "../../actors/runtime/real/process.ts";
export type { TraceExportStatus } from "../../actors/runtime/tracing.ts";
export type { DiskSpace } from "../../actors/runtime/environment.ts";
