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

/** Whether the property fails. The first failure ends the check, so it rarely takes long. */
export async function fails<Ts>(property: fc.Property<Ts>): Promise<boolean> {
  return (await checkProperty(property, { numRuns: 100_000, endOnFailure: true })).failed;
}
