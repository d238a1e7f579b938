/**
 * The scripts that clients can name by their SHA-1 digest. The port replaces the digest by the script, so a leader
 * needs no cache. As in Redis, the cache may lose a script of EVAL, and the client then gets NOSCRIPT and sends the
 * script again.
 *
 * Some libraries load a script once and never again. So a script of SCRIPT LOAD stays until SCRIPT FLUSH. It is sent to
 * all members, and a node that lacks a script, for example after a restart, first asks the others.
 */

import { sha1Hex } from "./lua/redis_library.ts";
import { checkScript } from "./lua/engine.ts";
import { StepAborted } from "./datatypes/key_space.ts";
import { ReplyError } from "./datatypes/reply.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import type { RedisPortProtocol } from "../../actors/messages/redis_port_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** How long another member may take to answer. */
const TIMEOUT = { timeoutMs: 500 };
/** The memory that a script needs besides its text. */
const ENTRY_BYTES = 512;
/** The scripts of SCRIPT LOAD leave a quarter of the cache to those of EVAL. */
const MAX_LOADED_BYTES = LIMITS.scriptCacheBytes * 3 / 4;

export class ScriptCache {
  /** The scripts of SCRIPT LOAD, by their digests. */
  readonly #loaded = new Map<string, Uint8Array>();
  /** The other scripts. The script that was used last comes last. */
  readonly #recent = new Map<string, Uint8Array>();
  #loadedBytes = 0;
  #recentBytes = 0;

  constructor(
    readonly context: NodeContext<RedisPortProtocol>,
    readonly others: () => readonly NodeId[],
  ) {}

  /** Returns a script that this node has. */
  get(sha: string): Uint8Array | undefined {
    const source = this.#recent.get(sha);
    if (source !== undefined && this.#recent.delete(sha)) this.#recent.set(sha, source);
    return source ?? this.#loaded.get(sha);
  }

  isLoaded(sha: string): boolean {
    return this.#loaded.has(sha);
  }

  /** Keeps the script of an EVAL at this node, unless a slice of work shows that it does not compile. */
  remember(source: Uint8Array): void {
    if (this.get(sha1Hex(source)) !== undefined) return;
    if (!(checkScript(source, LIMITS.sliceWork) instanceof ReplyError)) this.keep(source, false);
  }

  /**
   * Keeps a script at this node and at the members that answer. Returns its digest.
   *
   * @throws {ReplyError} if the script does not compile, or if this node has no room for it
   */
  async load(source: Uint8Array): Promise<string> {
    const error = this.isLoaded(sha1Hex(source)) ? null : checkScript(source, LIMITS.stepWork);
    if (error !== null) throw error instanceof StepAborted ? new ReplyError(`ERR ${error.message}`) : error;
    const sha = this.keep(source, true);
    if (!this.isLoaded(sha)) {
      const advice = "send the script with EVAL, or make room with SCRIPT FLUSH";
      throw new ReplyError(`ERR the loaded scripts may have ${MAX_LOADED_BYTES} bytes together; ${advice}`);
    }
    await Promise.allSettled(
      this.others().map((node) => this.#portOf(node).ask("keepScript", { source }, TIMEOUT)),
    );
    return sha;
  }

  /** Keeps a script if there is room, and returns its digest. `isLoaded` says that it comes from SCRIPT LOAD. */
  keep(source: Uint8Array, isLoaded: boolean): string {
    const [sha, sizeBytes] = [sha1Hex(source), source.length + ENTRY_BYTES];
    const maxBytes = isLoaded ? MAX_LOADED_BYTES : LIMITS.scriptCacheBytes;
    if (this.isLoaded(sha) || this.#loadedBytes + sizeBytes > maxBytes) return sha;
    if (this.#recent.delete(sha)) this.#recentBytes -= sizeBytes;
    // The given bytes may be a part of a large buffer.
    (isLoaded ? this.#loaded : this.#recent).set(sha, new Uint8Array(source));
    if (isLoaded) this.#loadedBytes += sizeBytes;
    else this.#recentBytes += sizeBytes;
    for (const [oldest, { length }] of this.#recent) {
      if (this.#loadedBytes + this.#recentBytes <= LIMITS.scriptCacheBytes) break;
      this.#recent.delete(oldest);
      this.#recentBytes -= length + ENTRY_BYTES;
    }
    return sha;
  }

  clear(): void {
    this.#loaded.clear();
    this.#recent.clear();
    this.#loadedBytes = this.#recentBytes = 0;
  }

  /** Returns a script of this node or of another member; undefined if no member that answers has it. */
  async find(sha: string): Promise<Uint8Array | undefined> {
    const ask = async (node: NodeId) => {
      const { source, isLoaded } = await this.#portOf(node).ask("findScript", { sha }, TIMEOUT);
      if (source === null || this.keep(source, isLoaded) !== sha) {
        throw new Error("the member lacks the script");
      }
      return source;
    };
    return this.get(sha) ?? await Promise.any(this.others().map(ask)).catch(() => undefined);
  }

  /** Empties the caches of this node and of the members that answer. */
  async flush(): Promise<void> {
    this.clear();
    await Promise.allSettled(
      this.others().map((node) => this.#portOf(node).ask("flushScripts", {}, TIMEOUT)),
    );
  }

  #portOf(node: NodeId) {
    return this.context.ref({ node, actor: "redis_port" });
  }
}
