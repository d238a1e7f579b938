/**
 * The scripts that clients can name by their SHA-1 digest. The port replaces the digest by the script, so a leader
 * needs no cache. As in Redis, the cache may lose a script of EVAL, and the client then gets NOSCRIPT and sends the
 * script again.
 *
 * Some libraries load a script once and never again. So a script of SCRIPT LOAD stays until SCRIPT FLUSH. It is sent to
 * all members, and a node that lacks a script, for example after a restart, first asks the others.
 *
 * All users share the cache. So a limited user (read-only, or with prefixes) may load only a part of it, and the user
 * with the most bytes of EVAL loses a script first.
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
/** A limited user may load this much. */
const MAX_USER_BYTES = LIMITS.scriptCacheBytes / 8;

/** The scripts that one limited user has brought, or all other users together. */
interface Usage {
  readonly user: string | undefined;
  /** The digests of the scripts of EVAL. The script that was used last comes last. */
  readonly recent: Set<string>;
  recentBytes: number;
  loadedBytes: number;
}

interface Script {
  readonly source: Uint8Array;
  /** Whether it comes from SCRIPT LOAD. */
  readonly isLoaded: boolean;
  readonly usage: Usage;
}

/** The parameter `user` of its methods is the result of `quotaNameOf`. */
export class ScriptCache {
  readonly #scripts = new Map<string, Script>();
  readonly #usages = new Map<Usage["user"], Usage>();
  #loadedBytes = 0;
  #recentBytes = 0;

  constructor(
    readonly context: NodeContext<RedisPortProtocol>,
    readonly others: () => readonly NodeId[],
  ) {}

  /** Returns a script that this node has. */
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

  /** Keeps the script of an EVAL at this node, unless a slice of work shows that it does not compile. */
  remember(source: Uint8Array, user?: string): void {
    if (this.get(sha1Hex(source)) !== undefined) return;
    if (!(checkScript(source, LIMITS.sliceWork) instanceof ReplyError)) this.keep(source, false, user);
  }

  /**
   * Keeps a script at this node and at the members that answer. Returns its digest.
   *
   * @throws {ReplyError} if the script does not compile, or if this node has no room for it
   */
  async load(source: Uint8Array, user?: string): Promise<string> {
    const error = this.isLoaded(sha1Hex(source)) ? null : checkScript(source, LIMITS.stepWork);
    if (error !== null) throw error instanceof StepAborted ? new ReplyError(`ERR ${error.message}`) : error;
    const sha = this.keep(source, true, user);
    if (!this.isLoaded(sha)) {
      const advice = "send the script with EVAL, or make room with SCRIPT FLUSH";
      const own = user === undefined ? "" : `, and those of user ${user} ${MAX_USER_BYTES}`;
      throw new ReplyError(
        `ERR the loaded scripts may have ${MAX_LOADED_BYTES} bytes together${own}; ${advice}`,
      );
    }
    await Promise.allSettled(
      this.others().map((node) =>
        this.#portOf(node).ask("keepScript", { source, ...(user && { user }) }, TIMEOUT)
      ),
    );
    return sha;
  }

  /** Keeps a script if there is room, and returns its digest. `isLoaded` says that it comes from SCRIPT LOAD. */
  keep(source: Uint8Array, isLoaded: boolean, user?: string): string {
    const [sha, sizeBytes] = [sha1Hex(source), source.length + ENTRY_BYTES];
    const maxBytes = isLoaded ? MAX_LOADED_BYTES : LIMITS.scriptCacheBytes;
    if (this.isLoaded(sha) || this.#loadedBytes + sizeBytes > maxBytes) return sha;
    const usage = this.#usages.get(user) ?? { user, recent: new Set(), recentBytes: 0, loadedBytes: 0 };
    this.#usages.set(user, usage);
    if (isLoaded && user !== undefined && usage.loadedBytes + sizeBytes > MAX_USER_BYTES) return sha;
    if (this.#scripts.has(sha)) this.#forgetRecent(sha);
    // The given bytes may be a part of a large buffer.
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

  /** Returns a script of this node or of another member; undefined if no member that answers has it. */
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
