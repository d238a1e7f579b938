import { assert, assertEquals } from "@std/assert";
import { type Client, Cluster, DenamoError } from "@denamo/denamo";
import { ODD_NAMES } from "./odd_names.ts";
import { findIds, save } from "./users.ts";

const CITIES = ["Oslo", "Rome"];
const OPTIONS = { node: { partitions: 8 }, client: { failFast: false } };

/** Asserts that a search finds exactly the users whose value names the city. Returns the number of users. */
async function checkIndex(client: Client, ids: string[]): Promise<number> {
  const users = await client.getMany<{ city: string }>(ids.map((id) => `user:${id}`), { linearizable: true });
  for (const city of CITIES) {
    const expected = ids.filter((_, at) => users[at]!.json()?.city === city);
    assertEquals((await findIds(client, city)).sort(), expected.sort(), "the index must match the values");
  }
  return users.filter((user) => user.json()).length;
}

async function countEntries(client: Client): Promise<number> {
  const entries = CITIES.map((city) => Array.fromAsync(client.list({ prefix: `city:{@${city}}:` })));
  return (await Promise.all(entries)).flat().length;
}

function ignoreTemporary(error: unknown): void {
  if (!(error instanceof DenamoError && error.isTemporary)) throw error;
}

for (const seed of [1, 2]) {
  Deno.test(`the index matches the values after two writers, a dying one and a search have raced during faults (seed ${seed})`, async () => {
    await using cluster = await Cluster.inProcess({
      ...OPTIONS,
      seed,
      faults: ["message-loss", "two-way-partition", "power-cut", "pause"],
    });
    const simulation = cluster.simulation!;
    const { random } = simulation;
    const connect = (name: string) =>
      cluster.connect({ to: [0, 1, 2], environment: simulation.environment(name) });
    const move = (client: Client, id: string) => save(client, id, { name: "Ann", city: random.pick(CITIES) });
    const search = async (client: Client) => {
      await cluster.sleep(random.integer(20));
      await Promise.all(CITIES.map((city) => findIds(client, city)));
    };
    const die = async (id: string) => {
      move(await connect("dying"), id).catch(ignoreTemporary);
      await cluster.sleep(random.integer(30));
      simulation.killNode("dying");
    };
    await cluster.run(async () => {
      const [first, second, reader] = [await connect("one"), await connect("two"), await connect("reader")];
      // Each new user comes first in the index, so the search meets its entries while its writers work.
      const ids = Array.from({ length: 15 }, (_, at) => `${99 - at}`);
      for (const id of ids.flatMap((id) => [id, id])) {
        const tasks = [move(first, id), move(second, id), die(id), search(reader)];
        await Promise.all(tasks.map((task) => task.catch(ignoreTemporary)));
        await cluster.sleep(1_000);
      }
      assert(cluster.faultLog.length > 0, "nothing has gone wrong, so the test shows nothing");
      await cluster.heal();
      assert(await checkIndex(reader, ids) >= 10, "too few users were saved, so the test shows nothing");
    });
  });
}

Deno.test("wherever a writer dies, the index matches the values", async () => {
  await using cluster = await Cluster.inProcess({ ...OPTIONS, seed: 1 });
  const simulation = cluster.simulation!;
  await cluster.run(async () => {
    const client = await cluster.connect();
    const ids: string[] = [];
    for (let lifeMs = 0, isSaved = false; !isSaved; lifeMs += 1) {
      const id = `${lifeMs}`;
      ids.push(id);
      await save(client, id, { name: "Ann", city: "Oslo" });
      const writer = await cluster.connect({ environment: simulation.environment("writer") });
      void save(writer, id, { name: "Ann", city: "Rome" }).then(() => isSaved = true);
      await cluster.sleep(lifeMs);
      simulation.killNode("writer");
    }
    await cluster.sleep(1_000);
    await checkIndex(client, ids);
    assertEquals(await countEntries(client), ids.length);
  });
});

Deno.test("a search finds only the users of its city, whatever the names are", async () => {
  await using cluster = await Cluster.inProcess({ ...OPTIONS, seed: 1 });
  await cluster.run(async () => {
    const client = await cluster.connect();
    for (const name of ODD_NAMES) await save(client, name, { name, city: name });
    for (const name of ODD_NAMES) assertEquals(await findIds(client, name), [name]);
  });
});
