/** A queue that serves its clients in turn (round robin), so that a flood delays mostly its own calls. */

interface WaitingClient<Call> {
  /** Its calls in the order of their arrival, each with the function that begins it. */
  readonly calls: Map<Call, () => void>;
  /** When it last had its turn, or began to wait. */
  servedAt: number;
}

/** Calls with the same `client` share one turn. All times are those of the monotonic clock. */
export class FairQueue<Call extends { readonly client: unknown }> {
  /** The first client is next. Each one has at least one call. */
  readonly #clients = new Map<unknown, WaitingClient<Call>>();
  #length = 0;

  /** The number of calls that wait. */
  get length(): number {
    return this.#length;
  }

  hasCallOf(client: unknown): boolean {
    return this.#clients.has(client);
  }

  /** When the client of a call last had its turn, or began to wait. Null unless the call waits. */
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

  /** Does nothing unless the call waits. */
  remove(call: Call): void {
    const client = this.#clients.get(call.client);
    if (!client?.calls.delete(call)) return;
    if (client.calls.size === 0) this.#clients.delete(call.client);
    this.#length--;
  }
}
