/**
 * Overrides individual methods of a storage engine, for tests and experiments.
 *
 * @module
 */

import type { Engine } from "../../../storage/engine/engine.ts";

/** An engine with some methods replaced. */
export function withChanges(engine: Engine, changes: Partial<Engine>): Engine {
  return new Proxy(engine, {
    get(target, name) {
      if (name in changes) return changes[name as keyof Engine];
      const value: unknown = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
