import { type Incompatibility, MAX_INCOMPATIBILITIES } from "../messages/overview.ts";

/** Counts the Redis commands that a node has refused, and its writes and transactions over several keys. */
export class Incompatibilities {
  readonly #counts = new Map<Incompatibility["reason"], Map<string, number>>();

  /** `command` becomes a label of the public `/metrics`, so it must not contain a client's own text. */
  add(reason: Incompatibility["reason"], command: string): void {
    const counts = this.#counts.get(reason) ?? new Map<string, number>();
    const name = counts.has(command) || counts.size < MAX_INCOMPATIBILITIES - 1 ? command : "other";
    this.#counts.set(reason, counts.set(name, (counts.get(name) ?? 0) + 1));
  }

  /** Returns the counts, the highest first. */
  list(): Incompatibility[] {
    return [...this.#counts]
      .flatMap(([reason, counts]) => Array.from(counts, ([command, count]) => ({ reason, command, count })))
      .sort((a, b) => b.count - a.count);
  }
}
