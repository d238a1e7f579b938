/**
 * Serves the real dashboard with fake cluster data, so that tests can display large clusters, and problems that would
 * take long to reproduce.
 *
 * To view the dashboard while you change it:
 * `deno run -A tests/real_processes/helpers/fake_dashboard_server.ts down 8090`
 */

import { setTimeout as delay } from "node:timers/promises";
import type { Explanation } from "../../../actors/admin_rules/explain_answer.ts";
import type { Preview } from "../../../actors/messages/operator_protocol.ts";
import { type MembershipChange, plan } from "../../../actors/dynamo/ring/plan.ts";
import { type Member, partitionOf, preferenceList } from "../../../actors/dynamo/ring/ring.ts";
import type { Span } from "../../../actors/runtime/tracing.ts";
import { event, EVERY_MS } from "../../../net/http/event_routes.ts";
import { escapeLatin1 } from "../../../actors/kv/slow_log.ts";
import type { TopReport } from "../../../actors/messages/top_protocol.ts";
import { decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { pageRoutes } from "../../../net/http/page_files.ts";
import { FakeCluster, type Scene, SCENES } from "../../../net/http/page/testing/fake_cluster.ts";
import { percentDecode, splitTarget } from "../../../net/http/parameters.ts";

/** A value as the node shows it: text, or base64. */
interface ShownValue {
  readonly value?: string;
  readonly value_base64?: string;
  readonly writtenMs: number;
  readonly expiresMs?: number;
  readonly contentType: string;
}

/** The files of the dashboard, with the headers that a node sends. */
const FILES = pageRoutes();

/** A running server. */
export class FakeDashboardServer implements AsyncDisposable {
  readonly cluster: FakeCluster;
  /** The values of the keys. The names are percent-encoded. */
  readonly values = new Map<string, readonly ShownValue[]>();
  /** The paths that the page has asked for, with their queries. */
  readonly asked: string[] = [];
  /** The changes that the page has asked for: method and path. */
  readonly changes: string[] = [];
  /** The streams of the pages that follow the cluster now, each with the timer for its next overview. */
  readonly #streams = new Map<ReadableStreamDefaultController<Uint8Array>, ReturnType<typeof setInterval>>();
  #server: Deno.HttpServer<Deno.NetAddr>;

  constructor(scene: Scene, port = 0) {
    this.cluster = new FakeCluster(scene, Date.now());
    const writtenMs = Date.now() - 95_000;
    const cart = (items: readonly string[]) => ({
      value: JSON.stringify({ customer: 1042, items }),
      writtenMs,
      contentType: "application/json",
    });
    this.values.set("cart%3A1042", [cart(["lamp", "kettle"]), cart(["lamp", "two chairs"])]);
    this.#server = this.#listen(port);
  }

  /** The number of pages that follow the cluster now. */
  get streams(): number {
    return this.#streams.size;
  }

  /** The address of the page. */
  get url(): string {
    return `http://127.0.0.1:${this.#server.addr.port}/`;
  }

  /** Returns a key with this prefix whose replicas are all down. */
  keyWithoutReplicas(prefix: string): string {
    const isLost = (key: string) => this.#explain(key).replicas.every(({ answer }) => answer === "silent");
    return Array.from({ length: 100 }, (_, n) => `${prefix}${n}`).find(isLost)!;
  }

  /** Sends the next overview now. */
  advance(): void {
    const overview = this.cluster.next();
    for (const stream of this.#streams.keys()) stream.enqueue(eventOf("overview", overview));
  }

  /** Ends all streams, and closes the port. */
  async stop(): Promise<void> {
    const stopped = this.#server.shutdown();
    for (const [stream, timer] of this.#streams) {
      clearInterval(timer);
      stream.close();
    }
    this.#streams.clear();
    await stopped;
  }

  /** Opens the port again after {@link FakeDashboardServer.stop}. Like a real node, it has forgotten its history. */
  restart(): void {
    this.cluster.past.samples.length = 0;
    this.cluster.past.news.length = 0;
    this.#server = this.#listen(this.#server.addr.port);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #listen(port: number): Deno.HttpServer<Deno.NetAddr> {
    return Deno.serve(
      { port, hostname: "127.0.0.1", onListen: () => {} },
      (request) => this.#answer(request),
    );
  }

  async #answer(request: Request): Promise<Response> {
    const { pathname, search } = new URL(request.url);
    const { path, query } = splitTarget(pathname + search);
    this.asked.push(path);
    const file = FILES.find(({ path }) => path === pathname);
    if (file !== undefined) {
      const { headers = {}, body } = await file.answer({ request: { headers: {} } } as never);
      return new Response(body as string, { headers });
    }
    const [, , what, item = ""] = path.split("/");
    if (request.method !== "GET") this.changes.push(`${request.method} ${pathname}${search}`);
    if (what === "overview") return this.#follow();
    if (what === "ring") return Response.json({ ...this.cluster.ring, checksum: 1 });
    if (what === "explain") return Response.json(this.#explain(item));
    if (what === "keys" && item === "") {
      const prefix = new URLSearchParams(query).get("prefix") ?? "";
      const keys = [{ key: "cart:1042" }, { key: "profile:7" }];
      return Response.json({ keys: keys.filter(({ key }) => key.startsWith(prefix)), cursor: null });
    }
    if (what === "keys") return await this.#value(request, item);
    if (what === "top") return Response.json(await delay(TOP_MS).then(fakeTop));
    if (what === "slowest") {
      const silent = this.cluster.ring.members.filter(({ id }) => this.cluster.isDown(id));
      return Response.json({
        silent: silent.map(({ address }) => address),
        requests: fakeTraces(this.cluster),
      });
    }
    if (what === "members" && request.method === "GET") {
      return this.#preview(item, new URLSearchParams(query));
    }
    return Response.json({ ok: true });
  }

  #follow(): Response {
    let stream: ReadableStreamDefaultController<Uint8Array>;
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => {
        stream = controller;
        const next = () => stream.enqueue(eventOf("overview", this.cluster.next()));
        stream.enqueue(eventOf("past", this.cluster.past));
        next();
        this.#streams.set(stream, setInterval(next, EVERY_MS));
      },
      cancel: () => {
        clearInterval(this.#streams.get(stream));
        this.#streams.delete(stream);
      },
    });
    return new Response(body, { headers: { "content-type": "text/event-stream" } });
  }

  #explain(item: string): Explanation {
    const { ring } = this.cluster;
    const partition = partitionOf(percentDecode(item)!, ring.partitions);
    const values = this.values.get(item) ?? [];
    const replicas = preferenceList(ring, partition).map(({ id: node, address }, index) => {
      if (this.cluster.isDown(node)) {
        return { node, address, liveness: "down", answer: "silent", version: [], siblings: [] } as const;
      }
      const isBehind = index === 1 && values.length > 1;
      const siblings = (isBehind ? values.slice(1) : values).map(({ value = "" }, index) => {
        const dot = `${["a91c04f2", "57be1d30"][index % 2]}:${3 + index}`;
        return { dot, sizeBytes: value.length, tombstone: false };
      });
      return {
        node,
        address,
        liveness: "alive" as const,
        answer: siblings.length > 0 ? "found" as const : "missing" as const,
        version: siblings.map(({ dot }) => dot),
        siblings,
      };
    });
    return { partition, epoch: ring.epoch, replicas };
  }

  async #value(request: Request, item: string): Promise<Response> {
    if (request.method === "PUT") {
      const contentType = request.headers.get("content-type")!;
      this.values.set(item, [{ value: await request.text(), writtenMs: Date.now(), contentType }]);
      return new Response(null, { status: 204 });
    }
    const values = this.values.get(item);
    if (values !== undefined) {
      return Response.json({ context: "00", values }, { status: values.length > 1 ? 300 : 200 });
    }
    return Response.json(
      { error: { code: "not-found", message: "the key does not exist" } },
      { status: 404 },
    );
  }

  #preview(kind: string, query: URLSearchParams): Response {
    const { ring } = this.cluster;
    const id = ring.members.find(({ address }) => address === query.get("node"))?.id ?? "";
    const member = { id: "f".repeat(32), address: query.get("address") ?? "", zone: "default", weight: 1 };
    const change = { kind, ...(kind !== "join" && { id }), ...(/join|replace/.test(kind) && { member }) };
    const planned = plan(ring, change as MembershipChange);
    if (!planned.ok) return Response.json({ error: planned }, { status: 409 });
    const bytes = 402_000 * planned.transfers.length;
    const { transfers, next: { members } } = planned;
    const preview: Preview = {
      ok: true,
      epoch: ring.epoch,
      members: members.length,
      transfers,
      bytes,
      estimateMs: 3_000 + bytes / 2e4,
      warnings: [],
    };
    return Response.json(preview);
  }
}

