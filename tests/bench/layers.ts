/** Measures the time of each layer of a request, one after the other, in a single process. */

import { encodeContext } from "../../actors/dynamo/object/context.ts";
import { createVersion, type StoredObject, verifyValues } from "../../actors/dynamo/object/object.ts";
import { merge } from "../../actors/dynamo/object/merge.ts";
import { decodeObject, encodeObject } from "../../actors/dynamo/object/codec.ts";
import { claim } from "../../actors/dynamo/ring/claim.ts";
import { partitionOf } from "../../actors/dynamo/ring/ring.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { Environment } from "../../storage/env/environment.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { ActorSpec } from "../../actors/runtime/actor.ts";
import { realEnvironment } from "../../net/sockets/real_environment.ts";
import { macrotask } from "../../storage/env/real/clock.ts";
import { FrameReader } from "../../net/wire/frames/frame_reader.ts";
import { FrameWriter } from "../../net/wire/frames/frame_writer.ts";
import { type Message, readMessage, writeMessage } from "../../net/wire/messages/message.ts";
import { READ, READ_ANSWER, WRITE } from "../../net/wire/messages/replicas.ts";
import { GET, GOT, PUT } from "../../net/wire/messages/key_messages.ts";
import type { SyncPolicy } from "../../storage/engine/engine.ts";
import { openMemoryEngine } from "../../storage/memory/engine.ts";
import { QuorumRig } from "./quorum_rig.ts";
import { time, timeAsync } from "./stopwatch.ts";
import { ActorSystem } from "../../actors/runtime/system.ts";

/** One row of the table. */
export interface Layer {
  /** The layer. */
  readonly layer: string;
  /** The step that was timed. */
  readonly step: string;
  /** Nanoseconds per step. */
  readonly ns: number;
}

/** Number of steps that are timed together. */
const BATCH = 1000;
const ACTOR = "a1".repeat(16);
const OTHER = "b2".repeat(16);
const KEY = new TextEncoder().encode("key-00000042");

/** Measure every layer. `onLayer` is called before each one. Files are written to `directory`. */
export async function timeLayers(
  valueBytes: number,
  directory: string,
  onLayer: (layer: string) => void,
): Promise<Layer[]> {
  const value = new Uint8Array(valueBytes).fill(7);
  const environment = realEnvironment({ node: "bench", logLevel: "error" });
  const layers: Record<string, () => Row[] | Promise<Row[]>> = {
    bytes: () => timeBytes(),
    ring: () => timeClaim(),
    frame: () => timeFrames(value),
    codec: () => timeMessages(value),
    object: () => timeObjects(value),
    actor: () => timeHops(environment),
    quorum: () => timeQuorum(),
    store: () => timeStore(environment, directory, value),
    disk: () => timeDisk(environment, directory),
  };
  const rows: Layer[] = [];
  for (const [layer, measure] of Object.entries(layers)) {
    onLayer(layer);
    rows.push(...(await measure()).map(([step, ns]) => ({ layer, step, ns })));
  }
  return rows;
}

type Row = [step: string, ns: number];

function timeBytes(): Row[] {
  const [small, page] = [new Uint8Array(100).fill(3), new Uint8Array(4096).fill(3)];
  return [
    ["crc32c of 100 B", time(() => crc32c(small))],
    ["crc32c of 4 KiB", time(() => crc32c(page))],
    ["partition of a key", time(() => partitionOf(KEY, 256))],
  ];
}

function timeClaim(): Row[] {
  const members = Array.from({ length: 20 }, (_, i) => {
    return { id: i.toString(16).padStart(32, "0"), address: "", zone: `${i % 4}`, weight: 1 + i % 3 };
  });
  const before = members.slice(1);
  const previous = { members: before, owners: claim({ members: before, partitions: 256, n: 3 }) };
  return [[
    "assign 256 partitions to 20 members",
    time(() => claim({ members, partitions: 256, n: 3, previous })),
  ]];
}

/** A connection without a socket: the reader gets the bytes of the writer. */
class Wire {
  readonly #writer = new FrameWriter(LIMITS.frameBytes);
  readonly #reader = new FrameReader(LIMITS.frameBytes);

