import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { FlowNetwork } from "./min_cost_flow.ts";

type Arc = readonly [from: number, to: number, capacity: number, cost: number];

/**
 * Sends as much as possible from node 0 to the last node. Returns how many units arrive, and what each arc carries.
 */
function send(nodes: number, ...arcs: Arc[]) {
  const flow = new FlowNetwork(nodes, arcs.length);
  const numbers = arcs.map((arc) => flow.arc(...arc));
  const sent = flow.send(0, nodes - 1);
  return { sent, carried: numbers.map((arc) => flow.carried(arc)) };
}

Deno.test("minimum-cost flow: if there is only one arc from source to sink, it carries its full capacity, whatever it costs", () => {
  assertEquals(send(2, [0, 1, 3, 0]), { sent: 3, carried: [3] });
  assertEquals(send(2, [0, 1, 3, 5]), { sent: 3, carried: [3] });
  assertEquals(send(3, [0, 1, 3, 5]), { sent: 0, carried: [0] });
});

Deno.test("minimum-cost flow: two units of flow take the two cheapest of three paths", () => {
  // Two units must pass node 1, from which three paths continue. The most expensive path is the first or the last.
  for (const costs of [[9, 1, 4], [4, 1, 9], [1, 4, 9]]) {
    const ways = costs.map((cost, i): Arc => [1, 2 + i, 1, cost]);
    const ends = costs.map((_, i): Arc => [2 + i, 5, 1, 0]);
    const { sent, carried } = send(6, [0, 1, 2, 0], ...ways, ...ends);
    assertEquals([sent, ...carried.slice(1, 4)], [2, ...costs.map((cost) => cost < 9 ? 1 : 0)]);
  }
});

Deno.test("minimum-cost flow: a unit of flow is moved off the cheapest path if that lets a second unit through", () => {
  // The cheapest path for one unit is 0, 1, 2, 3. But two units only fit if neither goes from 1 to 2.
  const arcs: Arc[] = [[0, 1, 1, 0], [0, 2, 1, 2], [1, 2, 1, 0], [1, 3, 1, 2], [2, 3, 1, 0]];
  assertEquals(send(4, ...arcs), { sent: 2, carried: [1, 1, 0, 1, 1] });
});

Deno.test("minimum-cost flow: cycles and dead ends do not affect the result", () => {
  const through: Arc[] = [[0, 1, 4, 0], [1, 2, 5, 0], [2, 4, 1, 0], [1, 4, 2, 1]];
  const [back, away]: Arc[] = [[2, 1, 5, 0], [1, 3, 5, 0]];
  assertEquals(send(5, ...through, back!, away!).sent, 3);
});
