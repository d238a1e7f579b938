import type { NodeId } from "../dynamo/object/ids.ts";

/** Cancels the pending requests to a member when the connection to it breaks, because their answers may never come. */
export class PendingRequests {
  readonly #cancels = new Map<NodeId, AbortController>();

  /** Returns the signal that cancels a request to this member. */
  signalOf(node: NodeId): AbortSignal {
    const cancel = this.#cancels.get(node) ?? new AbortController();
    this.#cancels.set(node, cancel);
    return cancel.signal;
  }

  onPeerLost(node: NodeId): void {
    this.#cancels.get(node)?.abort();
    this.#cancels.delete(node);
  }
}