  /** Write one message, and read it. */
  carry<T>(message: Message<T>, body: T): T {
    writeMessage(this.#writer, message, { number: 1, remainingMs: 5000 }, body);
    this.#move();
    return readMessage(message, this.#reader.next()!);
  }

  /** Write one frame with these bytes, and read it. */
  carryFrame(bytes: Uint8Array): Uint8Array {
    this.#writer.begin(1, 1, 5000);
    this.#writer.bytes(bytes);
    this.#writer.end();
    this.#move();
    return this.#reader.next()!.rest();
  }

  #move(): void {
    for (const chunk of this.#writer.take()) {
      this.#reader.space().set(chunk);
      this.#reader.fed(chunk.length);
    }
    this.#writer.written();
  }
}

function timeFrames(value: Uint8Array): Row[] {
  const wire = new Wire();
  return [[`write and read one, ${value.length} B`, time(() => wire.carryFrame(value))]];
}

function timeMessages(value: Uint8Array): Row[] {
  const wire = new Wire();
  const object = encodeObject(written(value));
  const place = { partition: 7, epoch: 4, key: KEY, correlationId: 1, from: "", deadline: 5_000 };
  const crc = crc32c(value);
  const requestId = "0f".repeat(16);
  const put = {
    kind: "put" as const,
    key: KEY,
    value,
    crc32c: crc,
    context: null,
    w: 0,
    requestId,
    forwarded: false,
  };
  const context = encodeContext({ vector: [{ writerId: ACTOR, counter: 1 }] }, KEY, "c0".repeat(16));
  const got = { ok: true, values: [{ value, crc32c: crc, writtenMs: 1 }], context } as const;
  return [
    ["put, client to node", time(() => wire.carry(PUT, put))],
    ["get, client to node", time(() => wire.carry(GET, { key: KEY, r: 0 }))],
    ["got, node to client", time(() => wire.carry(GOT, got))],
    ["write, node to node", time(() => wire.carry(WRITE, { ...place, gcRound: 0, object }))],
    ["read, node to node", time(() => wire.carry(READ, place))],
    ["read-answer, node to node", time(() => wire.carry(READ_ANSWER, { ok: true, object }))],
  ];
}

/** An object with one value. */
function written(value: Uint8Array, actor = ACTOR): StoredObject {
  const created = createVersion(null, write(value, actor, 1));
  if (!created.ok) throw new Error(created.message);
  return created.object;
}

function write(value: Uint8Array, actor: string, counter: number) {
  const dot = { writerId: actor, counter };
  return { context: [], value, crc32c: crc32c(value), requestId: "0f".repeat(16), wallMs: 1, dot };
}

function timeObjects(value: Uint8Array): Row[] {
  const [mine, theirs] = [written(value), written(value, OTHER)];
  const bytes = encodeObject(mine);
  const replacing = { ...write(value, ACTOR, 2), context: mine.vector, requestId: "1f".repeat(16) };
  return [
    ["createVersion a new key", time(() => createVersion(null, write(value, ACTOR, 1)))],
    ["createVersion over a value seen", time(() => createVersion(mine, replacing))],
    ["encode", time(() => encodeObject(mine))],
    ["decode", time(() => decodeObject(bytes))],
    ["merge two", time(() => merge(mine, theirs))],
    ["verify the CRC-32C", time(() => verifyValues(mine))],
    ["encode the context", time(() => encodeContext(mine, KEY, "c0".repeat(16)))],
  ];
}

type CounterProtocol = { add: [{ amount: number }, void]; total: [Record<never, never>, number] };

async function timeHops(environment: Environment): Promise<Row[]> {
  let total = 0;
  const counter: ActorSpec<CounterProtocol> = {
    name: "counter",
    start: () => ({ add: ({ amount }) => void (total += amount), total: () => total }),
  };
  const system = new ActorSystem({ node: "bench", environment });
  const intensity = { restarts: 0, withinMs: 1000 };
  await system.start({ name: "root", strategy: "one-for-one", intensity, children: [counter] });
  const ref = system.ref<CounterProtocol>("counter");
  const tell = await timeAsync(BATCH, async () => {
    for (let i = 0; i < BATCH; i++) ref.tell("add", { amount: 1 });
    await macrotask(); // ends after all messages were handled
  });
  const ask = await timeAsync(
    BATCH,
    () => Promise.all(Array.from({ length: BATCH }, () => ref.ask("total", {}, { timeoutMs: 1000 }))),
  );
  await system.stop();
  return [["tell and handle", tell], ["ask, handle and answer", ask]];
}

async function timeQuorum(): Promise<Row[]> {
  const rig = await QuorumRig.start();
  const rows: Row[] = [
    [`put on all three nodes, ${BATCH} at once`, await timeAsync(BATCH, () => rig.put(BATCH))],
    [`get on all three nodes, ${BATCH} at once`, await timeAsync(BATCH, () => rig.get(BATCH))],
  ];
  await rig.stop();
  return rows;
}

async function timeStore(environment: Environment, directory: string, value: Uint8Array): Promise<Row[]> {
  const record = encodeObject(written(value)).slice();
  const open = (name: string, sync: SyncPolicy, persist = true) =>
    openMemoryEngine({ ...environment, directory: `${directory}/${name}`, sync, persist });
  const keys = Array.from({ length: BATCH }, (_, n) => new TextEncoder().encode(`key-${n}`));
  const [volatile, unsynced, synced] = [
    await open("volatile", "never", false),
    await open("unsynced", "never"),
    await open("synced", "always"),
  ];
  const write = (engine: typeof synced, count: number) => () => {
    let durable: Promise<void> | undefined;
    for (let i = 0; i < count; i++) durable = engine.write([{ partition: i & 255, key: keys[i]!, record }]);
    return durable!;
  };
  const rows: Row[] = [
    ["write, memory alone", await timeAsync(BATCH, write(volatile, BATCH))],
    ["get", time(() => void volatile.get(42, keys[42]!))],
    ["write, journal not synced", await timeAsync(BATCH, write(unsynced, BATCH))],
    [`write, journal synced, ${BATCH} at once`, await timeAsync(BATCH, write(synced, BATCH))],
    ["write, journal synced, 16 at once", await timeAsync(16, write(synced, 16))],
    ["write, journal synced, one by one", await timeAsync(1, write(synced, 1))],
  ];
  for (const engine of [volatile, unsynced, synced]) await engine.close();
  return rows;
}

async function timeDisk({ disk }: Environment, directory: string): Promise<Row[]> {
  const file = disk.open(`${directory}/sync`, { create: true, write: true });
  const page = new Uint8Array(4096);
  let position = 0;
  const append = () => position += file.write(page, position % (1 << 20));
  const rows: Row[] = [
    ["write 4 KiB", time(append)],
    [
      "write 4 KiB and fdatasync",
      await timeAsync(1, () => {
        append();
        return file.sync();
      }),
    ],
  ];
  file.close();
  return rows;
}
