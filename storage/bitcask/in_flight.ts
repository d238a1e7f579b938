/**
 * Keeps appended records in memory until they are durable, because the file may not have them yet.
 *
 * Records that were appended in one turn of the event loop share a promise, and form a group. When the promise
 * resolves, the whole group is forgotten. If the promise rejects, the group stays in memory, because the file may lack
 * its records. If the disk was only full, they are written later, and forgotten with the next durable group.
 *
 * @module
 */

interface Group {
  readonly durable: Promise<void>;
  /** The sequence number of the first change in the group. The following changes are numbered consecutively. */
  readonly first: number;
  /** The records of the changes, in order; null for a removal. */
  readonly records: (Uint8Array | null)[];
}

/** Holds the records of changes that are not durable yet, by the sequence number of the change. */
export class UnsyncedRecords {
  readonly #groups: Group[] = [];
  /** All changes up to this sequence number are durable. */
  #durable: number;

  constructor(durable: number) {
    this.#durable = durable;
  }

  /** Keep a record until `durable` resolves. `sequence` must be 1 higher than in the previous call. */
  add(durable: Promise<void>, sequence: number, record: Uint8Array | null): void {
    const last = this.#groups.at(-1);
    if (last?.durable === durable) {
      last.records.push(record);
      return;
    }
    const group = { durable, first: sequence, records: [record] };
    this.#groups.push(group);
    durable.then(() => {
      this.#durable = group.first + group.records.length - 1;
      this.#groups.splice(0, this.#groups.indexOf(group) + 1);
    }, () => {});
  }

  /** Returns the record of a change; null for a removal. Undefined if the change must be read from a file. */
  find(sequence: number): Uint8Array | null | undefined {
    if (sequence <= this.#durable) return undefined;
    const group = this.#groups.findLast(({ first }) => first <= sequence);
    return group?.records[sequence - group.first];
  }
}
