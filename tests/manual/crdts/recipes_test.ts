/**
 * Writes the recipes of `cli/docs/develop/crdts.md` on both sides of a simulated network partition, and checks the
 * merged results and the limits that the page states. Each test uses many names, so that a side has none, one, two or
 * all three of a name's replicas.
 */

import * as Y from "yjs";
import { type Client, Cluster, DenamoError } from "@denamo/denamo";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { ODD_NAMES } from "../../examples/odd_names.ts";
import * as documents from "./document.ts";
import * as maps from "./map.ts";
import * as sets from "./set.ts";

const SEEDS = [1, 2, 3];
const NAMES = [...ODD_NAMES, ...Array.from({ length: 22 }, (_, n) => `name ${n}`)];
/** After the partition has healed, the tests wait this long for hinted handoff. */
const HANDOFF_MS = 20_000;

const read = (path: string) => Deno.readTextFileSync(new URL(path, import.meta.url));

/** A cluster of five nodes, with a client for each side of the partition. */
interface Sides {
  readonly cluster: Cluster;
  readonly left: Client;
  readonly right: Client;
  /** Partitions the network, calls `action` for each name, heals the network, and waits for hinted handoff. */
  whilePartitioned(action: (name: string) => Promise<void>): Promise<void>;
}

async function simulate(seed: number, scenario: (sides: Sides) => Promise<void>): Promise<void> {
  await using cluster = await Cluster.inProcess({ seed, nodes: 5, node: { partitions: 32 } });
  await cluster.run(async () => {
    await scenario({
      cluster,
      left: await cluster.connect({ to: [0, 1] }),
      right: await cluster.connect({ to: [2, 3, 4] }),
      async whilePartitioned(action) {
        await cluster.cutOff([0, 1]);
        for (const name of NAMES) await action(name);
        await cluster.heal();
        await cluster.sleep(HANDOFF_MS);
      },
    });
  });
}

/** Yjs would draw a random id for the author, and the seed would then no longer determine the run. */
function newDoc(author: number): Y.Doc {
  return Object.assign(new Y.Doc(), { clientID: 2 ** 31 + author });
}

async function readText(client: Client, key: string): Promise<string> {
  const doc = newDoc(0);
  await documents.load(client, key, doc);
  return doc.getText().toString();
}

function checkMap(seed: number, { setField, deleteField, readMap } = maps): Promise<void> {
  return simulate(seed, async ({ cluster, left, right, whilePartitioned }) => {
    for (const name of NAMES) {
      for (const field of ["kept", "deleted", "revived"]) await setField(left, name, field, "old");
    }
    await whilePartitioned(async (name) => {
      const [first, last] = NAMES.indexOf(name) % 2 === 0 ? [left, right] : [right, left];
      for (const field of ["own", "both", "deleted"]) await setField(first, name, field, "first");
      await deleteField(first, name, "revived");
      await cluster.sleep(100);
      for (const field of ["both", "revived"]) await setField(last, name, field, "last");
      await deleteField(last, name, "deleted");
    });
    const expected = { kept: "old", own: "first", both: "last", revived: "last" };
    for (const name of NAMES) {
      for (const client of [left, right]) {
        assertEquals(Object.fromEntries(await readMap(client, name)), expected, "the last write must win");
      }
    }
  });
}

function checkSet(seed: number, { addMember, removeMember, readSet } = sets): Promise<void> {
  return simulate(seed, async ({ cluster, left, right, whilePartitioned }) => {
    const listed = new Map<string, Map<string, Uint8Array>>();
    for (const name of NAMES) {
      for (const member of ["book", "ink"]) await addMember(left, name, member);
      listed.set(name, await readSet(left, name));
    }
    await whilePartitioned(async (name) => {
      const [adder, remover] = NAMES.indexOf(name) % 2 === 0 ? [left, right] : [right, left];
      await addMember(adder, name, "ink");
      await cluster.sleep(100); // the remove comes later, so the add cannot win by its time
      for (const [member, context] of listed.get(name)!) await removeMember(remover, name, member, context);
      for (const client of [left, right]) await addMember(client, name, "pen");
      for (const client of [left, right]) {
        await removeMember(client, name, "pen", listed.get(name)!.get("pen"));
      }
    });
    for (const name of NAMES) {
      const members = await readSet(right, name);
      assertEquals([...members.keys()], ["ink", "pen"], "a remove must delete exactly the adds that it saw");
      for (const [member, context] of members) await removeMember(left, name, member, context);
      assertEquals((await readSet(right, name)).size, 0, "a remove must delete all listed siblings");
    }
  });
}

function checkDocument(seed: number, { load, save } = documents): Promise<void> {
  return simulate(seed, async ({ left, right, whilePartitioned }) => {
    const docs = new Map(NAMES.map((name) => [name, [newDoc(1), newDoc(2)] as const]));
    for (const [name, [ann, bob]] of docs) {
      ann.getText().insert(0, "book ink");
      await save(left, `doc:${name}`, ann);
      await load(right, `doc:${name}`, bob);
    }
    await whilePartitioned(async (name) => {
      const [ann, bob] = docs.get(name)!;
      ann.getText().delete(0, 5);
      bob.getText().insert(8, " pen");
      await save(left, `doc:${name}`, ann);
      await save(right, `doc:${name}`, bob);
    });
    for (const [name, [ann, bob]] of docs) {
      await save(right, `doc:${name}`, bob); // repeats a save, and replaces the siblings
      for (const doc of [ann, bob, newDoc(3)]) {
        await load(left, `doc:${name}`, doc);
        assertEquals(doc.getText().toString(), "ink pen", "each edit must be applied once");
      }
    }
  });
}

