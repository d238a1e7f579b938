/**
 * The floor: the least that three Deno processes can do and still be a quorum store. No versions, no checksums,
 * no failure handling: a put is appended and synced at the node that takes it and at one other before it is
 * acknowledged (the third gets it too), a get asks the node itself and one other. What a real store needs on top
 * of this is its price; `deno task bench floor` measures both in turn. This program shares no code with denamo, so
 * that it stays the same yardstick when denamo changes.
 *
 *     deno run -A floor_store.ts [--seconds 3] [--connections 64] [--pipeline 1,16] [--value-bytes 100] [--json]
 *
 * It prints requests per second and the CPU time that the three nodes spent for each request. The second figure
 * is the one to compare: it changes little when the machine is busy with other things.
 */

// deno-lint-ignore-file no-console

const PUT = 1, GET = 2, STORE = 3, FETCH = 4, DONE = 5;
const HEAD = 11; // u32 length of the rest, u8 operation, u32 id, u16 key length

/** A socket that collects what one turn of the event loop writes, and sends it in one piece. */
class Link {
  #buffer = new Uint8Array(1 << 16);
  #spare = new Uint8Array(1 << 16);
  #view = new DataView(this.#buffer.buffer);
  #used = 0;
  #busy = false;
  #armed = false;
  constructor(readonly socket: Deno.Conn) {}

