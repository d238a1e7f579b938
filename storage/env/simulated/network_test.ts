import * as fc from "fast-check";
import type { Connection, Environment, Listener } from "../environment.ts";
import { NetworkError } from "../environment.ts";
import {
  assert,
  assertEquals,
  assertNotEquals,
  assertRejects,
  assertThrows,
} from "../../util/testing/assert.ts";
import type { LinkFaults } from "./links.ts";
import { Simulation } from "./simulation.ts";

/** The tests send numbered units. Each unit is one write of four bytes. */
const UNIT_BYTES = 4;

function unit(number: number): Uint8Array {
  const bytes = new Uint8Array(UNIT_BYTES);
  new DataView(bytes.buffer).setUint32(0, number);
  return bytes;
}

/** Two nodes: `b` has a listener, and `a` has a connection to it. */
class Pair {
  readonly simulation: Simulation;
  readonly a: Environment;
  readonly b: Environment;
  /** Numbers of the units that `b` has read. */
  readonly heard: number[] = [];
  /** How reading on `b` has ended: `end` or the code of an error. Null while `b` still reads. */
  end: string | null = null;
  connection!: Connection;
  other!: Connection;
  listener!: Listener;

  private constructor(seed: number) {
    this.simulation = new Simulation({ seed });
    this.a = this.simulation.environment("a");
    this.b = this.simulation.environment("b");
  }

  static async make(seed = 1): Promise<Pair> {
    const pair = new Pair(seed);
    const { simulation } = pair;
    pair.listener = await simulation.complete(pair.b.network.listen({ host: "b", port: 1 }));
    const accepted = pair.listener.accept();
    pair.connection = await simulation.complete(pair.a.network.connect({ host: "b", port: 1 }, 100));
    pair.other = await simulation.complete(accepted);
    return pair;
  }

  /** Let `b` read everything that arrives. */
  listen(): void {
    const read = async () => {
      const into = new Uint8Array(10);
      const bytes: number[] = [];
      for (let n = await this.other.read(into); n !== null; n = await this.other.read(into)) {
        bytes.push(...into.subarray(0, n));
        while (bytes.length >= UNIT_BYTES) {
          this.heard.push(new DataView(Uint8Array.from(bytes.splice(0, UNIT_BYTES)).buffer).getUint32(0));
        }
      }
    };
    read().then(() => this.end = "end", (error) => this.end = error.code);
  }

  /** Send the units from `from` to `to - 1`, and wait `gapMs` after each. */
  async send(from: number, to: number, gapMs = 1): Promise<void> {
    for (let number = from; number < to; number++) {
      await this.connection.write(unit(number));
      await this.simulation.runFor(gapMs);
    }
  }
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, i) => from + i);
}

function code(promise: Promise<unknown>): Promise<string> {
  return assertRejects(() => promise, NetworkError).then((error) => error.code);
}

/** Send a hundred units under these faults, and return the numbers of the units that arrive. */
async function heardUnder(faults: Partial<LinkFaults>, seed = 1): Promise<number[]> {
  const pair = await Pair.make(seed);
  Object.assign(pair.simulation.network.faults, faults);
  pair.listen();
  await pair.send(0, 100, 0.1);
  await pair.simulation.runFor(1000);
  return pair.heard;
}

Deno.test("simulated network: the reader gets exactly the written bytes, for any sizes of the writes", async () => {
  const writes = fc.array(fc.uint8Array({ maxLength: 50 }), { maxLength: 20 });
  await fc.assert(
    fc.property(writes, fc.nat(), fc.integer({ min: 1, max: 20 }), async (writes, seed, size) => {
      const { simulation, connection, other } = await Pair.make(seed);
      Object.assign(simulation.network.faults, { slowRate: 0.3, slowMs: 100 });
      for (const bytes of writes) await connection.write(bytes);
      connection.close();
      const read: number[] = [];
      const drain = async () => {
        const into = new Uint8Array(size);
        for (let n = await other.read(into); n !== null; n = await other.read(into)) {
          read.push(...into.subarray(0, n));
        }
      };
      await simulation.complete(drain());
      assertEquals(read, writes.flatMap((bytes) => [...bytes]));
    }),
  );
});

