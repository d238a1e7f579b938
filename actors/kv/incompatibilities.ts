import { type Incompatibility, MAX_INCOMPATIBILITIES } from "../messages/overview.ts";

/** Counts the Redis commands that a node has refused, and those that it has run without isolation. */
export class Incompatibilities {
  readonly #counts = new Map<Incompatibility["reason"], Map<string, number>>();

  /**
   * Counts one occurrence. `command` becomes a label in the public `/metrics`, so it must not be client-supplied text.
   */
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