function eventOf(name: string, data: unknown): Uint8Array {
  return encodeUtf8(event(name, data));
}

/** A key as a node reports it in its statistics. */
const REPORTED_KEY = escapeLatin1(decodeLatin1(encodeUtf8("日本語")));
/** How long a sample of the calls takes. The page asks again as soon as it has an answer. */
const TOP_MS = 300;

/** A hot key that is not ASCII, and a very long one. */
function fakeTop(): TopReport {
  const rates = (callsPerS: number) => ({ callsPerS, bytesPerS: 1_100 * callsPerS, failedPerS: 0 });
  const keys = [{ name: REPORTED_KEY, ...rates(2_105) }, { name: "session:".repeat(120), ...rates(12) }];
  const slow = { member: "127.0.0.1:3001", command: "GET", key: REPORTED_KEY, cause: "waiting" };
  const slowest = [{ ...slow, durationMs: 23, ageMs: 61_000 }];
  return { members: 3, silent: [], total: rates(4_210), keys, tags: [], users: [], slowest };
}

/** Two slow requests. The clock of the second member is a little ahead. */
function fakeTraces({ asked, ring }: FakeCluster): readonly (readonly Span[])[] {
  const other = ring.members.find(({ id }) => id !== asked.id) ?? asked;
  const begunMs = Date.now() - 61_000;
  return [11.2, 23.4].map((comparedMs, request) => {
    const span = (
      number: number,
      parent: number | null,
      name: string,
      at: Member,
      fromMs: number,
      durationMs: number,
    ) => ({
      ...{ traceId: `${request}`.repeat(32), id: `${number}`.repeat(16), name, node: at.address, durationMs },
      parentId: parent === null ? null : `${parent}`.repeat(16),
      startMs: begunMs + fromMs + (at === other ? 90 : 0),
      ...{ attributes: parent === null ? { key: REPORTED_KEY } : {}, error: null },
    });
    return [
      span(1, null, "write", asked, 0, comparedMs),
      span(2, 1, "create the version", asked, 0.2, 3.1),
      span(3, 1, "write the replica", other, 3.6, comparedMs - 4),
    ];
  });
}

if (import.meta.main) {
  const [name = "healthy", port = "8090"] = Deno.args;
  const server = new FakeDashboardServer(SCENES[name as keyof typeof SCENES], Number(port));
  Deno.stdout.writeSync(new TextEncoder().encode(`${server.url}\n`));
}