Deno.test("simulated network: a read returns a random number of the bytes that have arrived", async () => {
  const pair = await Pair.make();
  const sizes = new Set<number>();
  for (let i = 0; i < 100; i++) {
    await pair.send(0, 2, 0.1);
    await pair.simulation.runFor(5);
    for (let left = 2 * UNIT_BYTES; left > 0;) {
      const n = await pair.other.read(new Uint8Array(100));
      sizes.add(n!);
      left -= n!;
    }
  }
  assertEquals([...sizes].sort(), range(1, 9));
});

/** Checks of the units that arrived. Each throws if the injected fault did not occur, or if another one did. */
const JUDGES: Readonly<Record<string, readonly [Partial<LinkFaults>, (heard: number[]) => void]>> = {
  none: [{}, (heard) => assertEquals(heard, range(0, 100))],
  loss: [{ lossRate: 0.3 }, (heard) => {
    assert(heard.length > 50 && heard.length < 90, `${heard.length} of 100 arrived`);
    assertEquals(heard, heard.toSorted((a, b) => a - b));
    assertEquals(new Set(heard).size, heard.length);
  }],
  "total loss": [{ lossRate: 1 }, (heard) => assertEquals(heard, [])],
  duplicates: [{ duplicateRate: 0.3 }, (heard) => {
    assert(heard.length > 110 && heard.length < 150, `${heard.length} for 100 arrived`);
    assertEquals([...new Set(heard)].sort((a, b) => a - b), range(0, 100));
  }],
  reordering: [{ reorderRate: 0.3 }, (heard) => {
    assertNotEquals(heard, range(0, 100));
    assertEquals(heard.toSorted((a, b) => a - b), range(0, 100));
  }],
};

for (const [fault, [faults, judge]] of Object.entries(JUDGES)) {
  Deno.test(`simulated network: if the injected fault is ${fault}, no other fault occurs`, async () => {
    for (let seed = 0; seed < 10; seed++) judge(await heardUnder(faults, seed));
  });
}

Deno.test("simulated network: planted bugs: a fault does not occur, or data is lost without one; the checks detect both", async () => {
  const clean = await heardUnder({});
  for (const fault of ["loss", "total loss", "duplicates", "reordering"]) {
    assertThrows(() => JUDGES[fault]![1](clean));
  }
  const lossy = await heardUnder({ lossRate: 0.1 });
  for (const fault of ["none", "duplicates", "reordering"]) assertThrows(() => JUDGES[fault]![1](lossy));
});

Deno.test("simulated network: a link can have its own faults, and heal() ends them", async () => {
  const pair = await Pair.make();
  const link = pair.simulation.network.link("a", "b");
  link.lossRate = 1;
  pair.listen();
  await pair.send(0, 5);
  pair.simulation.network.link("b", "a").lossRate = 0.5;
  pair.simulation.heal();
  assertEquals(link.lossRate, 0);
  await pair.send(5, 10);
  assertEquals(pair.heard, range(5, 10));
});

Deno.test("simulated network: data sent while a direction is cut arrives later, in order", async () => {
  const pair = await Pair.make();
  const { simulation, connection, other } = pair;
  pair.listen();
  await pair.send(0, 3);
  simulation.network.cut("a", "b");
  await pair.send(3, 20, 0.1);
  await simulation.runFor(60_000);
  assertEquals(pair.heard, [0, 1, 2]);
  await other.write(Uint8Array.of(1)); // the other direction still works
  assertEquals(await simulation.complete(connection.read(new Uint8Array(5))), 1);
  simulation.network.reconnect("a", "b");
  await pair.send(20, 30, 0.01);
  await simulation.runFor(5);
  assertEquals(pair.heard, range(0, 30));
});

