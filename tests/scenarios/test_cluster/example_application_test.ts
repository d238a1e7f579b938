/**
 * An example of how to test an application that uses denamo. The application keeps shopping carts, and the test runs it
 * in a simulated cluster whose faults depend on a seed: no added item may be lost, and no removed item may reappear.
 * The test imports only `mod.ts`, as yours would.
 *
 * The cart in the Dynamo paper (section 4.4) merges siblings by union, so a removed item reappears if a sibling still
 * has it. The cart here also remembers the removed lines: it is a two-phase set (Shapiro, Preguiça, Baquero and
 * Zawirski, "Conflict-free Replicated Data Types", 2011). In such a set a removed name can never be added again, so
 * every line that is put into a cart has a new name.
 */

import { assert, assertEquals } from "@std/assert";
import type { FaultKind } from "../../../storage/env/simulated/faults.ts";
import { type Client, Cluster, DenamoError } from "../../../mod.ts";

// --- the application ----------------------------------------------------------------------------------------

/** A cart: the names of all lines that were ever added, and of those that were removed. */
interface Cart {
  readonly added: readonly string[];
  readonly removed: readonly string[];
}

const EMPTY: Cart = { added: [], removed: [] };
const union = (sets: readonly (readonly string[])[]): string[] => [...new Set(sets.flat())].sort();

/** Shopping carts, one key each. */
class Carts {
  constructor(protected readonly client: Client) {}

  async add(name: string, line: string): Promise<void> {
    await this.change(name, ({ added, removed }) => ({ added: union([added, [line]]), removed }));
  }

  async remove(name: string, line: string): Promise<void> {
    await this.change(name, ({ added, removed }) => ({ added, removed: union([removed, [line]]) }));
  }

  async list(name: string, r?: number): Promise<string[]> {
    const found = await this.client.get<Cart>(name, r === undefined ? {} : { r });
    const { added, removed } = found.json(this.merge) ?? EMPTY;
    return added.filter((line) => !removed.includes(line));
  }

  /** Merges carts that were written concurrently into one. */
  protected merge(siblings: readonly Cart[]): Cart {
    return {
      added: union(siblings.map(({ added }) => added)),
      removed: union(siblings.map(({ removed }) => removed)),
    };
  }

  protected async change(name: string, how: (cart: Cart) => Cart): Promise<void> {
    await this.client.update<Cart>(name, (cart = EMPTY) => how(cart), { merge: this.merge });
  }
}

// --- the test -----------------------------------------------------------------------------------------------

const CARTS = ["ann", "bob", "eve"];
const SHOPPERS = 4;
const STEPS = 30;
const FAULTS: FaultKind[] = ["message-loss", "two-way-partition", "power-cut", "pause"];

/** The state of a line: it was added, it was removed, or the outcome of the last change is unknown. */
type Known = "there" | "gone" | "unsure";

/** Shoppers change carts during faults. After healing, the carts must show all acknowledged changes. */
async function shop(seed: number, serve: (client: Client) => Carts, faults = FAULTS): Promise<void> {
  await using cluster = await Cluster.inProcess({ seed, faults, node: { partitions: 16 } });
  const { random } = cluster.simulation!;
  await cluster.run(async () => {
    const lines = new Map<string, Known>();
    const shopper = async (index: number) => {
      const carts = serve(await cluster.connect({ to: [index % 3, (index + 1) % 3, (index + 2) % 3] }));
      for (let step = 0; step < STEPS; step++) {
        await cluster.sleep(random.integer(1_000));
        const name = random.pick(CARTS);
        const mine = [...lines.keys()].filter((key) => key.startsWith(`${name}/${index}.`));
        const isRemoval = mine.length > 0 && random.chance(0.4);
        const key = isRemoval ? random.pick(mine) : `${name}/${index}.${step}`;
        lines.set(key, "unsure");
        try {
          await carts[isRemoval ? "remove" : "add"](name, key.slice(name.length + 1));
          lines.set(key, isRemoval ? "gone" : "there");
        } catch (error) {
          if (!(error instanceof DenamoError)) throw error;
        }
      }
    };
    await Promise.all(Array.from({ length: SHOPPERS }, (_, index) => shopper(index)));
    await cluster.heal();
    const carts = serve(await cluster.connect());
    for (const name of CARTS) {
      const listed = await carts.list(name, 3);
      for (const [key, known] of lines) {
        if (!key.startsWith(`${name}/`)) continue;
        const isListed = listed.includes(key.slice(name.length + 1));
        assert(known !== "there" || isListed, `${key} was put into the cart and is lost`);
        assert(known !== "gone" || !isListed, `${key} was removed and is back`);
      }
    }
  });
}

for (const seed of [1, 2, 3, 4, 5, 6]) {
  Deno.test(`a shopping cart loses no added item, and no removed item comes back (seed ${seed})`, () =>
    shop(seed, (client) => new Carts(client)));
}

// --- three wrong implementations, in each of which the test must find the mistake ---------------------------

/** Keeps only the last of several siblings, so the changes in the others are lost. */
class LastWriterWins extends Carts {
  protected override merge(siblings: readonly Cart[]): Cart {
    return siblings.at(-1)!;
  }
}

/** Writes without the context of its read, so a write never replaces an older value. */
class WithoutContext extends LastWriterWins {
  protected override async change(name: string, how: (cart: Cart) => Cart): Promise<void> {
    const found = await this.client.get<Cart>(name);
    await this.client.put(name, how(found.json(this.merge) ?? EMPTY));
  }
}

/** The cart of the paper: a removed line disappears from one sibling, but another sibling may still have it. */
class UnionOnly extends Carts {
  override async remove(name: string, line: string): Promise<void> {
    await this.change(
      name,
      ({ added }) => ({ added: added.filter((addedLine) => addedLine !== line), removed: [] }),
    );
  }
}

for (const Wrong of [LastWriterWins, WithoutContext, UnionOnly]) {
  Deno.test(`planted bug: the shopping cart test finds the mistake in the class ${Wrong.name}`, async () => {
    for (let seed = 1; seed <= 40; seed++) {
      const findViolation = () => shop(seed, (client) => new Wrong(client)).then(() => "", String);
      const verdict = await findViolation();
      if (!/is lost|is back/.test(verdict)) continue;
      assert(
        verdict.startsWith(`AssertionError: seed ${seed}: `) &&
          /\d ms: (message-loss|two-way-partition|power-cut|pause)/.test(verdict),
        verdict,
      );
      assertEquals(await findViolation(), verdict, "the same seed gives the same error");
      return;
    }
    assert(false, "no seed revealed the mistake");
  });
}
