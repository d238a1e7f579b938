/** The part of the Deno KV entry that lies behind its gateway, with several processes, faults and wrong clocks. */

import { hasHashTag } from "../../../actors/dynamo/ring/slots.ts";
import { type AtomicOperation, type Client, DenamoError } from "../../../net/api/client_mod.ts";
import { CommitQueue } from "../../../net/deno_kv/database/commit_queue.ts";
import { KvDatabase } from "../../../net/deno_kv/database/database.ts";
import { KnownKeys } from "../../../net/deno_kv/database/known_keys.ts";
import { ENCODING, KeyLayout } from "../../../net/deno_kv/database/layout.ts";
import { type KvEntry, type KvMutation, MUTATION, NO_BYTES } from "../../../net/deno_kv/database/messages.ts";
import { readRanges } from "../../../net/deno_kv/database/ranges.ts";
import { StampClock } from "../../../net/deno_kv/database/stamps.ts";
import { compareBytes, concatBytes, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const keyOf = (...parts: string[]) => encodeUtf8(parts.map((part) => `\x02${part}\0`).join(""));
const numberOf = (entry: KvEntry | null) =>
  entry && Number(new BigInt64Array(entry.data.slice(0, 8).buffer)[0]);
const ONE_NODE = { nodes: 1, node: { storage: { engine: "memory" } } } as const;

function mutation(type: keyof typeof MUTATION, key: Uint8Array, number = 0): KvMutation {
  const data = new Uint8Array(BigInt64Array.of(BigInt(number)).buffer);
  return { type: MUTATION[type], key, encoding: ENCODING.u64, data, expiresAtMs: 0 };
}

/** What one process of an application has. */
async function startProgram({ cluster, world }: Stage, name: string, aheadMs = 0) {
  const { clock, random } = world.environment(name);
  const skewed = {
    now: () => clock.now(),
    after: clock.after.bind(clock),
    wall: () => clock.wall() + aheadMs,
  };
  const client = await cluster.connect();
  const database = new KvDatabase(client, new KeyLayout("test"), new StampClock({ clock: skewed, random }));
  const commits = new CommitQueue(database);
  const write = (...mutations: KvMutation[]) => commits.commit({ checks: [], mutations });
  const get = async (key: Uint8Array) => (await database.readEntries([key], database.chooseDeadline()))[0]!;
  return { client, database, commits, random, write, get };
}

/** Lets `around` decide how each commit of a client is sent. */
function intercept(
  client: Client,
  around: (send: AtomicOperation["commit"]) => ReturnType<typeof send>,
): void {
  const atomic = client.atomic.bind(client);
  client.atomic = () => {
    const operation = atomic();
    const commit = operation.commit.bind(operation);
    return Object.assign(operation, { commit: (options = {}) => around(() => commit(options)) });
  };
}

Deno.test("the range below a first part has a hash tag, whatever the type of the part", () => {
  const layout = new KeyLayout("test");
  for (const part of [
    "026100",
    "0200",
    "026100ff00",
    "01ff00",
    "027d00",
    "14",
    "15ff",
    "21c000000000000000",
    "27",
  ]) {
    for (const start of ["00", "", "02610000"]) {
      const { prefix } = layout.toRange(Uint8Array.fromHex(part + start), Uint8Array.fromHex(`${part}ff`));
      assert(hasHashTag(prefix), part + start);
    }
  }
});

Deno.test("the memory of contexts forgets the oldest keys, and keeps no large values", () => {
  const known = new KnownKeys();
  const value = { stamp: new Uint8Array(10), encoding: ENCODING.bytes, data: new Uint8Array(65_536) };
  const state = { value, context: new Uint8Array(65_536), writes: 0 };
  for (let at = 0; at < 1_000; at++) known.remember(keyOf(`${at}`), state);
  assertEquals([known.recall(keyOf("0")), known.recall(keyOf("999"))?.value?.data.length], [undefined, 0]);
});

Deno.test("the stamps of a key rise, and rise above what a process has read, whatever the clocks say", () =>
  onStage(ONE_NODE, async (stage) => {
    const programs = [await startProgram(stage, "ahead", 1e15), await startProgram(stage, "behind", -1e13)];
    const stamps = [];
    for (let turn = 0; turn < 4; turn++) {
      stamps.push(await programs[turn % 2]!.write(mutation("set", keyOf("a"))));
    }
    const reader = await startProgram(stage, "reader");
    await reader.get(keyOf("a"));
    stamps.push(await reader.write(mutation("set", keyOf("b"))));
    for (let at = 1; at < stamps.length; at++) assert(compareBytes(stamps[at - 1]!, stamps[at]!) < 0);
  }));

Deno.test("a checked commit is one request, and so are all the sums that wait for a key", () =>
  onStage(ONE_NODE, async (stage) => {
    const { client, commits, get, write } = await startProgram(stage, "app");
    const [a, b] = [keyOf("a"), keyOf("b")];
    await (await startProgram(stage, "other")).write(mutation("set", a, 1));
    const checks = [(await get(a))!, { key: b, stamp: NO_BYTES }];
    const refuse = () => Promise.reject(new Error("no read is needed"));
    Object.assign(client, { get: refuse, getMany: refuse });
    let requests = 0;
    intercept(client, (send) => {
      requests++;
      return send();
    });
    assert(await commits.commit({ checks, mutations: [mutation("set", a, 2), mutation("set", b, 3)] }));
    assertEquals(requests, 1);
    await Promise.all(Array.from({ length: 500 }, () => write(mutation("sum", a, 1))));
    assertEquals(requests, 3);
    assertEquals(numberOf(await (await startProgram(stage, "reader")).get(a)), 502);
  }));

Deno.test("a commit that fails in a group leaves the others unaffected", () =>
  onStage(ONE_NODE, async (stage) => {
    const { client, commits, get, write } = await startProgram(stage, "app");
    const [hot, foreign] = [keyOf("hot"), keyOf("foreign")];
    await client.set(new KeyLayout("test").toStored(foreign), "text");
    const add = mutation("sum", hot, 1);
    const outcomes = await Promise.allSettled([
      write(add),
      write(add, mutation("sum", foreign, 1)),
      commits.commit({ checks: [{ key: hot, stamp: NO_BYTES }], mutations: [add] }),
      write(add),
    ]);
    const shown = outcomes.map((outcome) => outcome.status === "rejected" ? "error" : outcome.value !== null);
    assertEquals([shown, numberOf(await get(hot))], [[true, "error", false, true], 2]);
  }));

Deno.test("a process that sums without a pause does not starve another one", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const [busy, other] = [await startProgram(stage, "busy"), await startProgram(stage, "other")];
    const add = [mutation("sum", keyOf("hot"), 1), mutation("sum", keyOf("total"), 1)];
    let count = 0;
    let isDone = false;
    const loops = [1, 2, 3].map(async () => {
      for (; !isDone; count++) await busy.write(...add);
    });
    const beganAt = stage.world.now();
    for (let turn = 0; turn < 10; turn++) await other.write(...add);
    assert(stage.world.now() - beganAt < 10_000);
    isDone = true;
    await Promise.all(loops);
    assertEquals(numberOf(await other.get(keyOf("hot"))), count + 10);
  }));

