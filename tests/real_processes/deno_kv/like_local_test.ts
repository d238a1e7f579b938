/** Runs random programs against a local Deno KV and against denamo, and compares all results. */

import * as fc from "fast-check";
import { openKv } from "../../../net/deno_kv/runtime/mod.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { IS_DAY } from "../../day.ts";

/** Few letters, so that parts often begin with each other. */
const part = fc.oneof(
  fc.string({ unit: fc.constantFrom("a", "{", "}", "\0", "~", "é"), maxLength: 2 }),
  fc.array(fc.constantFrom(0, 1, 0x7b, 0x7d, 0xff), { maxLength: 2 }).map((bytes) => Uint8Array.from(bytes)),
  fc.constantFrom(
    0n,
    1n,
    -1n,
    125n,
    255n,
    256n,
    -256n,
    2n ** 64n - 1n,
    2n ** 64n,
    -(2n ** 64n),
    -(2n ** 80n),
  ),
  fc.constantFrom(0, -0, 1.5, -1, NaN, Infinity, 2 ** -1_000),
  fc.boolean(),
);
/** Each program has a few parts, and a key is a list of indexes into them. */
const PARTS = 5;
const indexes = (minLength: number) => fc.array(fc.nat(PARTS - 1), { minLength, maxLength: 2 });
const key = indexes(1);
const u64 = fc.constantFrom(0n, 1n, 7n, 2n ** 64n - 1n).map((number) => new Deno.KvU64(number));
const value = fc.oneof(
  u64,
  u64,
  fc.uint8Array(),
  fc.constantFrom<unknown>(null, "", new Date(0), new Map([[1n, 2]])),
);
const mutation = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant("set" as const), key, value }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("delete" as const), key }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constantFrom("sum", "min", "max"), key, value: u64 }) },
);
const check = fc.record({ key, against: fc.constantFrom("absence", "last read", "new read") });
const selector = fc.oneof(
  fc.record({ prefix: indexes(0) }),
  fc.record({ start: indexes(0), end: indexes(0) }),
  fc.tuple(indexes(0), key, fc.constantFrom("start", "end"))
    .map(([prefix, rest, name]) => ({ prefix, [name]: [...prefix, ...rest] })),
);
const step = fc.oneof(
  fc.record({ checks: fc.array(check, { maxLength: 2 }), mutations: fc.array(mutation, { maxLength: 6 }) }),
  fc.record({ keys: fc.array(key, { maxLength: 4 }) }),
  fc.record({
    selector,
    options: fc.record({
      reverse: fc.boolean(),
      batchSize: fc.integer({ min: 1, max: 4 }),
      limit: fc.nat(8),
    }),
  }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

/** Runs a program through two handles of one database. Returns its results, with the rank of each stamp. */
async function run(handles: Deno.Kv[], parts: Deno.KvKeyPart[], steps: Step[]): Promise<unknown[]> {
  const toKey = (key: number[]) => key.map((index) => parts[index]!);
  const stamps: (string | null)[] = [null];
  const lastRead = new Map<string, string | null>();
  const show = ({ key, value, versionstamp }: Deno.KvEntryMaybe<unknown>) => {
    lastRead.set(Deno.inspect(key), versionstamp);
    return Deno.inspect([key, value, stamps.indexOf(versionstamp)]);
  };

  async function take(kv: Deno.Kv, step: Step): Promise<unknown> {
    if ("keys" in step) return (await kv.getMany(step.keys.map(toKey))).map(show);
    if ("selector" in step) {
      const selector = Object.fromEntries(
        Object.entries(step.selector).map(([name, key]) => [name, toKey(key)]),
      ) as unknown as Deno.KvListSelector;
      const options = { ...step.options, limit: step.options.limit || 1_000 };
      const first = kv.list(selector, options);
      const entries = await Array.fromAsync(first, show);
      const rest = first.cursor ? kv.list(selector, { ...options, cursor: first.cursor }) : [];
      return [entries, first.cursor, await Array.fromAsync(rest, show)];
    }
    const commit = kv.atomic();
    for (const { key: indexes, against } of step.checks) {
      const key = toKey(indexes);
      if (against === "new read") show(await kv.get(key));
      commit.check({
        key,
        versionstamp: against === "absence" ? null : lastRead.get(Deno.inspect(key)) ?? null,
      });
    }
    // A local database keeps the mutations that precede an impossible one, so only the first may be impossible.
    const isU64 = new Map<string, boolean>();
    for (const [at, mutation] of step.mutations.entries()) {
      const key = toKey(mutation.key);
      const name = Deno.inspect(key);
      if (mutation.type === "set") isU64.set(name, mutation.value instanceof Deno.KvU64);
      else if (mutation.type === "delete") isU64.set(name, true);
      else if (at > 0) {
        const { value, versionstamp } = await handles[0]!.get(key);
        if (!(isU64.get(name) ?? (versionstamp === null || value instanceof Deno.KvU64))) continue;
      }
      commit.mutate({ ...mutation, key } as Deno.KvMutation);
    }
    const result = await commit.commit();
    if (!result.ok) return false;
    assert(result.versionstamp > (stamps.at(-1) ?? ""), "the stamps rise");
    return stamps.push(result.versionstamp);
  }

  const results: unknown[] = [];
  for (const [at, step] of steps.entries()) {
    const withoutUrl = (error: Error) => error.message.replace(/^KV Connect .*?\): /, "");
    results.push(await take(handles[at % handles.length]!, step).catch(withoutUrl));
  }
  return [...results, await Array.fromAsync(handles[0]!.list({ prefix: [] }), show)];
}

Deno.test("random programs have the same results on denamo as on a local Deno KV", async () => {
  await using cluster = await Cluster.inProcess({
    nodes: 1,
    node: { partitions: 8, storage: { engine: "memory" } },
  });
  const client = await cluster.connect();
  const parts = fc.array(part, { minLength: PARTS, maxLength: PARTS });
  let count = 0;
  const property = fc.asyncProperty(
    parts,
    fc.array(step, { minLength: 40, maxLength: 40 }),
    async (parts, steps) => {
      const database = `program-${count++}`;
      using local = await Deno.openKv(":memory:");
      await using one = await openKv(client, { database });
      await using other = await openKv(client, { database });
      assertEquals(await run([one, other], parts, steps), await run([local], parts, steps));
    },
  );
  await fc.assert(property, {
    endOnFailure: true,
    ...(IS_DAY ? { numRuns: 20, seed: 1 } : { numRuns: 300 }),
  });
});
