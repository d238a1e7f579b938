/**
 * Minimum-cost maximum flow by the primal-dual method (Ford and Fulkerson, "Flows in Networks", 1962, chapter III).
 *
 * Every node of the network has a potential. An arc is tight if its cost is exactly the difference between the
 * potentials of its two ends. Flow is sent only along tight arcs, so it always has the lowest cost for its amount. When
 * no more flow can be sent, the potentials of all nodes that the source cannot reach along tight arcs are raised, by
 * just enough to make one more arc tight. This is fast if there are few different costs.
 */

/** A flow network. Each arc has a capacity and a cost, which are integers of at least 0. */
export class FlowNetwork {
  readonly #nodes: number;
  /**
   * The target node of each arc. An arc's number is its index, which is even. Its reverse (residual) arc is
   * at the next index.
   */
  readonly #to: Int32Array;
  readonly #room: Int32Array;
  readonly #cost: Int32Array;
  /** The arcs that leave a node form a linked list: `#first` is indexed by node, `#next` by arc, and -1 is the end. */
  readonly #first: Int32Array;
  readonly #next: Int32Array;
  readonly #current: Int32Array;
  readonly #potential: Float64Array;
  /** Marks the nodes that are on the current search path, or from which the sink cannot be reached. */
  readonly #closed: Uint8Array;
  #arcs = 0;
  #sink = -1;

  /** The nodes are numbered from 0 to `nodes` - 1. There can be at most `arcs` arcs. */
  constructor(nodes: number, arcs: number) {
    this.#nodes = nodes;
    this.#to = new Int32Array(2 * arcs);
    this.#room = new Int32Array(2 * arcs);
    this.#cost = new Int32Array(2 * arcs);
    this.#next = new Int32Array(2 * arcs);
    this.#first = new Int32Array(nodes).fill(-1);
    this.#current = new Int32Array(nodes);
    this.#potential = new Float64Array(nodes);
    this.#closed = new Uint8Array(nodes);
  }

  /** Adds an arc. Returns its number, for {@link FlowNetwork.carried}. */
  arc(from: number, to: number, capacity: number, cost: number): number {
    const arc = this.#half(from, to, capacity, cost);
    this.#half(to, from, 0, -cost);
    return arc;
  }

  #half(from: number, to: number, room: number, cost: number): number {
    const half = this.#arcs++;
    this.#to[half] = to;
    this.#room[half] = room;
    this.#cost[half] = cost;
    this.#next[half] = this.#first[from]!;
    this.#first[from] = half;
    return half;
  }

  carried(arc: number): number {
    return this.#room[arc + 1]!;
  }

  /** Sends as much flow as possible from `source` to `sink`, and returns the amount. Call it only once. */
  send(source: number, sink: number): number {
    this.#sink = sink;
    let total = 0;
    do {
      for (let sent = -1; sent !== 0; total += sent) {
        this.#closed.fill(0);
        this.#current.set(this.#first);
        sent = this.#push(source, Number.MAX_SAFE_INTEGER);
      }
    } while (this.#raise());
    return total;
  }

  /** Sends up to `limit` units of flow from a node to the sink, only along cheapest paths. Returns the amount sent. */
  #push(node: number, limit: number): number {
    if (node === this.#sink) return limit;
    this.#closed[node] = 1;
    let sent = 0;
    for (let arc = this.#current[node]!; arc >= 0; arc = this.#next[arc]!) {
      this.#current[node] = arc;
      const to = this.#to[arc]!;
      if (this.#room[arc]! === 0 || this.#closed[to]! === 1) continue;
      if (this.#cost[arc]! !== this.#potential[to]! - this.#potential[node]!) continue;
      const part = this.#push(to, Math.min(limit - sent, this.#room[arc]!));
      this.#room[arc]! -= part;
      this.#room[arc ^ 1]! += part;
      sent += part;
      if (sent === limit) {
        this.#closed[node] = 0;
        break;
      }
    }
    return sent;
  }

  /** Raises the nodes' potentials just enough to make one more arc usable. Returns false if the flow is maximal. */
  #raise(): boolean {
    let step = Infinity;
    for (let node = 0; node < this.#nodes; node++) {
      if (this.#closed[node] === 0) continue;
      for (let arc = this.#first[node]!; arc >= 0; arc = this.#next[arc]!) {
        const to = this.#to[arc]!;
        if (this.#room[arc]! === 0 || this.#closed[to]! === 1) continue;
        step = Math.min(step, this.#cost[arc]! + this.#potential[node]! - this.#potential[to]!);
      }
    }
    if (step === Infinity) return false;
    for (let node = 0; node < this.#nodes; node++) {
      if (this.#closed[node] === 0) this.#potential[node]! += step;
    }
    return true;
  }
}
