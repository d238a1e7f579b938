/** The disk space that the nodes of one simulated host share. */

/** The file system of a host. Each node has its own files and disk faults, but they all use up the same space. */
export class SimulatedVolume {
  /** The size of the file system. This is not a fault, so it stays when the faults are healed. */
  sizeBytes: number = Infinity;

  readonly #disks: { readonly usedBytes: number }[] = [];

  /** Count the files of one more node. */
  add(disk: { readonly usedBytes: number }): void {
    this.#disks.push(disk);
  }

  /** The total size of the files of all nodes, including those that do not run. */
  get usedBytes(): number {
    return this.#disks.reduce((sum, disk) => sum + disk.usedBytes, 0);
  }

  /** How many more bytes fit. */
  get freeBytes(): number {
    if (this.sizeBytes === Infinity) return Infinity;
    return Math.max(0, Math.floor(this.sizeBytes) - this.usedBytes);
  }
}
