/** The target of the journal in which a node keeps its metadata. */

import { fromHex } from "../../storage/util/bytes.ts";
import { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { Damage } from "../../storage/engine/engine.ts";
import { openJournal } from "../../storage/journal/journal.ts";
import { MARKED_FORMAT, openNodeJournal } from "../../actors/node/node_journal.ts";
import { type FlipTarget, largest, refused, type StoreContents, Truth } from "./flip_target.ts";
import { type Files, MemoryDisk } from "./memory_disk.ts";
import { frozenEnvironment } from "./frozen_environment.ts";

const DIRECTORY = "node";

const ENTRIES = 40;

/** Create the target. It is the same every time. */
export async function nodeFlipTarget(name: string): Promise<FlipTarget> {
  const disk = new MemoryDisk();
  const truth = new Truth();
  const random = new SimulatedRandom(name);
  const journal = await openNodeJournal(frozenEnvironment(disk, DIRECTORY));
  truth.write([["identity", fromHex(journal.identity)!]]);
  for (let n = 0; n < 250; n++) {
    const entry = [`name-${random.integer(ENTRIES)}`, random.bytes(100 + random.integer(200))] as const;
    await journal.set(...entry);
    truth.write([entry]);
  }
  await journal.close();
  const files = disk.snapshot();
  return { name, files, path: largest(files, /\.seg$/), truth, inspect: inspectJournal };
}

async function inspectJournal(files: Files, truth: Truth): Promise<StoreContents> {
  let warnings = 0;
  try {
    const doubts = [["doubt", Uint8Array.of(1)]] as const;
    const place = frozenEnvironment(new MemoryDisk(files), DIRECTORY, () => warnings++);
    const journal = await openNodeJournal({ ...place, doubts });
    const values = new Map([...truth.written.keys()].map((name) => [name, journal.get(name)]));
    values.set("identity", fromHex(journal.identity));
    const { damageAtOpen } = journal;
    await journal.close().catch(() => {});
    const damage = damageAtOpen.length > 0 ? [] : await verifyMetadata(files);
    // The doubts take the place of a store's id: they show that something may be lost.
    const id = journal.get("doubt") ? null : journal.identity;
    return { refusal: null, id, damageAtOpen, values, damage, warnings };
  } catch (error) {
    return refused(error, warnings);
  }
}

/** Verify the files as a plain journal. */
async function verifyMetadata(files: Files): Promise<readonly Damage[]> {
  const options = { ...frozenEnvironment(new MemoryDisk(files), DIRECTORY), sync: "always" } as const;
  const journal = await openJournal({ ...options, laterFormat: MARKED_FORMAT }, () => true);
  const damage = await journal.verify();
  await journal.close();
  return damage;
}
