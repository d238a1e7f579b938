/**
 * Performs a rolling restart under load on the native, Redis and HTTP ports. No call may fail or be applied twice. Set
 * `RESTARTS=12` for more restarts.
 */

import { Cluster, Redis } from "ioredis";
import { BALANCER_MS } from "../../../actors/calls/timeouts.ts";
import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { Client } from "../../../net/client/client.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";
import { Fleet } from "../helpers/fleet.ts";
import { freePorts, newSecret, Scratch, ServerProcess, sleep, until } from "../helpers/harness.ts";

const RESTARTS = Number(Deno.env.get("RESTARTS") ?? 3);
/** How often the load balancer asks `/readyz`. */
const PROBE_MS = 200;
/** How many callers of each kind work at the same time, each on its own key. */
const CALLERS = 3;
/** How many calls each caller makes between two events. */
const CALLS = 3;

/** Callers that each raise a counter, and check that every call raises it by exactly one. */
class Counters implements AsyncDisposable {
  readonly faults: string[] = [];
  readonly calls = new Map<string, number>();
  /** The pause after each call. */
  pauseMs = 0;
  readonly #loops: Promise<void>[] = [];
  #isOver = false;

  repeat(task: () => Promise<void>): void {
    this.#loops.push((async () => {
      while (!this.#isOver) await task();
    })());
  }

  /** `raise` returns the new value of the counter, which should be `next`. */
  add(kind: string, raise: (key: string, next: number) => Promise<unknown>): void {
    for (let caller = 0; caller < CALLERS; caller++) {
      const key = `${kind}-${caller}`;
      let count = 0;
      this.calls.set(key, 0);
      this.repeat(async () => {
        try {
          const next = count + 1;
          count = Number(await raise(key, next));
          if (count !== next) this.faults.push(`${key}: ${count} instead of ${next}`);
        } catch (error) {
          this.faults.push(`${key}: ${error}`);
        }
        this.calls.set(key, this.calls.get(key)! + 1);
        if (this.pauseMs > 0) await sleep(this.pauseMs);
      });
    }
  }

  async progress(): Promise<void> {
    const before = [...this.calls];
    await until(
      "calls of all callers",
      () => before.every(([key, calls]) => this.calls.get(key)! >= calls + CALLS),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loops);
  }
}

/** Sends each request once, over a keep-alive connection, to a node that was ready when it was last asked. */
class Balancer {
  readonly ready = new Set<number>();
  #rotation = 0;

  constructor(readonly https?: { client: Deno.HttpClient; headers: Record<string, string> }) {}

  #fetch(port: number, path: string, init: RequestInit = {}): Promise<Response> {
    const headers = { ...this.https?.headers, ...init.headers };
    return fetch(`${this.https ? "https" : "http"}://127.0.0.1:${port}${path}`, {
      ...this.https,
      ...init,
      headers,
    });
  }

  async probe(port: number): Promise<void> {
    const answer = await this.#fetch(port, "/readyz").then((response) => response.text()).catch(String);
    if (answer === "ready\n") this.ready.add(port);
    else this.ready.delete(port);
    await sleep(PROBE_MS);
  }

  async ask(path: string, init: RequestInit = {}): Promise<{ text: string; tag: string }> {
    const port = [...this.ready][this.#rotation++ % this.ready.size];
    const response = await this.#fetch(port!, `/v1/keys/${path}`, init);
    const text = await response.text();
    // The pool has used a spare connection whose time for a login had just run out. The node never took the request.
    if (response.status === 408) return await this.ask(path, init);
    if (!response.ok) throw new Error(`${response.status} ${text}`);
    return { text, tag: response.headers.get("etag")! };
  }
}

function addNative(counters: Counters, client: Client): void {
  counters.add("increment", (key) => client.increment(key));
  counters.add("set", async (key, next) => {
    await client.set(key, String(next), { ttlMs: 3_600_000 });
    assertEquals(await Array.fromAsync(client.keys({ prefix: key })), [key]);
    return (await client.get(key)).text();
  });
}

function addRedis(counters: Counters, redis: Redis | Cluster): void {
  const lastOf = (replies: [Error | null, unknown][] | null) => {
    for (const [error] of replies!) if (error) throw error;
    return replies!.at(-1)![1];
  };
  counters.add("INCR", (key) => redis.incr(key));
  counters.add("MULTI", (key) => redis.multi().incrby(key, 2).decr(key).exec().then(lastOf));
  counters.add(
    "SET",
    (key, next) => redis.pipeline().set(key, next, "EX", 3_600).get(key).exec().then(lastOf),
  );
}

function addHttp(counters: Counters, balancer: Balancer): void {
  counters.add("PUT", async (key, next) => {
    await balancer.ask(key, { method: "PUT", body: String(next) });
    return (await balancer.ask(key)).text;
  });
  counters.add("If-Match", async (key, next) => {
    const headers = next === 1 ? { "if-none-match": "*" } : { "if-match": (await balancer.ask(key)).tag };
    await balancer.ask(key, { method: "PUT", body: String(next), headers });
    return (await balancer.ask(key)).text;
  });
}

