import { ringOf } from "../dynamo/ring/testing/rings.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { agree } from "./agreement.ts";
import type { Operator } from "./options.ts";

Deno.test("a node that has left its cluster proposes no new ring (seed 7351602)", async () => {
  const simulation = new Simulation({ seed: 1 });
  const ring = ringOf(3);
  const ask = () => Promise.resolve({ ring });
  const operatorOf = (node: string) =>
    ({
      options: { node },
      context: { environment: simulation.environment("n"), ref: () => ({ ask: () => Promise.resolve([]) }) },
      ringManager: { ask },
    }) as unknown as Operator;
  const removeAll = () => ({ kind: "force-remove", ids: ring.members.map(({ id }) => id) }) as const;
  const codeOf = async (node: string) => {
    const outcome = await agree(operatorOf(node), removeAll);
    return outcome.ok ? null : outcome.code;
  };
  assertEquals(await codeOf(ring.members[0]!.id), "last-member");
  assertEquals(await codeOf("f".repeat(32)), "not-a-member");
});
