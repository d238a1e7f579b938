/**
 * The clients that disturb the others in `deno task bench neighbours`. Each has its own process, so that it cannot
 * delay the measuring loop. It prints one line when it has prepared its data, and one with its outcome.
 */

import { sleep } from "../../cli/common/local_node.ts";
import { Client } from "../../net/client/client.ts";
import { encodeCommand } from "../../net/redis/testing/redis_client.ts";
import { decodeLatin1, encodeUtf8 } from "../../storage/util/bytes.ts";
import { Dataset } from "./dataset.ts";

export interface NeighbourPlan {
  readonly addresses: readonly string[];
  readonly redisPorts: readonly number[];
  readonly keys: number;
  readonly seconds: number;
}

function printLine(line: string): void {
  Deno.stdout.writeSync(encodeUtf8(`${line}\n`));
}

/** A Redis connection that discards the contents of replies, and so needs little CPU time. */
class DiscardingClient {
  readonly #buffer = new Uint8Array(256 * 1024);
  #unread = this.#buffer.subarray(0, 0);

  constructor(readonly socket: Deno.TcpConn) {
    socket.setNoDelay();
  }

  async send(...words: string[]): Promise<void> {
    const bytes = encodeCommand(words);
    for (let at = 0; at < bytes.length;) at += await this.socket.write(bytes.subarray(at));
  }

  async ask(...words: string[]): Promise<string> {
    await this.send(...words);
    return await this.read();
  }