Deno.test("a sum whose request or response is lost counts once, and is unknown only beside another writer", () =>
  onStage(ONE_NODE, async (stage) => {
    const [own, rival] = [await startProgram(stage, "own"), await startProgram(stage, "rival")];
    let losses = 0;
    let late: Promise<unknown> = Promise.resolve();
    intercept(own.client, async (send) => {
      if (losses-- <= 0) return await send();
      // The lost request never arrives, or arrives before or after the client has given up.
      const sending = own.random.next() < 0.3 ? null : stage.sleep(own.random.integer(8)).then(() => send());
      late = Promise.all([late, sending]);
      await stage.sleep(own.random.integer(8));
      throw new DenamoError({ ok: false, code: "lost", definite: false, message: "the connection broke" });
    });
    const unknownRounds: number[] = [];
    for (let round = 0; round < 300; round++) {
      const key = keyOf(`${round}`);
      const hasRival = round % 2 === 1;
      await own.write(mutation("set", key, 0));
      losses = 1 + own.random.integer(2);
      const racing = hasRival &&
        stage.sleep(own.random.integer(16)).then(() => rival.write(mutation("sum", key, 10)));
      const error = await own.write(mutation("sum", key, 1)).then(() => null, (error: Error) => error);
      await Promise.all([racing, late]);
      const ownShare = numberOf(await own.get(key))! - (hasRival ? 10 : 0);
      assert(ownShare === 1 || (ownShare === 0 && error !== null), `round ${round}: ${ownShare}`);
      if (error !== null) {
        assertMatch(error.message, /^the outcome of the commit is unknown/);
        unknownRounds.push(round);
      }
      losses = 1;
      await own.write(mutation("delete", key));
      await late;
      assertEquals(await own.get(key), null);
    }
    assert(unknownRounds.length > 0 && unknownRounds.every((round) => round % 2 === 1));
  }));

