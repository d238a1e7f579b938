/** Applies the steps of a secret rotation (`actors/admin/secret_change.ts`) to a node's secret file. */

import { dirname } from "node:path";
import { type Disk, DiskError, type Lock } from "../../storage/env/environment.ts";
import { writeAll } from "../../storage/engine/files.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { decodeTextFile, InvalidTextError } from "../../storage/util/text_file.ts";
import {
  afterStep,
  hasTaken,
  MAX_SECRETS,
  type SecretStep,
  splitSecrets,
  stepBefore,
} from "../admin_rules/secrets.ts";
import { writeFile } from "./directories.ts";
import { secretProblem } from "./settings.ts";

const NO_FILE =
  "this node has no secret file, so change the secret in the environment or program that starts the node";

export class SecretFile {
  #last: Promise<unknown> = Promise.resolve();

  /** @param path the file, which has one secret on each line; undefined if the node has none */
  constructor(readonly disk: Disk, readonly path: string | undefined) {}

  /**
   * Applies one step to the file. Resolves to null once the result is durable, or to an error message, which never
   * contains a secret. After a failure or a crash, the file has either its old or its new contents.
   */
  save(step: SecretStep): Promise<string | null> {
    const { path } = this;
    if (path === undefined) return Promise.resolve(NO_FILE);
    const saved = this.#last.then(() => this.#save(path, step)).catch((error) => {
      if (error instanceof InvalidTextError) return `${path}: ${error.message}`;
      if (!(error instanceof DiskError)) throw error;
      const advice = error.code === "denied" ? ": the node's user must own the file and its directory" : "";
      return `${path} cannot be replaced (${error.message})${advice}`;
    });
    this.#last = saved.catch(() => {});
    return saved;
  }

  async #save(path: string, step: SecretStep): Promise<string | null> {
    const { disk } = this;
    // Lock the file before changing it: all nodes on a machine share it, and two of them may be updating it at once.
    using stack = new DisposableStack();
    let secrets = readSecrets(disk, path);
    if (!hasTaken(secrets, step)) {
      stack.adopt(takeLock(disk, `${path}.lock`), (lock) => lock.release());
      secrets = readSecrets(disk, path);
    }
    if (secrets.length === 0 || secretProblem(secrets) !== null) return `${path} is not a list of secrets`;
    if (hasTaken(secrets, step)) {
      await disk.syncDirectory(dirname(path)); // an earlier attempt may have failed just before this sync
      return null;
    }
    const before = stepBefore(step);
    if (before !== null && !hasTaken(secrets, before)) return `another secret rotation has changed ${path}`;
    const next = afterStep(secrets, step);
    if (step.step === "add" && next.length > MAX_SECRETS) {
      return `${path} has ${secrets.length} secrets already, so finish the change to one of them first`;
    }
    // Remove any leftover temporary file instead of reusing it. It may be readable by other users, and a node refuses
    // to start with such a secret file.
    if (disk.exists(`${path}.tmp`)) disk.remove(`${path}.tmp`);
    await writeFile(disk, path, (file) => writeAll(file, [encodeUtf8(`${next.join("\n")}\n`)], 0));
    return null;
  }
}

/**
 * Acquires the lock, replacing the lock file if this user cannot open it. Such a file is left behind when root copies
 * the directory from another machine. No node can be holding it, because all nodes on a machine run as the same user.
 */
function takeLock(disk: Disk, path: string): Lock {
  try {
    return disk.lock(path);
  } catch (error) {
    const isForeign = error instanceof DiskError && error.code === "denied" && disk.exists(path);
    if (!isForeign) throw error;
  }
  disk.remove(path);
  return disk.lock(path);
}

function readSecrets(disk: Disk, path: string): string[] {
  using file = disk.open(path);
  const bytes = new Uint8Array(file.size());
  return splitSecrets(decodeTextFile(bytes.subarray(0, file.read(bytes, 0))));
}
