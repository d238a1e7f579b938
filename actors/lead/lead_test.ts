import type { GetRequest, OriginProtocol } from "../coordinator/protocol.ts";
import type { Ring } from "../ring_manager/ring.ts";
import type { ActorSpec } from "../runtime/mod.ts";
import { assertEquals } from "../runtime/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { lead } from "./lead.ts";
import type { LeadProtocol } from "./protocol.ts";

Deno.test("an increment that was reported as definitely failed is not applied when a duplicate of its request arrives (seed 9107195)", async () => {
  let reads = 0;
  const coordinator: ActorSpec<{ get: [GetRequest, void] }> = {
    name: "coordinator",
    start: (context) => ({
      get({ origin, ticket }) {
        reads++;
        const outcome = { ok: false, code: "quorum-unmet", message: "", definite: true } as const;
        context.ref<OriginProtocol>(origin).tell("answer", { ticket, outcome });
      },
    }),
  };
  const { system } = await stage(oneForOne(coordinator, lead({ node: "a", ring: () => ({}) as Ring })), "a");
  const change = { kind: "increment", amount: "1", isWhole: true } as const;
  const isDefinite = async (requestId: string) => {
    const body = { key: Uint8Array.of(1), change, timeoutMs: 1_000, requestId };
    const outcome = await system.ref<LeadProtocol>("lead").ask("apply", body, { timeoutMs: 1_000 });
    return !outcome.ok && outcome.definite;
  };
  assertEquals(await Promise.all([isDefinite("1"), isDefinite("1")]), [true, false]);
  assertEquals([await isDefinite("1"), reads], [false, 1]);
  assertEquals([await isDefinite("2"), reads], [true, 2]);
  await system.stop();
});
