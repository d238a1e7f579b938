/**
 * Serves one database over KV Connect (`kv-connect.md` in denoland/denokv), to the `Deno.Kv` of this process.
 *
 * Deno resends a request for ever after a status of 5xx or a broken connection, and once after 401 or 403, so a sum
 * could count twice. That is why every error has the status 422, and why the gateway is not a process of its own.
 */

import { timingSafeEqual } from "@std/crypto/timing-safe-equal";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { CommitQueue } from "../database/commit_queue.ts";
import type { KvDatabase } from "../database/database.ts";
import {
  decodeAtomicWrite,
  decodeSnapshotRead,
  decodeWatchedKeys,
  encodeCommitOutput,
  encodeSnapshot,
  encodeWatchFrame,
} from "../database/messages.ts";
import { readRanges } from "../database/ranges.ts";
import { followKeys } from "../database/snapshots.ts";

export const LOOPBACK = "127.0.0.1";
/** A larger request is rejected unread. Deno itself allows 800 KiB of mutations, and 100 checks of 2 KiB. */
const MAX_BODY_BYTES = 2 * 1024 * 1024;
const PROTOCOL_VERSION = 3;
const PROTOBUF = { headers: { "content-type": "application/x-protobuf" } };

export class KvGateway {
  readonly token: string = crypto.randomUUID();
  readonly url: string;
  readonly #authorization = encodeUtf8(`Bearer ${this.token}`);
  readonly #databaseId = crypto.randomUUID();
  readonly #database: KvDatabase;
  readonly #commits: CommitQueue;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;
  /** Aborts each open watch. */
  readonly #watches = new Set<AbortController>();

  constructor(database: KvDatabase) {
    this.#database = database;
    this.#commits = new CommitQueue(database);
    const refuse = (error: unknown) =>
      new Response(error instanceof Error ? error.message : `${error}`, { status: 422 });
    const options = { hostname: LOOPBACK, port: 0, onListen() {}, onError: refuse };
    this.#server = Deno.serve(options, (request) => this.#handle(request));
    this.#server.unref(); // a call that the program waits for keeps the process alive
    this.url = `http://${LOOPBACK}:${this.#server.addr.port}`;
  }

  /** Ends all watches, and resolves when the other requests have been answered. */
  close(): Promise<void> {
    for (const watch of this.#watches) watch.abort();
    this.#server.ref();
    return this.#server.shutdown();
  }

  async #handle(request: Request): Promise<Response> {
    const given = encodeUtf8(request.headers.get("authorization") ?? "");
    if (given.length !== this.#authorization.length || !timingSafeEqual(given, this.#authorization)) {
      throw new Error("the access token is wrong");
    }
    if (!(Number(request.headers.get("content-length") ?? NaN) <= MAX_BODY_BYTES)) {
      throw new Error(`a request needs a Content-Length of at most ${MAX_BODY_BYTES} bytes`);
    }
    const path = request.url.slice(request.url.lastIndexOf("/"));
    const body = await request.bytes();
    switch (path) {
      case "/":
        return this.#describe();
      case "/snapshot_read":
        return new Response(
          encodeSnapshot(await readRanges(this.#database, decodeSnapshotRead(body))),
          PROTOBUF,
        );
      case "/atomic_write":
        return new Response(
          encodeCommitOutput(await this.#commits.commit(decodeAtomicWrite(body))),
          PROTOBUF,
        );
      case "/watch":
        return await this.#watch(decodeWatchedKeys(body));
      default:
        throw new Error(`denamo does not know the request ${path}`);
    }
  }

  /** Answers the metadata exchange, which Deno repeats from time to time. */
  #describe(): Response {
    return Response.json({
      version: PROTOCOL_VERSION,
      databaseId: this.#databaseId,
      endpoints: [{ url: `${this.url}/denamo`, consistency: "strong" }],
      token: this.token,
      expiresAt: new Date(Date.now() + 86_400_000),
    });
  }

  /** No error can reach the program once the stream has begun. The stream ends instead, and Deno asks again. */
  async #watch(keys: readonly Uint8Array[]): Promise<Response> {
    const watch = new AbortController();
    const stop = () => {
      watch.abort();
      this.#watches.delete(watch);
    };
    this.#watches.add(watch);
    const snapshots = followKeys(this.#database, keys, watch.signal);
    const first = await snapshots.next().catch((error) => {
      stop();
      throw error;
    });
    const frames = new ReadableStream<Uint8Array>(
      {
        start: (stream) => stream.enqueue(encodeWatchFrame(first.value!)),
        pull: async (stream) => {
          const next = await snapshots.next().catch(() => null);
          if (next?.value) return stream.enqueue(encodeWatchFrame(next.value));
          stop();
          stream.close();
        },
        cancel: stop,
      },
      { highWaterMark: 0 },
    );
    return new Response(frames, { headers: { "content-type": "application/octet-stream" } });
  }
}