Deno.test("the page on CRDTs shows the code that is tested here", () => {
  const page = read("../../../cli/docs/develop/crdts.md");
  for (const file of ["map.ts", "set.ts", "document.ts"]) {
    const code = read(file).replace(/^.*\n\n/, "");
    assert(page.includes(`\`${file}\`:\n\n\`\`\`ts ignore\n${code}\`\`\``), file);
  }
});

for (const seed of SEEDS) {
  Deno.test(`after a partition, each field of a map has its last write (seed ${seed})`, () => checkMap(seed));
  Deno.test(`after a partition, an add has won over a concurrent remove (seed ${seed})`, () =>
    checkSet(seed));
  Deno.test(`after a partition, a document has both sides' edits (seed ${seed})`, () => checkDocument(seed));
}

/** Imports a recipe in which the text `right` is replaced by `wrong`. */
async function plant<Recipe>(file: string, right: string, wrong: string): Promise<Recipe> {
  const code = read(file);
  assert(code.includes(right), `${file} no longer has the text ${right}`);
  return await import(`data:application/typescript,${encodeURIComponent(code.replace(right, wrong))}`);
}

Deno.test("planted bug is caught: a map is written with put, so a field survives a later delete", async () => {
  const recipe = await plant<typeof maps>("map.ts", "client.set(", "client.put(");
  await assertRejects(() => checkMap(1, recipe), Error, "siblings: ");
  // A reader that takes the winner gets no error, so the comparison of the fields must find the bug.
  const { readMap } = await plant<typeof maps>("map.ts", "entry.text()", "entry.text(([winner]) => winner)");
  await assertRejects(() => checkMap(1, { ...recipe, readMap }), Error, "the last write must win");
});

Deno.test("planted bug is caught: a remove ignores the listed context, and deletes a concurrent add", async () => {
  const recipe = await plant<typeof sets>("set.ts", ", { context })", ")");
  await assertRejects(() => checkSet(1, recipe), Error, "exactly the adds that it saw");
});

Deno.test("planted bug is caught: a save overwrites the stored edits", async () => {
  const recipe = await plant<typeof documents>(
    "document.ts",
    "Y.applyUpdate(doc, stored);\n    return",
    "{}\n    return",
  );
  await assertRejects(() => checkDocument(1, recipe), Error, "each edit must be applied once");
});

Deno.test("during a partition, only one side can list a tag or increment a counter", async () => {
  const succeeds = (call: Promise<unknown>) =>
    call.then(() => true, (error) => {
      assert(error instanceof DenamoError && error.isTemporary, `${error}`);
      return false;
    });
  await simulate(1, ({ left, right, whilePartitioned }) =>
    whilePartitioned(async (name) => {
      for (
        const call of [
          (client: Client) => maps.readMap(client, name),
          (client: Client) => sets.readSet(client, name),
          (client: Client) => client.increment(`counter:${name}`),
        ]
      ) assert(await succeeds(call(left)) !== await succeeds(call(right)), `${call} for ${name}`);
    }));
});

Deno.test("during a partition, the side with fewer replicas can fail to load a document", () =>
  simulate(1, async ({ left, whilePartitioned }) => {
    const codes = new Set<string>();
    await whilePartitioned((name) =>
      readText(left, `doc:${name}`).then(() => {}, ({ code }) => void codes.add(code))
    );
    assertEquals([...codes], ["quorum-unmet"]);
  }));

/** Edits a document as the page warns against: it creates a new `Y.Doc` inside `change`. */
function editInsideChange(client: Client, key: string, author: number, edit: (text: Y.Text) => void) {
  return client.update<Uint8Array>(key, (stored) => {
    const doc = newDoc(author);
    if (stored) Y.applyUpdate(doc, stored);
    edit(doc.getText());
    return Y.encodeStateAsUpdate(doc);
  }, { merge: Y.mergeUpdates });
}

Deno.test("a document that is created inside change grows by about 20 bytes per write, unlike a long-lived one", async () => {
  const WRITES = 100;
  const replaceLetter = (text: Y.Text) => {
    text.insert(text.length, "x");
    text.delete(0, text.length - 1);
  };
  await simulate(1, async ({ left }) => {
    const doc = newDoc(0);
    for (let author = 1; author <= WRITES; author++) {
      await editInsideChange(left, "reloaded", author, replaceLetter);
      replaceLetter(doc.getText());
      await documents.save(left, "long-lived", doc);
    }
    const growthOf = async (key: string) => (await left.get(key)).bytes()!.length / WRITES;
    const [reloaded, longLived] = [await growthOf("reloaded"), await growthOf("long-lived")];
    assert(reloaded > 15 && reloaded < 25, `${reloaded} bytes per write`);
    assert(longLived < 1, `${longLived} bytes per write`);
  });
});

Deno.test("a removal inside change has no effect if a sloppy read found no document", async () => {
  await simulate(1, async ({ left, whilePartitioned }) => {
    for (const name of NAMES) {
      await editInsideChange(left, `doc:${name}`, 1, (text) => text.insert(0, "book"));
    }
    const missed: string[] = [];
    await whilePartitioned(async (name) => {
      await editInsideChange(left, `doc:${name}`, 2, (text) => {
        if (text.length === 0) missed.push(name);
        text.delete(0, text.length);
      });
    });
    assert(missed.length > 0, "some document must have all its replicas on the other side");
    for (const name of NAMES) {
      assertEquals(await readText(left, `doc:${name}`), missed.includes(name) ? "book" : "");
    }
  });
});
