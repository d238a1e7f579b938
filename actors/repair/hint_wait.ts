/**
 * Makes anti-entropy wait for hints and for the lists of missed keys, which repair a write without searching for it.
 *
 * Their delivery may be stuck, for example if their holder is paused, and a flapping link can add keys as fast as they
 * are delivered. So the wait lasts only while their number keeps reaching new lows.
 */

import { ifExpected } from "../../storage/util/expected.ts";
import type { PeerView } from "../calls/peer_view.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { NodeContext } from "../messages/directory.ts";
import { cached } from "../runtime/periodic.ts";

export interface HintWaitOptions {
  readonly node: NodeId;
  readonly ring: () => Ring;
  readonly peers: Pick<PeerView, "answers">;
}

/** Anti-entropy stops waiting for hints and missed keys whose number has not fallen for this long. */
export const STALLED_MS = 10_000;
/** The members are asked for their hints at most once in this interval. */
const FRESH_MS = 1_000;
const ASK = { timeoutMs: 1_000 };

/** One wait for hints. `count` is their lowest number so far, which was first seen at `progressAt`. */
interface Wait {
  readonly count: number;
  readonly progressAt: number;
}

/** The numbers of hints and missed keys that the members in `asked` reported, by the node that they are for. */
interface Census {
  readonly asked: readonly NodeId[];
  readonly hints: readonly { node: NodeId; count: number }[];
}

export class HintWait {
  /** The current wait of each comparison. Any object may identify a comparison, provided that every round reuses it. */
  readonly #waits = new WeakMap<object, Wait>();
  readonly #takeCensus: () => Promise<Census>;

  constructor(readonly options: HintWaitOptions, readonly context: Pick<NodeContext, "ref" | "environment">) {
    this.#takeCensus = cached(context.environment.clock, FRESH_MS, async () => {
      const asked = options.ring().members.map(({ id }) => id).filter((id) => options.peers.answers(id));
      const answers = await Promise.all(
        asked.map((id) =>
          context.ref({ node: id, actor: "hint_store" }).ask("countHints", {}, ASK).catch(ifExpected(null))
        ),
      );
      const hints = answers.flatMap((answer) => [...answer?.targets ?? [], ...answer?.missedKeys ?? []]);
      return { asked, hints };
    });
  }

  /** Whether an exchange with `owner` should wait, because keys for that owner or for this node are on their way. */
  async mustWait(comparison: object, owner: NodeId): Promise<boolean> {
    const { asked, hints } = await this.#takeCensus();
    const underWay = hints.filter(({ node }) => node === owner || node === this.options.node);
    // Just after a partition heals, the owner still counts as silent, and nothing is known about its hints.
    const count = asked.includes(owner) ? underWay.reduce((sum, { count }) => sum + count, 0) : Infinity;
    if (count === 0) return false;
    const now = this.context.environment.clock.now();
    let wait = this.#waits.get(comparison) ?? { count, progressAt: now };
    if (count < wait.count) wait = { count, progressAt: now };
    this.#waits.set(comparison, wait);
    return now < wait.progressAt + STALLED_MS;
  }

  /** Called when a comparison finds no exchange due. The next outage then begins a new wait. */
  end(comparison: object): void {
    this.#waits.delete(comparison);
  }
}