Deno.test("a commit in doubt that only checks for absence is not sent again", () =>
  onStage(ONE_NODE, async (stage) => {
    const [own, rival] = [await startProgram(stage, "own"), await startProgram(stage, "rival")];
    const [kept, deleted] = [keyOf("kept"), keyOf("deleted")];
    intercept(own.client, async (send) => {
      await send();
      await rival.write(mutation("delete", deleted));
      throw new DenamoError({ ok: false, code: "lost", definite: false, message: "the connection broke" });
    });
    assertEquals(await own.write(mutation("set", kept)), (await own.get(kept))!.stamp);
    await assertRejects(() => own.write(mutation("set", deleted)), Error, "is unknown");
    assertEquals(await own.get(deleted), null);
  }));

Deno.test("calls wait until a majority is back, also with a client that fails fast", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const { get, write } = await startProgram(stage, "app");
    await write(mutation("set", keyOf("a"), 1));
    await Promise.all([stage.cluster.kill(0), stage.cluster.kill(1)]);
    const calls = Promise.all([write(mutation("sum", keyOf("a"), 1)), get(keyOf("b"))]);
    await stage.sleep(10_000);
    await stage.cluster.start(0);
    await calls;
    assertEquals(numberOf(await get(keyOf("a"))), 2);
  }));

Deno.test("a page that is filled from several of the client's pages shows whole transactions", () =>
  onStage(ONE_NODE, async (stage) => {
    const [reader, writer] = [await startProgram(stage, "reader"), await startProgram(stage, "writer")];
    const account = (name: string) => keyOf("bank", name);
    // Large values between the accounts put them on different pages.
    const filler = { encoding: ENCODING.bytes, data: new Uint8Array(600_000) };
    for (const name of ["m1", "m2", "m3"]) {
      await writer.write({ ...mutation("set", account(name)), ...filler });
    }
    await writer.write(mutation("set", account("a"), 100), mutation("set", account("z"), 0));
    const transfer = [mutation("sum", account("a"), -1), mutation("sum", account("z"), 1)];
    const open = [mutation("set", account("b"), 5), mutation("sum", account("z"), -5)];
    const close = [mutation("delete", account("b")), mutation("sum", account("z"), 5)];
    const list = reader.client.list.bind(reader.client);
    const bounds = {
      start: concatBytes(keyOf("bank"), Uint8Array.of(0)),
      end: concatBytes(keyOf("bank"), Uint8Array.of(0xff)),
    };
    for (
      const commits of [[], [open], [transfer, close], [open, transfer, close], Array(20).fill(transfer)]
    ) {
      // One of the commits runs after the first entry of each listing.
      reader.client.list = (options) => {
        const results = list<never>(options);
        const next = results.next.bind(results);
        let due: KvMutation[] | undefined = commits.shift();
        results.next = async () => {
          const result = await next();
          if (due) await writer.write(...due);
          due = undefined;
          return result;
        };
        return results;
      };
      const [page] = await readRanges(reader.database, [{ ...bounds, limit: 100, reverse: false }]);
      assertEquals(page!.reduce((sum, entry) => sum + numberOf(entry)!, 0), 100);
      assert(page!.length >= 5);
    }
  }));