  /** Reads one reply, and returns its first line. @throws {Error} if it is an error, or the connection has ended */
  async read(): Promise<string> {
    let line = "";
    while (!line.endsWith("\n")) {
      await this.#fill();
      line += decodeLatin1(this.#take(this.#unread.indexOf(10) + 1 || Infinity));
    }
    if (line[0] === "-") throw new Error(line.slice(1, -2));
    const count = Number(line.slice(1));
    if (line[0] === "*") { for (let i = 0; i < count; i++) await this.read(); }
    if (line[0] === "$" && count >= 0) {
      for (let left = count + 2; left > 0; left -= this.#take(left).length) await this.#fill();
    }
    return line.trimEnd();
  }

  async #fill(): Promise<void> {
    if (this.#unread.length > 0) return;
    const count = await this.socket.read(this.#buffer);
    if (count === null) throw new Error("the node has closed the connection");
    this.#unread = this.#buffer.subarray(0, count);
  }

  #take(maxBytes: number): Uint8Array {
    const taken = this.#unread.subarray(0, maxBytes);
    this.#unread = this.#unread.subarray(taken.length);
    return taken;
  }
}

/** The connections of one neighbour, and the outcomes of its requests. */
class NeighbourRun {
  #succeeded = 0;
  readonly #errors: string[] = [];

  constructor(readonly plan: NeighbourPlan) {}

  /** Opens connections to the first node, or to the first `nodes` in turn. */
  async connect(count: number, nodes = 1): Promise<[DiscardingClient, ...DiscardingClient[]]> {
    const open = async (i: number) =>
      new DiscardingClient(
        await Deno.connect({ hostname: "127.0.0.1", port: this.plan.redisPorts[i % nodes]! }),
      );
    const others = [];
    for (let i = 1; i < count; i++) others.push(await open(i));
    return [await open(0), ...others];
  }

  /** Starts the measurement. */
  begin(): void {
    printLine("prepared");
  }

  async count(request: Promise<unknown>): Promise<void> {
    await request.then(() => this.#succeeded++, (error) => this.#errors.push(error.message));
  }

  /** Starts the measurement. Each client repeats `act` at most once in `everyMs`, until the time is over. */
  async repeat<T>(clients: readonly T[], everyMs: number, act: (client: T, i: number) => Promise<unknown>) {
    this.begin();
    const endAt = performance.now() + 1000 * this.plan.seconds;
    await Promise.all(clients.map(async (client, i) => {
      for (let nextAt = 0; nextAt < endAt; nextAt = Math.max(nextAt, performance.now())) {
        const waitMs = nextAt - performance.now();
        if (waitMs > 0) await sleep(waitMs);
        nextAt = performance.now() + everyMs;
        await act(client, i);
      }
    }));
  }

  async repeatCommand(
    clients: readonly DiscardingClient[],
    everyMs: number,
    ...words: string[]
  ): Promise<string> {
    await this.repeat(clients, everyMs, (client) => this.count(client.ask(...words)));
    return this.outcome;
  }

  get outcome(): string {
    const { length, 0: first } = this.#errors;
    return `${this.#succeeded} succeeded, ${length} failed${first ? ` (${first.slice(0, 100)})` : ""}`;
  }
}

const FORMAT_SCRIPT = "local s=('%%'):rep(2621440) return #(s..s..s..s..s..s..s..s):format()";
const LARGE_KEYS = Array.from({ length: 32 }, (_, i) => `large-${i}`);

/** Writes the large values, and returns their readers. */
async function prepareReaders(run: NeighbourRun): Promise<DiscardingClient[]> {
  const [clients, data] = [await run.connect(20), new Dataset(LARGE_KEYS.length, 2 ** 20)];
  for (const [i, key] of LARGE_KEYS.entries()) await clients[0].ask("SET", key, data.value(i));
  return clients;
}

/** Sends the commands in one piece, as a pipeline does. */
function askForLargeValues({ socket }: DiscardingClient): Promise<unknown> {
  const pipeline = Uint8Array.from(LARGE_KEYS.flatMap((key) => [...encodeCommand(["GET", key])]));
  return socket.write(pipeline).catch(() => {}); // the reads report a broken connection
}

/** Each neighbour returns its own outcome. `tests/bench/README.md` describes them. */
export const NEIGHBOURS = {
  info: async (run) => run.repeatCommand(await run.connect(3, 3), 2_000, "INFO"),
  scan: async (run) => run.repeatCommand(await run.connect(1), 50, "SCAN", "0"),
  async locks(run) {
    const workers = await Promise.all(run.plan.addresses.map((address) => Client.connect(address)));
    const acquisitions = workers.map(() => 0);
    // A worker that gets the lock only because the others have stopped does not count.
    const signal = AbortSignal.timeout(1000 * run.plan.seconds);
    await run.repeat(workers, 0, async (worker, i) => {
      try {
        await using _lock = await worker.lock("contended", { signal });
        acquisitions[i]!++;
        await sleep(500);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    });
    const isFair = 5 * Math.min(...acquisitions) >= acquisitions.reduce((sum, count) => sum + count);
    return `acquisitions: ${acquisitions.join(", ")} (each at least a fifth: ${isFair ? "met" : "missed"})`;
  },
  endless: async (run) => run.repeatCommand(await run.connect(1), 2_000, "EVAL", "while true do end", "0"),
  async sort(run) {
    const clients = await run.connect(16);
    for (let part = 0; part < 20; part++) {
      const numbers = Array.from({ length: 10_000 }, () => `${Math.floor(Math.random() * 1e6)}`);
      await clients[0].ask("RPUSH", "numbers", ...numbers);
    }
    return run.repeatCommand(clients, 6_000, "SORT_RO", "numbers", "LIMIT", "0", "1");
  },
  format: async (run) => run.repeatCommand(await run.connect(1), 2_000, "EVAL_RO", FORMAT_SCRIPT, "0"),
  async scripts(run) {
    const clients = await run.connect(3, 3);
    const [client] = clients;
    const source = "return 'loaded'";
    const digest = new Uint8Array(await crypto.subtle.digest("SHA-1", new TextEncoder().encode(source)))
      .toHex();
    await client.ask("SCRIPT", "LOAD", source);
    run.begin();
    // A node fetches a forgotten script from the others, so each node gets the scripts.
    await Promise.all(clients.map(async (client) => {
      for (let i = 0; i < 400; i++) {
        await run.count(client.ask("EVAL", `return ${i} --`.padEnd(100_000, "x"), "0"));
      }
    }));
    const fate = await client.ask("EVALSHA", digest, "0").then(() => "kept", (error) => error.message);
    return `${run.outcome}; the loaded script: ${fate}`;
  },
  async publish(run) {
    const [publisher, ...subscribers] = await run.connect(301);
    for (const subscriber of subscribers) await subscriber.ask("SUBSCRIBE", "news");
    const left = new Set(subscribers);
    const publish = async () => {
      await publisher.ask("PUBLISH", "news", "x".repeat(1e6));
      await Promise.all([...left].map((client) => client.read().catch(() => left.delete(client))));
    };
    await run.repeat([publisher], 6_000, () => run.count(publish()));
    return `${run.outcome}; ${subscribers.length - left.size} of ${subscribers.length} subscribers lost`;
  },
  async readers(run) {
    await run.repeat(await prepareReaders(run), 6_000, async (client) => {
      await askForLargeValues(client);
      for (const _ of LARGE_KEYS) await run.count(client.read());
    });
    return run.outcome;
  },
  async unread(run) {
    const clients = await prepareReaders(run);
    run.begin();
    await Promise.all([...clients.map(askForLargeValues), sleep(1000 * run.plan.seconds)]);
    return `${clients.length * LARGE_KEYS.length} replies left unread`;
  },
  async fill(run) {
    const [clients, data] = [await run.connect(16, 3), new Dataset(Math.min(75_000, run.plan.keys), 4_000)];
    const numbers = data.shuffled().values();
    run.begin();
    await Promise.all(clients.map(async (client) => {
      for (const number of numbers) await run.count(client.ask("SET", `fill-${number}`, data.value(number)));
    }));
    return run.outcome;
  },
} satisfies Record<string, (run: NeighbourRun) => Promise<string>>;

if (import.meta.main) {
  const { name, ...plan }: NeighbourPlan & { name: keyof typeof NEIGHBOURS } = JSON.parse(Deno.args[0]!);
  printLine(await NEIGHBOURS[name](new NeighbourRun(plan)));
  Deno.exit();
}