Deno.test("simulated network: held data outlives the process that sent it, unless it is discarded", async () => {
  for (const isDiscarded of [false, true]) {
    const pair = await Pair.make();
    const { simulation } = pair;
    simulation.network.cut("a", "b");
    await pair.send(0, 1);
    await pair.send(1, 2, 0); // still in flight, and not held yet
    pair.connection.close();
    simulation.killNode("a");
    if (isDiscarded) simulation.network.discardUndelivered("a");
    pair.listen();
    simulation.network.reconnect("a", "b");
    await simulation.runFor(5);
    assertEquals([pair.heard, pair.end], [isDiscarded ? [] : [0, 1], "end"]);
  }
});

Deno.test("simulated network: connect() times out if either direction is cut", async () => {
  for (const [from, to] of [["a", "b"], ["b", "a"]] as const) {
    const { simulation, a, listener } = await Pair.make();
    simulation.network.cut(from, to);
    let accepted: Connection | null = null;
    listener.accept().then((connection) => accepted = connection);
    const start = simulation.now();
    assertEquals(await simulation.complete(code(a.network.connect({ host: "b", port: 1 }, 100))), "timeout");
    assertEquals(simulation.now() - start, 100);
    simulation.heal(); // now the connection is established, too late, and is reset
    await simulation.runFor(10);
    assert(accepted !== null);
    const read = (accepted as Connection).read(new Uint8Array(1));
    assertEquals(await simulation.complete(code(read)), "reset");
  }
});

Deno.test("simulated network: during a partition, nodes can connect only within their group", async () => {
  const simulation = new Simulation({ seed: 1 });
  const nodes = ["a", "b", "c", "d"];
  for (const node of nodes) {
    const listener = await simulation.environment(node).network.listen({ host: node, port: 1 });
    const serve = async () => {
      for (;;) await listener.accept();
    };
    serve();
  }
  const reach = async () => {
    const reached: string[] = [];
    for (const from of nodes) {
      for (const host of nodes) {
        const attempt = simulation.environment(from).network.connect({ host, port: 1 }, 50);
        await simulation.complete(attempt.then(() => reached.push(from + host), () => {}));
      }
    }
    return reached;
  };
  simulation.network.partition(["a", "b"], ["c", "d"]);
  assertEquals(await reach(), ["aa", "ab", "ba", "bb", "cc", "cd", "dc", "dd"]);
  simulation.network.heal();
  await simulation.runFor(10);
  assertEquals((await reach()).length, 16);
});

Deno.test("simulated network: if a process ends, its connections are reset and new ones are refused", async () => {
  for (const end of ["killNode", "crashNode"] as const) {
    const pair = await Pair.make();
    const { simulation, connection, a } = pair;
    pair.listen();
    await connection.write(unit(1));
    const read = code(connection.read(new Uint8Array(1)));
    simulation[end]("b");
    assertEquals(await simulation.complete(read), "reset");
    assertEquals(await simulation.complete(code(connection.write(unit(2)))), "reset");
    assertEquals(await simulation.complete(code(a.network.connect({ host: "b", port: 1 }, 100))), "refused");
    assertEquals([pair.heard, pair.end], [[], null]); // a process that has ended gets neither data nor errors
    await simulation.environment("b").network.listen({ host: "b", port: 1 });
    await simulation.complete(a.network.connect({ host: "b", port: 1 }, 100));
  }
});

Deno.test("simulated network: a connection to a crashed peer stays open while the network is cut", async () => {
  const { simulation, connection } = await Pair.make();
  let end: string | null = null;
  code(connection.read(new Uint8Array(1))).then((why) => end = why);
  simulation.network.partition(["a"], ["b"]);
  simulation.crashNode("b");
  await simulation.runFor(600_000);
  assertEquals(end, null);
  simulation.heal();
  await simulation.runFor(1);
  assertEquals(end, "reset");
});

