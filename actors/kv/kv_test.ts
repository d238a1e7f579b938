import type { PutRequest } from "../messages/coordinator_protocol.ts";
import type { ClientContext } from "./coordinator_client.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { ContextSeal } from "./context_seal.ts";
import { RequestMetrics } from "./request_metrics.ts";
import { Kv } from "./kv.ts";

/** Create the requests of an actor. `sent` are the requests that the coordinator got. */
function created() {
  const { environment, clock } = fake();
  const sent: PutRequest[] = [];
  const tell = (_: string, body: PutRequest) => (sent.push(body), "sent");
  const context = {
    environment,
    self: { address: { node: "n1", actor: "redis_port" } },
    tracer: { begin: () => undefined },
    ref: () => ({ tell }),
  } as unknown as ClientContext;
  return { requests: new Kv(context, new ContextSeal(() => []), new RequestMetrics()), clock, sent };
}

Deno.test("writes that replace all values of a key run one after the other; a write that is still waiting at its deadline fails", async () => {
  const { requests, clock, sent } = created();
  const put = (value: string) =>
    requests.put(null, encodeUtf8("k"), encodeUtf8(value), { replace: true, timeoutMs: 100 });
  const outcomes = [put("1"), put("2"), put("3")];
  await clock.advance(60);
  assertEquals(sent.length, 1);
  requests.coordinator.answer({ ticket: sent[0]!.ticket, outcome: { ok: true, context: Uint8Array.of(1) } });
  await clock.advance(60);
  assertEquals(sent.map(({ value }) => value), [encodeUtf8("1"), encodeUtf8("2")]);
  requests.coordinator.answer({ ticket: sent[1]!.ticket, outcome: { ok: true, context: Uint8Array.of(2) } });
  assertEquals(await Promise.all(outcomes), [
    { ok: true, context: Uint8Array.of(1) },
    { ok: true, context: Uint8Array.of(2) },
    {
      ok: false,
      code: "overloaded",
      message: "too many writes of this key at the same time; try again",
      definite: true,
    },
  ]);
});

Deno.test("reads that arrive while their key is being read wait, and are then combined into one new read", async () => {
  const { requests, clock, sent } = created();
  const get = () => requests.get(null, encodeUtf8("k"));
  const first = get();
  await clock.advance(1);
  const later = [get(), get(), get()];
  await clock.advance(1);
  assertEquals(sent.length, 1);
  const answerWith = async (text: string) => {
    const values = [{ value: encodeUtf8(text), writtenMs: 1, crc32c: 0 }];
    requests.coordinator.answer({
      ticket: sent.at(-1)!.ticket,
      outcome: { ok: true, values, context: new Uint8Array(0) },
    });
    await clock.advance(1);
  };
  await answerWith("old");
  assertEquals(sent.length, 2);
  await answerWith("new");
  const texts = (await Promise.all([first, ...later])).map((outcome) =>
    outcome.ok && decodeUtf8(outcome.values[0]!.value)
  );
  assertEquals(texts, ["old", "new", "new", "new"]);
});