  send(op: number, id: number, key: Uint8Array, value: Uint8Array): void {
    const size = HEAD + key.length + value.length;
    if (this.#used + size > this.#buffer.length) this.#grow(size);
    const at = this.#used;
    this.#view.setUint32(at, size - 4);
    this.#view.setUint8(at + 4, op);
    this.#view.setUint32(at + 5, id);
    this.#view.setUint16(at + 9, key.length);
    this.#buffer.set(key, at + HEAD);
    this.#buffer.set(value, at + HEAD + key.length);
    this.#used += size;
    if (!this.#armed) {
      this.#armed = true;
      queueMicrotask(() => this.#flush());
    }
  }

  #grow(size: number): void {
    const larger = new Uint8Array(Math.max(this.#buffer.length * 2, this.#used + size));
    larger.set(this.#buffer.subarray(0, this.#used));
    this.#buffer = larger;
    this.#view = new DataView(larger.buffer);
  }

  async #flush(): Promise<void> {
    this.#armed = false;
    if (this.#busy || this.#used === 0) return;
    this.#busy = true;
    while (this.#used > 0) {
      const out = this.#buffer, length = this.#used;
      this.#buffer = this.#spare;
      this.#view = new DataView(this.#buffer.buffer);
      this.#used = 0;
      for (let at = 0; at < length;) at += await this.socket.write(out.subarray(at, length));
      this.#spare = out;
    }
    this.#busy = false;
  }
}

type OnFrame = (op: number, id: number, key: Uint8Array, value: Uint8Array) => void;

async function readFrames(socket: Deno.Conn, onFrame: OnFrame): Promise<void> {
  // Slices of the buffer are handed out and kept, so nothing is written over: a full one is replaced.
  let buffer = new Uint8Array(1 << 16), view = new DataView(buffer.buffer), at = 0, used = 0;
  while (true) {
    const read = await socket.read(buffer.subarray(used)).catch(() => null);
    if (read === null) return;
    used += read;
    while (used - at >= 4) {
      const end = at + 4 + view.getUint32(at);
      if (end > used) break;
      const keyEnd = at + HEAD + view.getUint16(at + 9);
      onFrame(
        view.getUint8(at + 4),
        view.getUint32(at + 5),
        buffer.subarray(at + HEAD, keyEnd),
        buffer.subarray(keyEnd, end),
      );
      at = end;
    }
    if (buffer.length - used >= 1 << 12) continue;
    const rest = buffer.subarray(at, used);
    buffer = new Uint8Array(Math.max(1 << 16, rest.length * 2));
    buffer.set(rest);
    view = new DataView(buffer.buffer);
    used = rest.length;
    at = 0;
  }
}

/** Appends, and syncs for everybody who waited while the last sync was under way. */
class Log {
  #waiting: (() => void)[] = [];
  #chunks: Uint8Array[] = [];
  #running = false;
  constructor(readonly file: Deno.FsFile) {}
  append(key: Uint8Array, value: Uint8Array, done: () => void): void {
    this.#chunks.push(key, value);
    this.#waiting.push(done);
    if (!this.#running) {
      this.#running = true;
      queueMicrotask(() => this.#run());
    }
  }
  async #run(): Promise<void> {
    while (this.#waiting.length > 0) {
      const waiting = this.#waiting, chunks = this.#chunks;
      this.#waiting = [];
      this.#chunks = [];
      const all = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
      let at = 0;
      for (const chunk of chunks) all.set(chunk, at), at += chunk.length;
      this.file.writeSync(all);
      await this.file.syncData();
      for (const done of waiting) done();
    }
    this.#running = false;
  }
}

const NONE = new Uint8Array(0);
const latin1 = new TextDecoder("latin1");

async function node(port: number, peerPorts: number[], path: string): Promise<void> {
  const log = new Log(await Deno.open(path, { create: true, write: true, append: true }));
  const values = new Map<string, Uint8Array>();
  const peers: Link[] = [];
  const pending = new Map<number, { link: Link; id: number; needed: number; value: Uint8Array }>();
  let next = 0;
  const settle = (correlationId: number, value: Uint8Array) => {
    const request = pending.get(correlationId);
    if (request === undefined) return;
    if (value.length > 0) request.value = value;
    if (--request.needed > 0) return;
    pending.delete(correlationId);
    request.link.send(DONE, request.id, NONE, request.value);
  };
  const serve = (socket: Deno.Conn) => {
    const link = new Link(socket);
    void readFrames(socket, (op, id, key, value) => {
      if (op === STORE) {
        values.set(latin1.decode(key), value);
        log.append(key, value, () => link.send(DONE, id, NONE, NONE));
      } else if (op === FETCH) {
        link.send(DONE, id, NONE, values.get(latin1.decode(key)) ?? NONE);
      } else {
        const correlationId = next = (next + 1) >>> 0;
        pending.set(correlationId, { link, id, needed: 2, value: NONE });
        if (op === PUT) {
          for (const peer of peers) peer.send(STORE, correlationId, key, value);
          values.set(latin1.decode(key), value);
          log.append(key, value, () => settle(correlationId, NONE));
        } else {
          peers[correlationId % peers.length]!.send(FETCH, correlationId, key, NONE);
          settle(correlationId, values.get(latin1.decode(key)) ?? NONE);
        }
      }
    });
  };
  const listener = Deno.listen({ hostname: "127.0.0.1", port });
  console.log("ready");
  void (async () => {
    for await (const socket of listener) socket.setNoDelay(), serve(socket);
  })();
  for (const peerPort of peerPorts) {
    const socket = await connect(peerPort);
    peers.push(new Link(socket));
    void readFrames(socket, (_op, correlationId, _key, value) => settle(correlationId, value));
  }
}

async function connect(port: number): Promise<Deno.TcpConn> {
  for (let tries = 0;; tries++) {
    try {
      const socket = await Deno.connect({ hostname: "127.0.0.1", port });
      socket.setNoDelay();
      return socket;
    } catch (error) {
      if (tries > 200) throw error;
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
}

interface Plan {
  readonly operation: "put" | "get";
  readonly connections: number;
  readonly pipeline: number;
  readonly seconds: number;
  readonly valueBytes: number;
}

/** Keep `pipeline` requests under way on each connection; count what is answered after a warm-up. */
async function load(ports: number[], plan: Plan): Promise<{ done: number; p50: number; p99: number }> {
  const KEYS = 100_000;
  const value = crypto.getRandomValues(new Uint8Array(plan.valueBytes));
  const encoder = new TextEncoder();
  const op = plan.operation === "put" ? PUT : GET;
  const times: number[] = [];
  let counting = false, over = false;
  const sockets: Deno.Conn[] = [];
  for (let index = 0; index < plan.connections; index++) {
    const socket = await connect(ports[index % ports.length]!);
    sockets.push(socket);
    const link = new Link(socket);
    const begun = new Float64Array(plan.pipeline);
    const send = (id: number) => {
      begun[id] = performance.now();
      link.send(op, id, encoder.encode(`key-${Math.floor(Math.random() * KEYS)}`), op === PUT ? value : NONE);
    };
    void readFrames(socket, (_op, id) => {
      if (counting) times.push(performance.now() - begun[id]!);
      if (!over) send(id);
    });
    for (let id = 0; id < plan.pipeline; id++) send(id);
  }
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  console.log("begin");
  counting = true;
  await new Promise((resolve) => setTimeout(resolve, plan.seconds * 1_000));
  counting = false;
  over = true;
  const sorted = Float64Array.from(times).sort();
  const at = (share: number) => sorted[Math.floor(sorted.length * share)] ?? 0;
  return { done: times.length, p50: at(0.5), p99: at(0.99) };
}

/** CPU time that a process has used, in microseconds (Linux; 100 ticks a second). */
function cpuUs(pid: number): number {
  const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]!.split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10_000;
}

async function lines(stream: ReadableStream<Uint8Array>, onLine: (line: string) => void): Promise<void> {
  let rest = "";
  for await (
    const text of stream.pipeThrough(new TextDecoderStream() as never) as unknown as AsyncIterable<string>
  ) {
    const parts = (rest + text).split("\n");
    rest = parts.pop()!;
    parts.forEach(onLine);
  }
}

function spawn(args: string[]): Deno.ChildProcess {
  const program = import.meta.filename!;
  return new Deno.Command(Deno.execPath(), { args: ["run", "-q", "-A", program, ...args], stdout: "piped" })
    .spawn();
}

function flag(name: string, otherwise: string): string {
  const at = Deno.args.indexOf(`--${name}`);
  return at < 0 ? otherwise : Deno.args[at + 1] ?? otherwise;
}

async function main(): Promise<void> {
  const seconds = Number(flag("seconds", "3")), valueBytes = Number(flag("value-bytes", "100"));
  const directory = Deno.makeTempDirSync({ prefix: "floor-" });
  const ports = [0, 1, 2].map(() => {
    const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    listener.close();
    return (listener.addr as Deno.NetAddr).port;
  });
  const nodes = ports.map((port, index) =>
    spawn(["node", String(port), ports.filter((other) => other !== port).join(","), `${directory}/${index}`])
  );
  await Promise.all(
    nodes.map((process) => new Promise<void>((resolve) => void lines(process.stdout, () => resolve()))),
  );
  await new Promise((resolve) => setTimeout(resolve, 300));
  const results = [];
  for (const operation of ["put", "get"] as const) {
    for (const connections of flag("connections", "64").split(",").map(Number)) {
      for (const pipeline of flag("pipeline", "1,16").split(",").map(Number)) {
        const plan: Plan = { operation, connections, pipeline, seconds, valueBytes };
        const process = spawn(["load", ports.join(","), JSON.stringify(plan)]);
        let before = 0, result = { done: 0, p50: 0, p99: 0 }, spent = 0;
        const used = () => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
        await lines(process.stdout, (line) => {
          if (line === "begin") before = used();
          else {
            spent = used() - before;
            result = JSON.parse(line);
          }
        });
        await process.status;
        results.push({
          operation,
          connections,
          pipeline,
          perSecond: Math.round(result.done / seconds),
          cpuUs: Math.round(spent / result.done * 10) / 10,
          p50: Math.round(result.p50 * 100) / 100,
          p99: Math.round(result.p99 * 100) / 100,
        });
      }
    }
  }
  for (const process of nodes) process.kill("SIGKILL");
  Deno.removeSync(directory, { recursive: true });
  if (Deno.args.includes("--json")) console.log(JSON.stringify(results));
  else console.table(results);
  Deno.exit(0);
}

if (Deno.args[0] === "node") {
  await node(Number(Deno.args[1]), Deno.args[2]!.split(",").map(Number), Deno.args[3]!);
} else if (Deno.args[0] === "load") {
  console.log(JSON.stringify(await load(Deno.args[1]!.split(",").map(Number), JSON.parse(Deno.args[2]!))));
  Deno.exit(0);
} else await main();
