// deno-lint-ignore-file no-console
/**
 * Tests an application, the carts of `carts.ts`, while messages are lost, links are cut, and nodes pause or lose their
 * power. Time, network and disks are simulated. The seed decides what goes wrong, so it repeats a failure exactly.
 *
 *     deno run -A tests/examples/faults.ts 7   # the seed
 */

import { assert } from "@std/assert";
import { Cluster, DenamoError } from "@denamo/denamo";
import { readCart, setLine } from "./carts.ts";

/**
 * Three servers change one cart during faults. Afterwards the cart must show every change that was acknowledged.
 * Returns a report. Rejects with the seed and the faults if a change is missing.
 */
export async function shopDuringFaults(seed: number): Promise<string> {
  await using cluster = await Cluster.inProcess({
    seed,
    faults: ["message-loss", "two-way-partition", "power-cut", "pause"],
  });
  const { random } = cluster.simulation!;
  /** Whether the cart must have each line. A line is not listed while its last change is in doubt. */
  const expected = new Map<string, boolean>();
  let failures = 0;

  async function server(name: string): Promise<void> {
    const client = await cluster.connect();
    const added: string[] = [];
    for (let step = 0; step < 30; step++) {
      await cluster.sleep(random.pick([0, 0, 2_000])); // never wait with a timer
      const isAdded = added.length === 0 || random.chance(0.6);
      const line = isAdded ? `${name}${step}` : added.pop()!;
      expected.delete(line);
      try {
        await setLine(client, "ann", line, isAdded ? "book" : null);
        expected.set(line, isAdded);
        if (isAdded) added.push(line);
      } catch (error) {
        if (!(error instanceof DenamoError)) throw error;
        failures++; // a call may fail during faults, and its change may still take effect
      }
    }
  }

  await cluster.run(async () => {
    await Promise.all(["a", "b", "c"].map(server));
    await cluster.heal();
    const cart = await readCart(await cluster.connect(), "ann");
    assert(expected.size > 0, "no change has succeeded, so the test shows nothing");
    for (const [line, isThere] of expected) {
      assert(line in cart === isThere, `line ${line} ${isThere ? "is lost" : "was removed, and is back"}`);
    }
  });
  return [
    ...cluster.faultLog.map(({ atMs, what }) => `${Math.round(atMs)} ms: ${what}`),
    `Failed calls: ${failures}. The cart is right about all ${expected.size} lines that are not in doubt.`,
  ].join("\n");
}

if (import.meta.main) console.log(await shopDuringFaults(Number(Deno.args[0] ?? 1)));
