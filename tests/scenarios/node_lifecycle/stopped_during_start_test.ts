/** Tests a node that finds out, while its actors still start, that it must not run. */

import { isPermanent } from "../../../actors/node/data_directory.ts";
import { duplicateIdMessage, type NodeServices, onRemoved } from "../../../actors/node/wiring.ts";
import { LEFT, REMOVED, stopNode } from "../../../actors/node/state.ts";
import { Node } from "../../../net/server/node.ts";
import { assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { onStage } from "../helpers/stage.ts";

const OPTIONS = { logLevel: "silent", partitions: 16, storage: { path: "data", reserveBytes: 0 } } as const;

/** Each of these delivers the news to a node, and returns the reason for its stop. */
const NEWS = {
  "was removed"(services: NodeServices): string {
    onRemoved(services, false);
    return REMOVED;
  },
  "has left"({ state, system }: NodeServices): string {
    stopNode(state, system, LEFT);
    return LEFT;
  },
  "shares its id"({ state, system }: NodeServices): string {
    stopNode(state, system, duplicateIdMessage(state));
    return duplicateIdMessage(state);
  },
};

for (const [name, tell] of Object.entries(NEWS)) {
  Deno.test(`a node that learns during its start that it ${name} fails with that reason`, () =>
    onStage({ nodes: 1 }, async ({ world }) => {
      const environment = world.environment("outsider");
      let reason = "";
      const onServices = (services: NodeServices) => {
        const { system } = services;
        const start = system.start.bind(system);
        // This extra actor delivers the news just before the last actor starts.
        const messenger = {
          name: "news",
          start() {
            reason = tell(services);
            return {};
          },
        } as never;
        system.start = (root) => start({ ...root, children: root.children.toSpliced(-1, 0, messenger) });
      };
      const error = await assertRejects(() => Node.start(OPTIONS, environment, { onServices }), Error);
      assertEquals([error.message, isPermanent(error)], [reason, name !== "shares its id"]);
      await (await Node.start(OPTIONS, environment)).stop(); // the failed start has released its port and files
    }));
}
