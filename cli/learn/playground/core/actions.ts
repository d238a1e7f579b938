/** Everything that a visitor can do. A seed and a list of these actions determine a whole run. */

import {
  flag,
  type Infer,
  integer,
  oneOf,
  type Schema,
  tagged,
  text,
} from "../../../../storage/util/schema.ts";

/** The names that nodes can have. More nodes would not fit around the ring on a phone screen. */
export const NODES: readonly string[] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];
export const SHOPPERS = ["Ann", "Bob"] as const;
export type ShopperName = (typeof SHOPPERS)[number];

export const MAX_N = 5;
/** The most characters that a visitor can type as a key or a value. */
export const MAX_TEXT = 100;
/** The size limit of a value in an action. It exceeds `MAX_TEXT`, because merging carts produces longer values. */
const MAX_VALUE_BYTES = 10_000;
/** How much simulated time the action `wait` lets pass. */
export const WAIT_MS = 5_000;

const node = oneOf(...NODES);
const who = oneOf(...SHOPPERS);
const key = wellFormed(text(3 * MAX_TEXT, 1));

export const actionSchema = tagged("kind", {
  get: { who, key },
  put: { who, key, value: wellFormed(text(MAX_VALUE_BYTES)) },
  delete: { who, key },
  increment: { who, key },
  /** The shopper uses this node from now on. */
  move: { who, node },
  /** The page shows this key from now on, and the narration describes it. A shopper's call has the same effect. */
  show: { key },
  quorum: { r: integer(1, MAX_N), w: integer(1, MAX_N) },
  antiEntropy: { isOn: flag },
  wait: {},
  kill: { node },
  restart: { node },
  pause: { node },
  resume: { node },
  wipe: { node },
  /** Moves the node to the far side of a network partition. Shoppers can reach both sides. */
  cut: { node },
  heal: {},
  crash: { node, actor: text(MAX_TEXT) },
  add: {},
  remove: { node },
});

export type VisitorAction = Infer<typeof actionSchema>;
export type ShopperCall = Extract<VisitorAction, { who: string; key: string }>;

export function isCall(action: VisitorAction): action is ShopperCall {
  return "who" in action && "key" in action;
}

/** Replaces lone surrogates, which a client cannot send. */
function wellFormed(inner: Schema<string>): Schema<string> {
  return (value, path) => inner(value, path).toWellFormed();
}
