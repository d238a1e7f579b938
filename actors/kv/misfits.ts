import { MAX_MISFITS, type Misfit } from "../messages/overview.ts";

/** Counts the Redis commands that a node has refused, and its transactions over several keys. */
export class Misfits {
  readonly #counts = new Map<Misfit["reason"], Map<string, number>>();

  /** `command` becomes a label of the public `/metrics`, so it must not contain a client's own text. */
  add(reason: Misfit["reason"], command: string): void {
    const counts = this.#counts.get(reason) ?? new Map<string, number>();
    const name = counts.has(command) || counts.size < MAX_MISFITS - 1 ? command : "other";
    this.#counts.set(reason, counts.set(name, (counts.get(name) ?? 0) + 1));
  }

  /** Returns the counts, the highest first. */
  list(): Misfit[] {
    return [...this.#counts]
      .flatMap(([reason, counts]) => Array.from(counts, ([command, count]) => ({ reason, command, count })))
      .sort((a, b) => b.count - a.count);
  }
}
