/**
 * The files in which the surviving nodes exchange their reports after the cluster has lost its majority. They contain
 * no keys and no secrets.
 */

import { makeDurableDirectory, writeAll } from "../../../storage/engine/files.ts";
import type { Disk } from "../../../storage/env/environment.ts";
import { decodeUtf8, encodeUtf8, fromHex, toHex } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { flag, hexId, integer, list, record, schema, text } from "../../../storage/util/schema.ts";
import type { SurvivorReport } from "../../dynamo/recovery/survivors.ts";
import { decodeRing, encodeRing } from "../../dynamo/ring/ring_codec.ts";
import { errorMessage } from "../../runtime/supervisor.ts";
import { contentsOf, writeFile } from "../directories.ts";
import { DirectoryError } from "./directory.ts";

const savedReport = record({
  node: hexId(16),
  ring: text(LIMITS.messageBytes),
  rounds: record({ announced: integer(0), closed: integer(0), sealed: integer(0) }),
  addresses: list(
    record({ node: hexId(16), startNumber: integer(0), address: text(LIMITS.nameBytes, 1) }),
    LIMITS.members,
  ),
  isIntact: flag,
  stored: list(integer(0), LIMITS.partitions),
});

/** Writes a report into `directory`, under the id of its node. */
export async function writeReport(disk: Disk, directory: string, report: SurvivorReport): Promise<void> {
  const json = encodeUtf8(`${JSON.stringify({ ...report, ring: toHex(encodeRing(report.ring)) })}\n`);
  await makeDurableDirectory(disk, directory);
  await writeFile(disk, `${directory}/${report.node}.json`, (file) => writeAll(file, [json], 0));
}

/** Reads all reports in `directory`, which need not exist. @throws {DirectoryError} if one is damaged */
export function readReports(disk: Disk, directory: string): SurvivorReport[] {
  return contentsOf(disk, directory).filter((name) => /^[0-9a-f]{32}\.json$/.test(name)).map((name) => {
    using file = disk.open(`${directory}/${name}`);
    const bytes = new Uint8Array(file.size());
    file.read(bytes, 0);
    try {
      const report = schema(savedReport, JSON.parse(decodeUtf8(bytes)));
      const decoded = decodeRing(fromHex(report.ring) ?? new Uint8Array(0));
      if (!decoded.ok) throw new Error(decoded.message);
      if (!name.startsWith(report.node)) throw new Error("it belongs to another node");
      return { ...report, ring: decoded.ring };
    } catch (error) {
      throw new DirectoryError(`${directory}/${name} is damaged (${errorMessage(error)}): copy it again`);
    }
  });
}
