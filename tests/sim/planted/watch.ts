/** Planted bugs in WATCH. The simulator and the model of atomic changes must both catch them. */

import * as batchModule from "../../../actors/dynamo/atomic/batch.ts";
import * as changeModule from "../../../actors/dynamo/atomic/change.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";

/** Gives the changes a falsified view of their key. */
function misinform(falsify: (input: changeModule.ChangeInput) => Partial<changeModule.ChangeInput>): void {
  substitute(changeModule, ({ decideEffect }) => ({
    decideEffect: (change, input) => decideEffect(change, { ...input, ...falsify(input) }),
  }));
}

/** Plants a bug: WATCH notices only that a key appears or disappears. */
export function watchOnlyExistence(): void {
  misinform(() => ({ isUnwritten: () => true }));
}

/** Plants a bug: WATCH compares with the leader's read, and misses the earlier writes of the same batch. */
export function watchOnlyTheRead(): void {
  let hasSeenRead = false;
  substitute(
    batchModule,
    ({ hasSeenAll }) => ({ hasSeenAll: (...given) => hasSeenRead = hasSeenAll(...given) }),
  );
  misinform(({ isUnwritten }) => ({ isUnwritten: (context) => isUnwritten(context) || hasSeenRead }));
}
