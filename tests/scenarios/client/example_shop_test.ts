/**
 * Runs the shop application that the manual describes, with sessions, carts and a counter, while each node in turn is
 * killed, hangs, or is isolated by a network partition. No acknowledged write may be lost or undone, and calls must
 * stay fast.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import type { Client } from "../../../net/client/client.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

const NODES = 3;
const SERVERS = 3;
const SHOPPERS = 6;
/** How long each fault lasts, and how long the pause after it is. */
const FAULT_MS = 8_000;
const COOLDOWN_MS = 4_000;
const SESSION_MS = 30 * 60_000;
/** For each fault: at least this share of the calls during it must take less than this many milliseconds. */
const GOALS: Readonly<Record<string, readonly [share: number, ms: number]>> = {
  killed: [0.999, 500],
  hanging: [0.999, 500],
  // The node still answers clients, and notices only after a second that it cannot reach the other nodes.
  "cut off": [0.97, 500],
};

/** The faults. Each function begins a fault of one node, and returns a function that ends it. */
const FAULTS: Readonly<Record<string, (stage: Stage, index: number) => () => Promise<void>>> = {
  killed({ cluster }, index) {
    cluster.kill(index);
    return async () => void await cluster.start(index);
  },
  hanging({ world }, index) {
    world.pauseNode(nodeName(index));
    return () => Promise.resolve(world.resumeNode(nodeName(index)));
  },
  "cut off"({ world }, index) {
    const rest = [0, 1, 2].filter((other) => other !== index);
    world.network.partition([nodeName(index)], rest.map(nodeName));
    return () => {
      world.network.heal();
      return Promise.resolve();
    };
  },
};

/** One web server of the shop, as an application developer would write it. */
class Shop {
  /** Visits that this process has counted. */
  #visits = 0;

  constructor(readonly client: Client, private readonly process: string) {}

  async logIn(id: string): Promise<void> {
    await this.client.set(`session:${id}`, id, { ttlMs: SESSION_MS });
  }

  async isLoggedIn(id: string): Promise<boolean> {
    return (await this.client.get(`session:${id}`)).exists;
  }

  async logOut(id: string): Promise<void> {
    await this.client.delete(`session:${id}`);
  }

  async addToCart(id: string, item: string): Promise<void> {
    await this.client.update<string[]>(`cart:${id}`, (cart = []) => union([cart, [item]]), { merge: union });
  }

  async countVisits(count: number): Promise<void> {
    const own = this.#visits += count;
    const change = (totals: Totals = {}) => mergeTotals([totals, { [this.process]: own }]);
    await this.client.update("visits", change, { merge: mergeTotals });
  }
}

function union(carts: readonly string[][]): string[] {
  return [...new Set(carts.flat())];
}

type Totals = Record<string, number>;

/** Returns the highest total of each process. */
function mergeTotals(siblings: readonly Totals[]): Totals {
  const totals: Totals = {};
  for (const [process, total] of siblings.flatMap((sibling) => Object.entries(sibling))) {
    totals[process] = Math.max(totals[process] ?? 0, total);
  }
  return totals;
}

for (const fault of Object.keys(FAULTS)) {
  Deno.test(`a shop loses no data, no call fails, and calls stay fast while each node in turn is ${fault}`, () =>
    onStage({ nodes: NODES, seed: 5 }, async (stage) => {
      const { cluster, world, sleep } = stage;
      const { clock } = world.environment("stopwatch");
      const calls: number[] = [];
      const failures: string[] = [];
      let isFaultActive = false;
      let isOver = false;
      /** Repeat a call until it succeeds. During a fault, note how long that took in all. */
      const feel = async <T>(call: () => Promise<T>): Promise<T> => {
        const begunMs = clock.now();
        for (;;) {
          try {
            const result = await call();
            if (isFaultActive) calls.push(clock.now() - begunMs);
            return result;
          } catch (error) {
            failures.push(String(error));
            await sleep(10);
          }
        }
      };
      await sleep(2_000); // by then the members have agreed on the time
      const shops = await Promise.all(
        Array.from({ length: SERVERS }, async (_, n) => new Shop(await cluster.connect(), `server ${n}`)),
      );
      const carts = new Map<string, string[]>();
      let visits = 0;
      const shopper = async (n: number) => {
        for (let visit = 0; !isOver; visit++) {
          const id = `${n}.${visit}`;
          const shop = () => shops[(n + visit) % SERVERS]!;
          await feel(() => shop().logIn(id));
          visits++;
          let added = 1;
          await feel(() => shop().countVisits(added).finally(() => added = 0));
          for (const item of ["book", "pen", "ink"]) {
            assert(await feel(() => shop().isLoggedIn(id)), `${id} was logged out`);
            await feel(() => shop().addToCart(id, item));
            carts.set(id, [...carts.get(id) ?? [], item]);
            await sleep(100);
          }
          await feel(() => shop().logOut(id));
          assert(!await feel(() => shop().isLoggedIn(id)), `${id} is still logged in`);
        }
      };
      const shoppers = Promise.all(Array.from({ length: SHOPPERS }, (_, n) => shopper(n)));
      for (let index = 0; index < NODES; index++) {
        isFaultActive = true;
        const end = FAULTS[fault]!(stage, index);
        await sleep(FAULT_MS);
        await end();
        isFaultActive = false;
        await sleep(COOLDOWN_MS);
      }
      isOver = true;
      await shoppers;
      await sleep(5_000);
      const client = await cluster.connect();
      for (const [id, items] of carts) {
        assertEquals(new Set((await client.get<string[]>(`cart:${id}`)).json(union)), new Set(items));
        assertEquals(
          (await client.get(`session:${id}`, { r: 3 })).exists,
          false,
          `${id} is logged in again`,
        );
      }
      const counted = Object.values((await client.get<Totals>("visits")).json(mergeTotals)!).reduce(
        (sum, total) => sum + total,
        0,
      );
      assertEquals(counted, visits);
      assertEquals(failures, []);
      const [goal, fastMs] = GOALS[fault]!;
      const slow = calls.filter((ms) => ms >= fastMs).length;
      assert(slow <= calls.length * (1 - goal), `${slow} of ${calls.length} calls took ${fastMs} ms or more`);
    }));
}
