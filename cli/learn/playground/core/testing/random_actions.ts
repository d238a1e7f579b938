import { SimulatedRandom } from "../../../../../storage/env/simulated/random.ts";
import { schema } from "../../../../../storage/util/schema.ts";
import { actionSchema, NODES, SHOPPERS, type VisitorAction } from "../actions.ts";

const KINDS = [
  ...["put", "get", "delete", "increment", "move", "quorum", "antiEntropy", "wait", "crash", "add", "remove"],
  ...["pause", "resume", "cut", "heal", "kill", "wipe", "restart", "show"],
];

/** Draws an action of each of these kinds. Default: one of every kind. */
export function drawActions(seed: number, kinds = KINDS): VisitorAction[] {
  const random = new SimulatedRandom(`actions/${seed}`);
  return kinds.map((kind) =>
    schema(actionSchema, {
      kind,
      who: random.pick(SHOPPERS),
      node: random.pick(NODES),
      key: random.pick(["cart", "cart", "visits", "ключ"]),
      value: random.pick(["milk", "milk, tea", "7", ""]),
      actor: random.pick(["coordinator", "replica_store", "hint_store", "peers", "listener", "nobody"]),
      r: 1 + random.integer(5),
      w: 1 + random.integer(5),
      isOn: random.chance(0.5),
    })
  );
}

/** Draws actions in random order. Restarts are frequent, or the cluster would be dead most of the time. */
export function drawLongRun(seed: number, length: number): VisitorAction[] {
  const random = new SimulatedRandom(`kinds/${seed}`);
  const kinds = [...KINDS, "put", "put", "get", "resume", "restart", "restart", "restart"];
  return drawActions(seed, Array.from({ length }, () => random.pick(kinds)));
}

export const KILL_ALL: readonly VisitorAction[] = NODES.map((node) => ({ kind: "kill", node }));
