/** Collects the members' reports on the upgrade, and saves this node's stage (`actors/dynamo/gossip/upgrade.ts`). */

import { encodeWhole, hex, struct, u8 } from "../../storage/util/binary.ts";
import { readWhole } from "../../storage/util/byte_reader.ts";
import { ifExpected } from "../../storage/util/expected.ts";
import {
  type ClusterStage,
  findMissing,
  nextStage,
  STAGE,
  type StageReport,
  type UpgradeEvidence,
} from "../dynamo/gossip/upgrade.ts";
import type { NodeId } from "../dynamo/object/ids.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { MetadataEntry, NodeJournal } from "./node_journal.ts";

const UPGRADE = "upgrade";
const savedStage = struct({ clusterId: hex(16), stage: u8 });

/** Returns the stage that the node has saved for this cluster. */
export function loadStage(journal: NodeJournal, { clusterId }: Pick<Ring, "clusterId">): number {
  const bytes = journal.get(UPGRADE);
  const saved = bytes && readWhole(bytes, savedStage.read);
  return saved?.clusterId === clusterId ? Math.min(saved.stage, STAGE.complete) : STAGE.upgraded;
}

/** Returns the entries that carry the stage over from the cluster `from` to a new cluster with the same data. */
export function carryStage(journal: NodeJournal, from: Ring, { clusterId }: Ring): MetadataEntry[] {
  const stage = loadStage(journal, from);
  return stage < STAGE.marked ? [] : [[UPGRADE, encodeWhole(savedStage, { clusterId, stage })]];
}

/** Saves a stage, together with the mark that makes 0.2.0 refuse the directory. Does nothing for the first stage. */
export async function saveStage(journal: NodeJournal, stage: ClusterStage): Promise<void> {
  if (stage.stage < STAGE.marked) return;
  journal.raiseFormat();
  await journal.set(UPGRADE, encodeWhole(savedStage, stage));
}

export interface UpgradeKeeperOptions {
  readonly journal: NodeJournal;
  /** Whether this node acts as one of the release before, which knows no stages. */
  readonly isOld: boolean;
  ring(): Ring;
  isConnected(node: NodeId): boolean;
  /** Called when a new stage is durable. */
  onStage(): void;
  onBug(error: unknown): void;
}

export class UpgradeKeeper {
  /** The latest report of each member. Null if the member has last connected with the old protocol. */
  readonly #reports = new Map<NodeId, StageReport | null>();
  /** The latest save, until it has ended. */
  #saving: ClusterStage & { readonly saved: Promise<void> } | null = null;

  constructor(readonly options: UpgradeKeeperOptions) {}

  get stage(): number {
    return loadStage(this.options.journal, this.options.ring());
  }

  /** The members that keep this node from its next stage. */
  missing(): NodeId[] {
    return findMissing(this.#evidence(false));
  }

  /** Whether a member is known to run 0.2.0. */
  hasOldMember(): boolean {
    return this.options.isOld || this.missing().some((node) => this.#reports.get(node) === null);
  }

  /** Takes the report of a member, or null from one that runs 0.2.0. */
  hear(node: NodeId, report: StageReport | null): void {
    if (!this.options.ring().members.some(({ id }) => id === node)) return;
    this.#reports.set(node, report);
    this.advance();
  }

  /** Enters the next stage if it is due. If the disk fails, the next report or transaction tries again. */
  advance(isWanted = false): void {
    if (this.stage === STAGE.complete) return;
    const stage = nextStage(this.#evidence(isWanted));
    const { clusterId } = this.options.ring();
    this.enter({ clusterId, stage }).catch(ifExpected(null)).catch(this.options.onBug);
  }

  /** Resolves when this node has durably reached the stage, or a later one. Rejects if the disk fails. */
  async enter({ clusterId, stage }: ClusterStage): Promise<void> {
    const { journal, isOld, onStage } = this.options;
    if (isOld || stage <= loadStage(journal, { clusterId })) return;
    if (this.#saving?.clusterId === clusterId && stage <= this.#saving.stage) return await this.#saving.saved;
    const saving = { clusterId, stage, saved: saveStage(journal, { clusterId, stage }) };
    this.#saving = saving;
    try {
      await saving.saved;
    } finally {
      if (this.#saving === saving) this.#saving = null;
    }
    onStage();
    this.advance();
  }

  #evidence(isWanted: boolean): UpgradeEvidence {
    const { journal, ring, isConnected } = this.options;
    const { epoch, members } = ring();
    const others = members.filter(({ id }) => id !== journal.identity).map(({ id: node }) => (
      { node, report: this.#reports.get(node) ?? undefined, isConnected: isConnected(node) }
    ));
    return { stage: this.stage, epoch, others, isWanted };
  }
}
