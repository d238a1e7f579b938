import type { GetRequest, OriginProtocol } from "../messages/coordinator_protocol.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import type { ActorSpec } from "../runtime/actor.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { oneForOne, stage } from "../runtime/testing/stage.ts";
import { lead } from "./lead.ts";
import type { LeadProtocol } from "../messages/lead_protocol.ts";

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
  const { system } = await stage(
    oneForOne(coordinator, lead({ node: "a", ring: () => ({}) as Ring, wallMs: () => 0 })),
    "a",
  );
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

Deno.test("a node that does not know the cluster's time yet refuses to increment a value that may have expired", async () => {
  const value = { value: Uint8Array.of(49), crc32c: 0, writtenMs: 1, expiresMs: 5 };
  const coordinator: ActorSpec<{ get: [GetRequest, void] }> = {
    name: "coordinator",
    start: (context) => ({
      get({ origin, ticket }) {
        const outcome = { ok: true, values: [value], context: new Uint8Array(0) } as const;
        context.ref<OriginProtocol>(origin).tell("answer", { ticket, outcome });
      },
    }),
  };
  const actor = lead({ node: "a", ring: () => ({}) as Ring, wallMs: () => null });
  const { system } = await stage(oneForOne(coordinator, actor), "a");
  const change = { kind: "increment", amount: "1", isWhole: true } as const;
  const body = { key: Uint8Array.of(1), change, timeoutMs: 1_000, requestId: "1" };
  const outcome = await system.ref<LeadProtocol>("lead").ask("apply", body, { timeoutMs: 1_000 });
  assertEquals(!outcome.ok && [outcome.code, outcome.definite], ["unavailable", true]);
  await system.stop();
});
