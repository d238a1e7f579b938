/** Runs Redis's commands for a leader. A step works on a copy, so a step that throws has changed nothing. */

import { needsNoSpace, redisTypes } from "./datatypes/redis_types.ts";
import { ImpossibleChange } from "../../actors/dynamo/atomic/change.ts";
import { runScript } from "./lua/engine.ts";
import type { CommandExecutor } from "../../actors/messages/executor.ts";
import type { Log } from "../../storage/env/environment.ts";

export function redisExecutor(log: Pick<Log, "error">): CommandExecutor {
  return {
    needsNoSpace,
    types(maxWorkOf) {
      const types = redisTypes(runScript, maxWorkOf);
      return {
        ...types,
        runStep(change, input) {
          try {
            return types.runStep(change, input);
          } catch (error) {
            if (error instanceof ImpossibleChange) throw error;
            log.error("a Redis command failed because of a bug", { error });
            throw new ImpossibleChange(
              "bad-request",
              "internal error; the log of the leader has the details",
            );
          }
        },
      };
    },
  };
}
