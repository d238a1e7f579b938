import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { Load } from "./load.ts";
import { CliWorld, FakeRequestError } from "../testing/world.ts";

/** Let other tasks run, for this many ticks of the microtask queue. */
async function ticks(count: number): Promise<void> {
  for (let tick = 0; tick < count; tick++) await Promise.resolve();
}

async function loaded(world: CliWorld): Promise<Load> {
  const load = new Load(world, 2, ["a:1", "b:2"]);
  await ticks(500);
  await load.stop();
  assertEquals([world.addresses, world.open], [["a:1", "b:2"], 0]);
  return load;
}

Deno.test("load generator: every acknowledged write can be read afterwards", async () => {
  const world = new CliWorld();
  const load = await loaded(world);
  const tally = load.take();
  assert(tally.puts > 10 && tally.gets > 10 && tally.failed === 0);
  assertEquals(load.acknowledged, tally.puts);
  assertEquals(await load.verify(await world.connect("a:1")), []);
});

Deno.test("load generator: its final check detects a lost value, an outdated value and an extra sibling (planted bugs)", async () => {
  const world = new CliWorld();
  const load = await loaded(world);
  const [first, second, third] = [...world.store.keys()];
  world.store.delete(first!);
  world.store.set(second!, [new TextEncoder().encode("old")]);
  world.store.get(third!)!.push(new Uint8Array());
  const wrong = await load.verify(await world.connect("a:1"));
  assertEquals(wrong.length, 3);
  assertMatch(wrong[0]!, /^load-\d-0: acknowledged "value 0 of client \d", found \[\]$/);
});

Deno.test("load generator: failed writes are counted as failed, not as acknowledged", async () => {
  const world = new CliWorld();
  const connect = world.connect.bind(world);
  world.connect = async (addresses) => {
    const client = await connect(addresses);
    return { ...client, put: () => Promise.reject(new FakeRequestError("timeout", false)) };
  };
  const load = await loaded(world);
  assertEquals([load.take().failed > 0, load.acknowledged], [true, 0]);
});
