/** Lets a test expect that a property fails, as it must with a planted bug. */

import * as fc from "fast-check";

/** Like `fc.assert`, but returns the outcome instead of throwing. */
export async function checkProperty<Ts>(
  property: fc.Property<Ts>,
  parameters: fc.Parameters<Ts> = {},
): Promise<fc.RunDetails<Ts>> {
  const { promise, resolve } = Promise.withResolvers<fc.RunDetails<Ts>>();
  const plugins = [() => ({ onAllRunsComplete: resolve })];
  await fc.assert(property, { ...parameters, noDefaultPlugins: true, plugins });
  return await promise;
}
