/** Planted bugs in WATCH. The simulator and the model of atomic changes must both catch them. */

import * as batchModule from "../../../actors/dynamo/atomic/batch.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";

/** Makes the leader decide each atomic change on false information about the key, which `falsify` supplies. */
function misinform(falsify: (input: changeModule.ChangeInput) => Partial<changeModule.ChangeInput>): void {
  substitute(changeModule, ({ decideEffect }) => ({
    decideEffect: (change, input) => decideEffect(change, { ...input, ...falsify(input) }),
  }));
}

/** Plants a bug: WATCH notices only that a key appears or disappears. */
export function watchOnlyExistence(): void {
  misinform(() => ({ isUnwritten: () => true }));
}

/**
 * Plants a bug: WATCH checks only the version that the leader read before it began a batch of changes, and so misses
 * the writes of earlier changes in that batch.
 */
export function watchOnlyTheRead(): void {
  let hasSeenRead = false;
  substitute(
    batchModule,
    ({ hasSeenAll }) => ({ hasSeenAll: (...given) => hasSeenRead = hasSeenAll(...given) }),
  );
  misinform(({ isUnwritten }) => ({ isUnwritten: (context) => isUnwritten(context) || hasSeenRead }));
}
