import { macrotask } from "../../../storage/env/real/clock.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { KeyLocks } from "./key_locks.ts";
import { simulated } from "../testing/simulated.ts";

Deno.test("a task waits for the earlier tasks that share a key with it", async () => {
  const order = new KeyLocks();
  const running = new Map<string, () => void>();
  for (const name of ["a", "b", "aab", "c", "bc"]) {
    const keys = [...name].map(encodeUtf8);
    void order.run(keys, () => new Promise<void>((end) => running.set(name, end)));
  }
  const seen: string[] = [];
  for (const name of ["a", "b", "aab", "c", "bc"]) {
    seen.push([...running.keys()].join());
    running.get(name)!();
    running.delete(name);
    await macrotask();
  }
  assertEquals(seen, ["a,b,c", "b,c", "c,aab", "c", "bc"]);
});

Deno.test("a task that fails, or ends at once, frees its keys", async () => {
  const order = new KeyLocks();
  const keys = [encodeUtf8("a")];
  assertThrows(() => order.run(keys, () => JSON.parse("")), SyntaxError);
  assertEquals(order.run(keys, () => 1), 1);
  const failed = order.run(keys, () => Promise.reject(new Error("failed")));
  const outcomes = await Promise.allSettled([failed, order.run(keys, () => 2)]);
  assertEquals(outcomes.map(({ status }) => status), ["rejected", "fulfilled"]);
});

Deno.test("items join a shared task while it waits, but never overtake another task of their key", async () => {
  const order = new KeyLocks<string>();
  const key = encodeUtf8("k");
  const runs: string[] = [];
  const work = (items: readonly string[]) => {
    runs.push(items.join(""));
    return Promise.resolve();
  };
  for (const item of "abc-de") {
    if (item === "-") void order.run([key], () => work([item]));
    else order.share(key, [item], work);
  }
  await macrotask();
  assertEquals(runs, ["a", "bc", "-", "de"]);
});

for (const method of ["run", "share"] as const) {
  Deno.test(`${method}: reads of a tag keep their order with its writes, and with reads of the same key`, async () => {
    const order = new KeyLocks<string>();
    const running: { name: string; end: () => void }[] = [];
    const work = (items: readonly string[]) =>
      new Promise<void>((end) => running.push({ name: items.join("+"), end }));
    // A small letter reads its key, and a capital writes it.
    for (const name of "abaABcdE") {
      const [key, isRead] = [encodeUtf8(`{t}${name.toLowerCase()}`), name === name.toLowerCase()];
      if (method === "run") void order.run([key, key], () => work([name]), isRead);
      else order.share(key, [name], work, isRead);
    }
    const rounds: string[] = [];
    while (running.length > 0) {
      rounds.push(running.map(({ name }) => name).join(""));
      for (const { end } of running.splice(0)) end();
      await macrotask();
    }
    assertEquals(rounds, ["ab", "a", "A", "B", "cd", "E"]);
  });
}

Deno.test("the reads of a shared connection are as fast with one tag as without", () =>
  simulated(1, async (connect, cluster) => {
    await cluster.sleep(3_000);
    const client = await connect(0);
    const { clock } = cluster.simulation!.environment("redis");
    const measureMs = async (start: string) => {
      const beganAt = clock.now();
      await client.pipeline(Array.from({ length: 30 }, (_, index) => `${start}:${index}`));
      return clock.now() - beganAt;
    };
    for (const command of ["GET", "HGETALL"]) {
      const [plainMs, taggedMs] = [await measureMs(`${command} app`), await measureMs(`${command} {app}`)];
      assert(taggedMs < 2 * plainMs, `${command}: ${taggedMs} ms with a tag, ${plainMs} ms without`);
    }
  }));
