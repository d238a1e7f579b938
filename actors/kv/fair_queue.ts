/** A queue that serves clients in turn (round robin), so that a client that floods it mostly delays its own calls. */

interface WaitingClient<Call> {
  /** The client's calls in arrival order, each with the function that starts it. */
  readonly calls: Map<Call, () => void>;
  /** When the client last had its turn or, if it has had none, when it started waiting. */
  servedAt: number;
}

/** Calls with the same `client` share one turn. All times are those of the monotonic clock. */
export class FairQueue<Call extends { readonly client: unknown }> {
  /** The waiting clients, in the order in which they will be served. Each has at least one queued call. */
  readonly #clients = new Map<unknown, WaitingClient<Call>>();
  #length = 0;

  /** The number of queued calls. */
  get length(): number {
    return this.#length;
  }

  hasCallOf(client: unknown): boolean {
    return this.#clients.has(client);
  }

  /** When this call's client last had its turn or, failing that, started waiting. Null if the call is not queued. */
  servedAt(call: Call): number | null {
    const client = this.#clients.get(call.client);
    return client?.calls.has(call) ? client.servedAt : null;
  }

  add(call: Call, begin: () => void, now: number): void {
    const client = this.#clients.get(call.client) ?? { calls: new Map(), servedAt: now };
    this.#clients.set(call.client, client);
    client.calls.set(call, begin);
    this.#length++;
  }

  /** Takes the oldest call of the next client, and moves that client to the end. The queue must not be empty. */
  take(now: number): [call: Call, begin: () => void] {
    const [key, client] = this.#clients.entries().next().value!;
    const [call, begin] = client.calls.entries().next().value!;
    this.#clients.delete(key);
    this.#clients.set(key, client);
    client.servedAt = now;
    this.remove(call);
    return [call, begin];
  }

  /** Removes the call from the queue. Does nothing if it is not queued. */
  remove(call: Call): void {
    const client = this.#clients.get(call.client);
    if (!client?.calls.delete(call)) return;
    if (client.calls.size === 0) this.#clients.delete(call.client);
    this.#length--;
  }
}
