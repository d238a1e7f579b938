/** Asks the members for their notes, and for pauses (`actors/dynamo/transaction/notes.ts`). */

import type { Timer } from "../../storage/env/environment.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import { LIST_TIMEOUT_MS } from "../calls/timeouts.ts";
import { majorityOf } from "../dynamo/atomic/reading.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import { preferenceList, type Ring } from "../dynamo/ring/ring.ts";
import { areEnough, type NoteScope } from "../dynamo/transaction/notes.ts";
import { PAUSE_LEASE_MS } from "../dynamo/transaction/pauses.ts";
import { MAX_NOTES, type NotedKeys, type NotesPosition, type PauseStep } from "../messages/notes_protocol.ts";
import type { AskOptions } from "../runtime/messages.ts";
import type { PollTools } from "./owner_poll.ts";

/** The marks of a reader, which {@link NotePoll.read} advances. A null mark stands for a gap. */
export type MemberMarks = Map<NodeId, number | null>;

/**
 * Once enough members have answered, the others get as much time again, and this much more. They get longer for their
 * first mark, without which they could never stand in for a member that fails later.
 */
const STRAGGLER_MS = { first: 250, later: 50 };
/** A reader does not wait for the transactions of a member with a longer round trip, because all writers wait too. */
const AWAITED_LATENCY_MS = 50;

export class NotePoll {
  constructor(readonly tools: PollTools, readonly ring: () => Ring) {}

  /** Takes one step of a pause at all coordinators that answer. */
  async pause(scope: NoteScope, { id, step }: PauseStep): Promise<void> {
    const { context, peers } = this.tools;
    const members = this.ring().members.map((member) => member.id).filter((node) => peers.answers(node));
    const coordinatorOf = (node: NodeId) => context.ref({ node, actor: "coordinator" });
    if (step === "end") return members.forEach((node) => coordinatorOf(node).tell("resume", { id }));
    const asked = members.map((node) => {
      const waits = step === "await" && peers.latencyMs(node) < AWAITED_LATENCY_MS;
      const reply = coordinatorOf(node)
        .ask("pause", { id, scope, waits }, this.#optionsFor(node, PAUSE_LEASE_MS / 2))
        .catch(ifExpected(false)).catch(context.crash);
      return waits && reply;
    });
    await Promise.all(asked);
  }

  /**
   * Returns what the members have noted since their marks, and advances the marks of those that answer. A member with a
   * later ring than `epoch` does not count, because the keys may have left it.
   *
   * @param isEnough whether the notes of these members are complete
   */
  async read(
    scope: NoteScope,
    marks: MemberMarks,
    epoch: number,
    isEnough: (witnesses: ReadonlySet<NodeId>) => boolean,
    isFirst: boolean = false,
  ): Promise<NotedKeys> {
    const { context, peers, context: { environment: { clock } } } = this.tools;
    const marked = (): NodeId[] => [...marks.keys()].filter((node) => marks.get(node) !== null);
    const keys = new Map<string, Uint8Array>();
    const witnesses = new Set<NodeId>();
    const begunAt = clock.now();
    const impatience = Promise.withResolvers<void>();
    let timer: Timer | undefined;
    let isOver = false;
    const ask = async (node: NodeId): Promise<void> => {
      const notes = await context.ref({ node, actor: "coordinator" })
        .ask("notes", { scope, since: marks.get(node)! }, this.#optionsFor(node, LIST_TIMEOUT_MS))
        .catch(ifExpected(null));
      if (isOver || notes === null || notes.epoch > epoch) return;
      marks.set(node, notes.keys && notes.mark);
      if (notes.keys === null) return;
      for (const key of notes.keys) keys.set(decodeLatin1(key), key);
      if (notes.keys.length === MAX_NOTES) return await ask(node);
      witnesses.add(node);
      if (!isEnough(witnesses)) return;
      timer ??= clock.after(
        clock.now() - begunAt + STRAGGLER_MS[isFirst ? "first" : "later"],
        impatience.resolve,
      );
    };
    const asked = isFirst ? [...marks.keys()] : marked();
    const answering = asked.filter((node) => peers.answers(node));
    const answers = Promise.all((isEnough(new Set(answering)) ? answering : asked).map(ask));
    await Promise.race([answers, impatience.promise]);
    isOver = true;
    timer?.cancel();
    if (isEnough(witnesses)) return { keys: [...keys.values()], covers: "all" };
    return { keys: [...keys.values()], covers: isEnough(new Set(marked())) ? "some" : "gap" };
  }

  /** Reads the notes of the owners of some partitions, for a reader that keeps its position itself. */
  async follow(
    scope: NoteScope,
    partitions: readonly number[],
    position: NotesPosition | null,
  ): Promise<NotedKeys & { readonly position: NotesPosition }> {
    const ring = this.ring();
    const lists = new Set(partitions.map((partition) => preferenceList(ring, partition)));
    const ownerLists = Array.from(lists, (members) => members.map(({ id }) => id));
    const marks: MemberMarks = new Map(position?.marks.map(({ node, mark }) => [node, mark]));
    for (const node of ownerLists.flat()) marks.getOrInsert(node, null);
    const { epoch } = position ?? ring;
    // After a change of the ring, any of the members that the reader has met may have shared a partition meanwhile.
    const owners = ownerLists[0]?.length ?? 1;
    const minWitnesses = epoch === ring.epoch ? 0 : marks.size - (owners - majorityOf(owners));
    const isEnough = (witnesses: ReadonlySet<NodeId>): boolean =>
      witnesses.size >= minWitnesses && areEnough(witnesses, ownerLists);
    const noted = await this.read(scope, marks, ring.epoch, isEnough, position === null);
    return { ...noted, position: { epoch, marks: Array.from(marks, ([node, mark]) => ({ node, mark })) } };
  }

  #optionsFor(node: NodeId, workMs: number): AskOptions {
    const { peers, pendingRequests } = this.tools;
    return { timeoutMs: workMs + peers.hedgeMs(node), signal: pendingRequests.signalOf(node) };
  }
}
