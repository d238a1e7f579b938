/**
 * Lets a test play the salvage of an engine.
 *
 * @module
 */

import type { Salvaging } from "../../../storage/engine/engine.ts";

/** Returns the capability as a part of an engine. By default nothing is damaged, and a salvage does nothing. */
export function salvaging(methods: Partial<Salvaging>): { salvaging: Salvaging } {
  return { salvaging: { damaged: () => [], salvage: () => Promise.resolve(), ...methods } };
}
