/**
 * Applies read-modify-write changes, such as an append or a conditional write.
 *
 * The problem: a client reads "a", appends "b" and writes "ab", while another client appends "c". One of the two writes
 * is lost, or both stay as siblings.
 *
 * The idea: one node makes all such changes of a key, one after the other. This node is the lead of the key: the first
 * of its owners that can be reached. It reads the key from R replicas, and writes with the context of this read.
 *
 * The limit: while nodes cannot reach each other, a key may have two leads, and two conditional writes may both
 * succeed. Their values become siblings, and Redis clients see the youngest. So conditional writes are not locks.
 */

import type { Failure } from "../dynamo/quorum/failure.ts";
import type { Liveness } from "../dynamo/gossip/rumour.ts";
import { youngest } from "../dynamo/object/conflicts.ts";
import type { NodeId, RequestId } from "../dynamo/object/ids.ts";
import { CoordinatorClient } from "../kv/coordinator_client.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { Recent } from "../../storage/util/recent.ts";
import { Coalescer, type Done } from "../kv/coalescer.ts";
import { Questions } from "../kv/pending_requests.ts";
import { partitionOf, preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { periodic } from "../runtime/periodic.ts";
import { AskError } from "../runtime/messages.ts";
import { decideEffect, ImpossibleChange } from "../messages/change.ts";
import type { AtomicOutcome, IdentifiedChange, LeadProtocol } from "../messages/lead_protocol.ts";
import type { NodeActor, NodeContext } from "../messages/directory.ts";

export interface LeadOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
  /** The cluster's time: the median of the members' wall clocks. Null if this node does not know it yet. */
  readonly wallMs: () => number | null;
}

/** The maximum time to wait for the gossiper's answer, or for the node to which a change was forwarded. */
const PATIENCE_MS = 3_000;
const SWEEP_MS = 250;

export function lead(options: LeadOptions): NodeActor<LeadProtocol> {
  return {
    name: "lead",
    reentrant: true,
    start(context) {
      const lead = new Lead(options, context);
      return {
        change: (change) => lead.route(change),
        peerLost: ({ node }) => lead.questions.onPeerLost(node),
        apply: (change) => lead.make(change, true), // patient: the sender can ask no other node
        answer: (answer) => lead.coordinator.answer(answer),
        abandoned: () => lead.coordinator.abandon(),
        tick: periodic(context, "tick", () => lead.coordinator.sweep(), () => SWEEP_MS),
      };
    },
  };
}

class Lead {
  readonly coordinator: CoordinatorClient;
  readonly questions = new Questions();
  readonly #changes = new Coalescer<AtomicOutcome>();
  /** The request ids of the read-modify-write changes that this node began recently, to detect duplicate messages. */
  readonly #begun = new Recent<RequestId, true>(LIMITS.recentRequests);

  constructor(readonly options: LeadOptions, readonly context: NodeContext<LeadProtocol>) {
    this.coordinator = new CoordinatorClient(context, { isStrict: true });
  }

  /** Forwards a read-modify-write change to the first reachable owner of the key, which may be this node. */
  async route({ patient = false, ...change }: LeadProtocol["change"][0]): Promise<AtomicOutcome> {
    const gossiper = this.context.ref("gossiper");
    const members = await gossiper.ask("describe", {}, { timeoutMs: PATIENCE_MS }).catch((): null => null);
    if (members === null) return failure("unavailable", "this node is busy; try again", true);
    const request = { ...change, requestId: this.coordinator.requestId() };
    const liveness = new Map<NodeId, Liveness>(members.map((member) => [member.node, member.liveness]));
    const ring = this.options.ring();
    for (const { id } of preferenceList(ring, partitionOf(change.key, ring.partitions))) {
      if (id === this.options.node) return await this.make(request, patient);
      if (liveness.get(id) !== "alive") continue;
      try {
        const timeoutMs = Math.min(PATIENCE_MS, change.timeoutMs);
        return await this.context.ref({ node: id, actor: "lead" })
          .ask("apply", { ...request, timeoutMs }, { timeoutMs, signal: this.questions.signalOf(id) });
      } catch (error) {
        if (!(error instanceof AskError)) throw error;
        if (error.definite || error.code === "unreachable") continue; // certainly not done there: ask the next owner
        return failure("timeout", "the node that makes such changes of this key did not answer", false);
      }
    }
    return failure("unavailable", "no owner of the key can be reached", true);
  }

  /**
   * Applies a read-modify-write change on this node, after the key's earlier changes. If `patient` is true, it waits
   * for unresponsive replicas until the deadline.
   */
  make(change: IdentifiedChange, patient: boolean): Promise<AtomicOutcome> {
    const deadline = this.#now() + change.timeoutMs;
    const send = (done: Done<AtomicOutcome>) =>
      this.#make(change, deadline, patient).then(done, this.context.crash);
    return new Promise((answer) => this.#changes.run(change.key, send, false, answer));
  }

  /** Reads the key and writes the changed value. Begins neither the read nor the write after the deadline. */
  async #make(
    { key, change, requestId, trace }: IdentifiedChange,
    deadline: number,
    patient: boolean,
  ): Promise<AtomicOutcome> {
    // Reject a duplicate message. The client may have been told that the first attempt changed nothing, and applying
    // the duplicate would make that answer false (found with simulator seed 9107195).
    if (this.#begun.get(requestId)) return failure("timeout", "this change was tried before", false);
    this.#begun.set(requestId, true);
    const remainingMs = () => deadline - this.#now();
    const late = failure("overloaded", "too many changes of this key at the same time; try again", true);
    if (remainingMs() <= 0) return late;
    const wallMs = this.options.wallMs();
    const read = await this.coordinator.get(key, { patient, trace, timeoutMs: remainingMs() });
    if (!read.ok) return { ...read, definite: true };
    const { context } = read;
    const current = youngest(read);
    // Without the cluster's time, this node cannot tell whether the value has expired. If it has, the changed value
    // would inherit the past expiry time and be lost.
    if (current?.expiresMs !== undefined && wallMs === null) {
      return failure("unavailable", "this node does not know the cluster's time yet", true);
    }
    try {
      const { write, answer, sizeBytes } = decideEffect(change, current);
      if (write === undefined) return { ok: true, isWritten: false, answer, sizeBytes, context };
      if (remainingMs() <= 0) return late;
      const { value, ...requestOptions } = write;
      const readMs = requestOptions.adds && wallMs !== null ? Math.trunc(wallMs) : undefined;
      const afterMs = requestOptions.adds || requestOptions.writtenAtMs !== undefined
        ? undefined
        : current?.writtenMs ?? 0;
      const options = {
        ...requestOptions,
        readMs,
        afterMs,
        requestId,
        context,
        patient,
        trace,
        timeoutMs: remainingMs(),
      };
      const written = await this.coordinator.put(key, value, options);
      if (!written.ok) return written;
      const done = { ok: true, isWritten: true, context: written.context } as const;
      if (!("values" in written)) return { ...done, answer, sizeBytes };
      const { value: sum } = written.values[0]!;
      return { ...done, answer: sum, sizeBytes: sum.length };
    } catch (error) {
      if (!(error instanceof ImpossibleChange)) throw error;
      return failure(error.code, error.message, true);
    }
  }

  #now(): number {
    return this.context.environment.clock.now();
  }
}

function failure(code: Failure["code"], message: string, definite: boolean): Failure {
  return { ok: false, code, message, definite };
}