/** Returns the flags and the clients' options for a cluster with a secret, and with TLS at all ports. */
async function secure(directory: string) {
  const [secret, password, authority] = [newSecret(), newSecret(), await newAuthority()];
  const { certificate, key } = await signedBy(authority, ["127.0.0.1"], 1);
  const files = { "secret-path": secret, "http-certificate": certificate, "http-key": key };
  const flags = Object.entries(files).flatMap(([name, text]) => {
    Deno.writeTextFileSync(`${directory}/${name}`, text, { mode: 0o600 });
    return [`--${name}`, `${directory}/${name}`];
  });
  const login = { username: "ann", password, sentinelUsername: "ann", sentinelPassword: password };
  return {
    flags,
    user: { name: "ann", password, rights: { role: "write", prefixes: [] } } as const,
    connect: { secrets: [secret] },
    redis: { ...login, tls: { ca: authority.certificate }, enableTLSForSentinelMode: true },
    https: {
      client: Deno.createHttpClient({ caCerts: [authority.certificate] }),
      headers: { authorization: `Basic ${btoa(`ann:${password}`)}` },
    },
  };
}

for (const [usesTls, isCluster] of IS_DAY ? [[true, false]] : [[false, false], [true, false], [true, true]]) {
  const how = `${usesTls ? "with" : "without"} TLS${isCluster ? " in Cluster mode" : ""}`;
  Deno.test(`during graceful restarts ${how}, no call at any port fails, and none counts twice`, async () => {
    using scratch = new Scratch();
    const tls = usesTls ? await secure(scratch.path) : null;
    const [redisPorts, httpPorts] = [freePorts(3), freePorts(3)];
    await using fleet = await Fleet.start({
      flags: (at) => [
        ...["--resp-port", `${redisPorts[at]}`, "--resp-cluster", `${isCluster}`],
        ...["--http-port", `${httpPorts[at]}`, ...tls?.flags ?? []],
      ],
      connect: tls?.connect ?? {},
    });
    await using client = await Client.connect(fleet.addresses(), tls?.connect);
    if (tls) await client.admin("changeUser", tls.user, { timeoutMs: 30_000 });
    const sentinels = redisPorts.map((port) => ({ host: "127.0.0.1", port }));
    const redis = isCluster
      ? new Cluster(sentinels, { redisOptions: tls?.redis ?? {} })
      : new Redis({ sentinels, name: "mymaster", ...tls?.redis });
    using clients = new DisposableStack();
    clients.use(tls?.https.client);
    redis.on("error", () => {}); // the client connects again
    clients.defer(() => redis.disconnect());
    await using counters = new Counters();
    const balancer = new Balancer(tls?.https);
    for (const port of httpPorts) counters.repeat(() => balancer.probe(port));
    const healthy = () =>
      until("three ready nodes", () => balancer.ready.size === 3).then(() => fleet.whole());
    await healthy();
    addNative(counters, client);
    addRedis(counters, redis);
    addHttp(counters, balancer);

    await counters.progress();
    for (let restart = 0; restart < RESTARTS; restart++) {
      const server = fleet.servers[restart % 3]!;
      server.signal("SIGTERM");
      await counters.progress();
      // The node now only waits for balancers, so fewer calls save CPU time.
      counters.pauseMs = 300;
      await Promise.race([server.ended, sleep(BALANCER_MS - 2_000)]);
      counters.pauseMs = 0;
      assertEquals(await server.ended, 0);
      await counters.progress();
      await fleet.boot(restart % 3);
      await healthy();
      await counters.progress();
    }
    await counters[Symbol.asyncDispose]();
    assertEquals([...new Set(counters.faults)], []);
  });
}

Deno.test("ioredis gets the last replies of a stopping node even if it reads them late, so no INCR counts twice", async () => {
  using scratch = new Scratch();
  const [own, port] = freePorts(2) as [number, number];
  const flags = ["--port", `${own}`, "--resp-port", `${port}`, "--storage-path", scratch.path];
  await using server = new ServerProcess(flags);
  await server.serving();
  using clients = new DisposableStack();
  const connect = () =>
    clients.adopt(
      new Redis({ port, maxRetriesPerRequest: null }).on("error", () => {}),
      (client) => client.disconnect(),
    );
  const [redis, witness] = [connect(), connect()];
  await redis.ping();
  const socket = redis.stream.pause();
  const counts = [redis.incr("k")];
  await until("the first command has run", async () => await witness.get("k") === "1");
  const isSentAway = new Promise((resolve) => witness.once("close", resolve));
  server.signal("SIGTERM");
  await isSentAway;
  // A closed socket would answer the first of these commands with a reset, and the second would break the stream.
  counts.push(redis.incr("k"), redis.incr("k"));
  await new Promise((resolve) => socket.write("", resolve));
  socket.resume();
  await server.ended;
  await using _restarted = new ServerProcess(flags);
  assertEquals(await Promise.all(counts), [1, 2, 3]);
});
