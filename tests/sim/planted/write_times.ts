/** A planted bug in the write time of atomic changes, which the simulator and the atomic model must both detect. */

import * as draftModule from "../../../actors/dynamo/atomic/draft.ts";
import { findValues } from "../../../actors/dynamo/object/conflicts.ts";
import { substitute } from "../../../storage/util/testing/substitute.ts";
import type { Bug } from "./bug.ts";
import { inRounds } from "./script.ts";

/**
 * Plants the rule of release 0.1.0: a change that replaces all values or finds none has a write time of its own, even
 * if it depends on what it read.
 */
export function giveChangesOwnTime(): void {
  substitute(draftModule, ({ createChange }) => ({
    createChange(held, draft, dot, wallMs) {
      const created = createChange(held, draft, dot, wallMs);
      const { read, nowMs, next, replacesAll } = draft;
      const startsValue = replacesAll || findValues(read?.siblings ?? [], nowMs).length === 0;
      if (!created.ok || next === "same" || !startsValue) return created;
      const siblings = created.object.siblings.map((sibling) => {
        if (sibling.dot !== dot) return sibling;
        const { inherited: _inherited, isOverwrite: _isOverwrite, ...version } = sibling;
        return replacesAll ? { ...version, isOverwrite: true } as const : version;
      });
      return { ...created, object: { ...created.object, siblings } };
    },
  }));
}

const ROUNDS = 24;

/** The planted bugs in the write time of atomic changes. */
export const WRITE_TIME_BUGS: readonly Bug[] = [
  {
    name: "a conditional change has a write time of its own",
    breaks: "it undoes a racing delete, so a session survives its logout",
    plan: {
      types: Array(ROUNDS).fill("overwritten"),
      clients: inRounds(
        { rounds: ROUNDS, everyMs: 300 },
        [["set"], ["delete", 100], ["GET", 200]],
        [["SETXX", 99], ["SETXX", 100], ["SETXX", 100]],
        [["SETXX", 100], ["SETXX", 100]],
      ),
    },
    plant: giveChangesOwnTime,
  },
];
