/**
 * The partitions whose copies may be outdated, because the data directory was restored from an old backup, or damage
 * has uncovered older records.
 *
 * Such a copy may hold a value whose tombstone was collected since. If this copy were merged with the copies of other
 * owners, the deleted value would come back. So the store sends nothing from such a copy and merges nothing into it,
 * until `actors/repair/recovery.ts` decides whether to fetch the partition again or to accept the copy as it is.
 */

export class OutdatedCopies {
  readonly #partitions: Set<number>;

  constructor(known: readonly number[], readonly save: (partitions: readonly number[]) => Promise<void>) {
    this.#partitions = new Set(known);
  }

  has(partition: number): boolean {
    return this.#partitions.has(partition);
  }

  list(): number[] {
    return [...this.#partitions];
  }

  /** Marks the copies of partitions as possibly outdated. Resolves to false if this could not be saved on disk. */
  async add(partitions: readonly number[]): Promise<boolean> {
    if (partitions.length === 0) return true;
    for (const partition of partitions) this.#partitions.add(partition);
    return await this.#saveList();
  }

  /** Removes a partition's "possibly outdated" mark, after its copy was fetched again or accepted unchanged. */
  clear(partition: number): void {
    if (this.#partitions.delete(partition)) void this.#saveList();
  }

  #saveList(): Promise<boolean> {
    return this.save(this.list()).then(() => true, () => false);
  }
}