Deno.test("simulated network: clients can connect and write to a paused process, which reads later", async () => {
  const pair = await Pair.make();
  const { simulation, a } = pair;
  pair.listen();
  simulation.pauseNode("b");
  await pair.send(0, 3);
  await simulation.complete(a.network.connect({ host: "b", port: 1 }, 100)); // the kernel answers for the process
  await simulation.runFor(1000);
  assertEquals(pair.heard, []);
  simulation.resumeNode("b");
  await simulation.runFor(0);
  assertEquals(pair.heard, [0, 1, 2]);
});

Deno.test("simulated network: a writer has to wait if the other side does not read", async () => {
  const pair = await Pair.make();
  const { simulation, connection, other } = pair;
  let written = 0;
  const flood = async () => {
    for (;;) written += await connection.write(new Uint8Array(100_000));
  };
  flood();
  await simulation.runFor(1000);
  assertEquals(written, 256 * 1024);
  let read = 0;
  const into = new Uint8Array(50_000);
  while (read < 100_000) read += (await simulation.complete(other.read(into)))!;
  await simulation.runFor(10);
  assertEquals(written, 256 * 1024 + read);
});

Deno.test("simulated network: an injected reset breaks both ends of a connection", async () => {
  const pair = await Pair.make();
  const { simulation, connection } = pair;
  pair.listen();
  simulation.network.faults.resetRate = 1;
  await connection.write(unit(1));
  assertEquals(await simulation.complete(code(connection.write(unit(2)))), "reset");
  await simulation.runFor(10);
  assertEquals([pair.heard, pair.end], [[], "reset"]);
});

Deno.test("simulated network: connect() gets no answer if 128 connections wait to be accepted", async () => {
  const { simulation, a } = await Pair.make();
  const attempts = range(0, 130).map(() => a.network.connect({ host: "b", port: 1 }, 100));
  const results = await simulation.complete(Promise.allSettled(attempts));
  assertEquals(results.filter(({ status }) => status === "fulfilled").length, 128);
});

Deno.test("simulated network: closing a listener resets the connections that were never accepted", async () => {
  const { simulation, a, listener } = await Pair.make();
  const connection = await simulation.complete(a.network.connect({ host: "b", port: 1 }, 100));
  listener.close();
  assertEquals(await simulation.complete(code(connection.read(new Uint8Array(1)))), "reset");
});

Deno.test("simulated network: a NAT drops the data of a connection that has rested, until healing resets it", async () => {
  const pair = await Pair.make();
  const { simulation, connection } = pair;
  pair.listen();
  simulation.network.faults.natTimeoutMs = 100;
  for (const [number, restMs] of [90, 90, 110, 10, 10].entries()) {
    await connection.write(unit(number));
    await simulation.runFor(restMs);
  }
  assertEquals([pair.heard, pair.end], [[0, 1, 2], null]);
  simulation.heal();
  await connection.write(unit(5));
  await simulation.runFor(10);
  assertEquals([pair.heard, pair.end], [[0, 1, 2], "reset"]);
});

Deno.test("simulated network: a connection keeps its order when the sender uses simulated CPU time", async () => {
  for (let seed = 1; seed <= 20; seed++) {
    const pair = await Pair.make(seed);
    const { simulation, a, connection } = pair;
    pair.listen();
    // The timers that are due while the sender computes run as soon as it has finished.
    for (const number of range(0, 100)) {
      a.clock.after(number, () => {
        if (number % 3 === 0) simulation.work(2.7);
        void connection.write(unit(number));
      });
    }
    await simulation.runFor(1000);
    assertEquals(pair.heard, range(0, 100), `seed ${seed}`);
  }
});

Deno.test("simulated network: data leaves only after the CPU time that the sender has used", async () => {
  const pair = await Pair.make();
  const { simulation, a, connection } = pair;
  Object.assign(simulation.network.faults, { delayMinMs: 1, delayMaxMs: 1 });
  pair.listen();
  a.clock.after(0, () => {
    void connection.write(unit(0));
    simulation.work(10);
    void connection.write(unit(1));
  });
  await simulation.runFor(10.5);
  assertEquals(pair.heard, [0]);
  await simulation.runFor(1);
  assertEquals(pair.heard, [0, 1]);
});
