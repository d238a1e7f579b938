/**
 * The scripts that clients can name by their SHA-1 digest. The port replaces the digest by the script, so a leader
 * needs no cache. As in Redis, the cache may lose a script, and the client then gets NOSCRIPT and sends the script
 * again.
 *
 * Some libraries load a script once and never again. So SCRIPT LOAD sends the script to all members, and a node that
 * lacks a script, for example after a restart, first asks the others.
 */

import { sha1Hex } from "../../actors/lua/redis_library.ts";
import type { ScriptEngine } from "../../actors/lua/engine.ts";
import type { ReplyError } from "../../actors/datatypes/reply.ts";
import type { NodeId } from "../../actors/dynamo/object/ids.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import type { RedisPortProtocol } from "../../actors/messages/redis_port_protocol.ts";
import { LIMITS } from "../../storage/util/limits.ts";

/** How long another member may take to answer. */
const TIMEOUT = { timeoutMs: 500 };
/** The memory that a script needs besides its text. */
const ENTRY_BYTES = 1_024;

export class ScriptCache {
  /** The scripts by their digests. The script that was used last comes last. */
  readonly #sources = new Map<string, Uint8Array>();
  #sizeBytes = 0;

  constructor(
    readonly context: NodeContext<RedisPortProtocol>,
    readonly others: () => readonly NodeId[],
    readonly engine: ScriptEngine,
  ) {}

  /** Returns a script that this node has. */
  get(sha: string): Uint8Array | undefined {
    const source = this.#sources.get(sha);
    if (source !== undefined && this.#sources.delete(sha)) this.#sources.set(sha, source);
    return source;
  }

  /** Keeps a script at this node, and returns its digest. Returns the error instead if the script does not compile. */
  add(source: Uint8Array): string | ReplyError {
    const sha = sha1Hex(source);
    if (this.get(sha) !== undefined) return sha;
    return this.engine.check(source) ?? this.keep(source);
  }

  /** Like {@link add}, for a script that another member has compiled. */
  keep(source: Uint8Array): string {
    const sha = sha1Hex(source);
    if (this.get(sha) !== undefined) return sha;
    this.#sources.set(sha, new Uint8Array(source)); // the given bytes may be a part of a large buffer
    this.#sizeBytes += source.length + ENTRY_BYTES;
    for (const [oldest, { length }] of this.#sources) {
      if (this.#sizeBytes <= LIMITS.scriptCacheBytes) break;
      this.#sources.delete(oldest);
      this.#sizeBytes -= length + ENTRY_BYTES;
    }
    return sha;
  }

  clear(): void {
    this.#sources.clear();
    this.#sizeBytes = 0;
  }

  /** Returns a script of this node or of another member; undefined if no member that answers has it. */
  async find(sha: string): Promise<Uint8Array | undefined> {
    const ask = async (node: NodeId) => {
      const { source } = await this.#portOf(node).ask("findScript", { sha }, TIMEOUT);
      if (source === null || this.keep(source) !== sha) throw new Error("the member lacks the script");
      return source;
    };
    return this.get(sha) ?? await Promise.any(this.others().map(ask)).catch(() => undefined);
  }

  /** Sends a script to the other members, and waits for those that answer. */
  async spread(source: Uint8Array): Promise<void> {
    await Promise.allSettled(
      this.others().map((node) => this.#portOf(node).ask("keepScript", { source }, TIMEOUT)),
    );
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
