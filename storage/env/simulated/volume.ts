/** The disk space that the nodes of one simulated host share. */

/** The file system of a host. Each node has its own files and disk faults, but they all use up the same space. */
export class SimulatedVolume {
  /** The size of the file system. This is not a fault, so it stays when the faults are healed. */
  sizeBytes: number = Infinity;
  /** A smaller size that a fault sets, as if another program had taken the rest of the space. */
  capacityBytes: number = Infinity;

  readonly #disks: { readonly usedBytes: number }[] = [];

  /** Create a volume of unlimited size. */
  constructor() {
    Object.seal(this);
  }

  /** Add a node's disk to the volume, so that its files count towards the used space. */
  add(disk: { readonly usedBytes: number }): void {
    this.#disks.push(disk);
  }

  /** The total size of the files of all nodes, including those that do not run. */
  get usedBytes(): number {
    return this.#disks.reduce((sum, disk) => sum + disk.usedBytes, 0);
  }

  /** How many more bytes fit. */
  get freeBytes(): number {
    const limitBytes = Math.min(this.sizeBytes, this.capacityBytes);
    if (limitBytes === Infinity) return Infinity;
    return Math.max(0, Math.floor(limitBytes) - this.usedBytes);
  }
}
