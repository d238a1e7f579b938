/** Short names for a visitor's actions. */

import type { ShopperName, VisitorAction } from "../../../cli/learn/playground/core/actions.ts";
import { CART } from "../../../cli/learn/playground/core/cart.ts";

export const HEAL: VisitorAction = { kind: "heal" };
export const WAIT: VisitorAction = { kind: "wait" };

export function put(who: ShopperName, value: string): VisitorAction {
  return { kind: "put", who, key: CART, value };
}

export function get(who: ShopperName): VisitorAction {
  return { kind: "get", who, key: CART };
}

export function move(who: ShopperName, node: string): VisitorAction {
  return { kind: "move", who, node };
}

export function quorum(r: number, w: number): VisitorAction {
  return { kind: "quorum", r, w };
}

export function switchAntiEntropy(isOn: boolean): VisitorAction {
  return { kind: "antiEntropy", isOn };
}

export function onNodes(
  kind: "kill" | "restart" | "pause" | "resume" | "wipe" | "cut" | "remove",
  ...nodes: string[]
): VisitorAction[] {
  return nodes.map((node) => ({ kind, node }));
}
