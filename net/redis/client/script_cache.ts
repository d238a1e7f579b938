/**
 * Caches the Lua scripts that clients can invoke by their SHA-1 digest. The Redis port replaces the digest with the
 * script's source, so the key's leader needs no cache. As in Redis, a script that was sent with EVAL may be evicted;
 * the client then gets NOSCRIPT and sends the script again.
 *
 * Some libraries load a script only once, so a script from SCRIPT LOAD stays until SCRIPT FLUSH. It is sent to all
 * members, and a node that lacks a script, for example after a restart, first asks the other members for it.
 *
 * All users share the cache. A limited user (read-only, or restricted to key prefixes) may therefore fill only part of
 * it with SCRIPT LOAD, and eviction starts with the user whose EVAL scripts take the most bytes.
 */

import { sha1Hex } from "../lua/redis_library.ts";
import { checkScript } from "../lua/engine.ts";
import { StepAborted } from "../datatypes/key_space.ts";
import { ReplyError } from "../datatypes/reply.ts";
import type { NodeId } from "../../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../../actors/messages/directory.ts";
import type { RedisPortProtocol } from "../../../actors/messages/redis_port_protocol.ts";
import { LIMITS } from "../../../storage/util/limits.ts";

/** The timeout for requests to the script cache of another member. */
const TIMEOUT = { timeoutMs: 500 };
/** The memory that a script needs besides its text. */
const ENTRY_BYTES = 512;
/**
 * The limit on the total size of scripts from SCRIPT LOAD, which leaves a quarter of the cache for EVAL scripts. At the
 * limit, SCRIPT LOAD fails.
 */
const MAX_LOADED_BYTES = LIMITS.scriptCacheBytes * 3 / 4;
/**
 * The limit on the total size of the scripts that one limited user (read-only, or restricted to key prefixes) may add
 * with SCRIPT LOAD. At the limit, the command fails.
 */
const MAX_USER_BYTES = LIMITS.scriptCacheBytes / 8;

/** The cache usage of one limited user (read-only, or restricted to key prefixes). All other users share one record. */
interface Usage {
  readonly user: string | undefined;
  /** The digests of the scripts that were sent with EVAL, least recently used first. */
  readonly recent: Set<string>;
  recentBytes: number;
  loadedBytes: number;
}

interface Script {
  readonly source: Uint8Array;
  /** Whether the script was added with SCRIPT LOAD, which protects it from eviction. */
  readonly isLoaded: boolean;
  readonly usage: Usage;
}

/** A node's cache of Lua scripts. The `user` parameter of its methods is the quota name from `quotaNameOf`. */
export class ScriptCache {
  readonly #scripts = new Map<string, Script>();
  readonly #usages = new Map<Usage["user"], Usage>();
  #loadedBytes = 0;
  #recentBytes = 0;

  constructor(
    readonly context: NodeContext<RedisPortProtocol>,
    readonly others: () => readonly NodeId[],
  ) {}

  /** Looks up a script in this node's cache only. */
  get(sha: string): Uint8Array | undefined {
    const script = this.#scripts.get(sha);
    if (script?.usage.recent.delete(sha)) script.usage.recent.add(sha);
    return script?.source;
  }

  isLoaded(sha: string): boolean {
    return this.#scripts.get(sha)?.isLoaded ?? false;
  }

  /** Answers another member's `findScript`. */
  report(sha: string): RedisPortProtocol["findScript"][1] {
    const user = this.#scripts.get(sha)?.usage.user;
    return { source: this.get(sha) ?? null, isLoaded: this.isLoaded(sha), ...(user && { user }) };
  }

  /** Caches the script of an EVAL on this node, unless a quick check (one slice of work) finds a compile error. */
  remember(source: Uint8Array, user?: string): void {
    if (this.get(sha1Hex(source)) !== undefined) return;
    if (!(checkScript(source, LIMITS.sliceWork) instanceof ReplyError)) this.keep(source, false, user);
  }

  /**
   * Stores a script on this node and on every member that responds. Returns its digest.
   *
   * @throws {ReplyError} if the script does not compile, or if this node has no room for it
   */
  async load(source: Uint8Array, user?: string): Promise<string> {
    const error = this.isLoaded(sha1Hex(source)) ? null : checkScript(source, LIMITS.stepWork);
    if (error !== null) throw error instanceof StepAborted ? new ReplyError(`ERR ${error.message}`) : error;
    const sha = this.keep(source, true, user);
    if (!this.isLoaded(sha)) {
      const advice = "send the script with EVAL, or make room with SCRIPT FLUSH";
      const own = user === undefined ? "" : `, and those of user ${user} at most ${MAX_USER_BYTES} bytes`;
      throw new ReplyError(
        `ERR the loaded scripts may have at most ${MAX_LOADED_BYTES} bytes in total${own}; ${advice}`,
      );
    }
    await Promise.allSettled(
      this.others().map((node) =>
        this.#portOf(node).ask("keepScript", { source, ...(user && { user }) }, TIMEOUT)
      ),
    );
    return sha;
  }

  /** Caches a script if there is room, and returns its digest. `isLoaded` is true for a script from SCRIPT LOAD. */
  keep(source: Uint8Array, isLoaded: boolean, user?: string): string {
    const [sha, sizeBytes] = [sha1Hex(source), source.length + ENTRY_BYTES];
    const maxBytes = isLoaded ? MAX_LOADED_BYTES : LIMITS.scriptCacheBytes;
    if (this.isLoaded(sha) || this.#loadedBytes + sizeBytes > maxBytes) return sha;
    const usage = this.#usages.get(user) ?? { user, recent: new Set(), recentBytes: 0, loadedBytes: 0 };
    this.#usages.set(user, usage);
    if (isLoaded && user !== undefined && usage.loadedBytes + sizeBytes > MAX_USER_BYTES) return sha;
    if (this.#scripts.has(sha)) this.#forgetRecent(sha);
    // Copy the source, because it may be a view that would keep a large buffer in memory.
    this.#scripts.set(sha, { source: new Uint8Array(source), isLoaded, usage });
    if (isLoaded) {
      usage.loadedBytes += sizeBytes;
      this.#loadedBytes += sizeBytes;
    } else {
      usage.recent.add(sha);
      usage.recentBytes += sizeBytes;
      this.#recentBytes += sizeBytes;
    }
    while (this.#loadedBytes + this.#recentBytes > LIMITS.scriptCacheBytes) {
      const [oldest] = this.#usages.values().reduce((a, b) => b.recentBytes > a.recentBytes ? b : a).recent;
      this.#forgetRecent(oldest!);
    }
    return sha;
  }

  #forgetRecent(sha: string): void {
    const { source, usage } = this.#scripts.get(sha)!;
    this.#scripts.delete(sha);
    usage.recent.delete(sha);
    usage.recentBytes -= source.length + ENTRY_BYTES;
    this.#recentBytes -= source.length + ENTRY_BYTES;
  }

  clear(): void {
    this.#scripts.clear();
    this.#usages.clear();
    this.#loadedBytes = 0;
    this.#recentBytes = 0;
  }

  /** Looks up a script locally, and then on the other members. Returns undefined if no responding member has it. */
  async find(sha: string): Promise<Uint8Array | undefined> {
    const ask = async (node: NodeId) => {
      const { source, isLoaded, user } = await this.#portOf(node).ask("findScript", { sha }, TIMEOUT);
      if (source === null || this.keep(source, isLoaded, user) !== sha) {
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
