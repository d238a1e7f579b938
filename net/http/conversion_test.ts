import { encodeCollection } from "../../storage/collections/readable.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { batchRoute } from "./batch_route.ts";
import { keyRoutes } from "./key_routes.ts";
import { ENVELOPE_TYPE } from "./negotiation.ts";
import { FakeStore, IDLE_SCHEDULER, reservationOf, sender, textOf } from "./testing/api.ts";
import { simulatedHttp } from "./testing/simulated.ts";

const headers = { accept: ENVELOPE_TYPE };

Deno.test("a large text is sent in base64 if escapes would more than double it", async () => {
  const send = sender(keyRoutes(new FakeStore(), fake().environment));
  const read = async (body: string) => {
    await send("PUT", "/v1/keys/k", { body });
    return JSON.parse((await send("GET", "/v1/keys/k", { headers })).text).values[0];
  };
  const zeros = "\0".repeat(65_536);
  assertEquals((await read(zeros)).value_base64, btoa(zeros));
  for (const text of [zeros.slice(1), '\n"'.repeat(65_536)]) assertEquals((await read(text)).value, text);
});

Deno.test("reads, listings and watches pay for their JSON, and are refused if it can never fit", () =>
  simulatedHttp({ seed: 1, node: { partitions: 4 } }, async (send, cluster) => {
    const key = "%01".repeat(1_000);
    for (const last of "abcd") await send(0, "PUT", `/v1/keys/${key}${last}`, { body: "\0".repeat(4_000) });
    for (const target of [`/v1/keys/${key}a`, "/v1/keys"]) {
      const hold = reservationOf(48_000); // only the reserve has room
      const { status, text } = await send(0, "GET", target, { headers, hold });
      assertEquals([status, hold.sizeBytes], [200, text.length]);
      assertEquals((await send(0, "GET", target, { headers, hold: reservationOf(32_000) })).status, 413);
    }
    let heard = "";
    const { begin } = await send(0, "GET", `/v1/watch/${key}a`, { hold: reservationOf(32_000) });
    const leave = begin!((text) => void (heard += textOf(text)));
    await cluster.sleep(100);
    leave();
    assertMatch(heard, /^event: failure\n.*too-much-memory/);
  }));

Deno.test("large JSON is written and parsed with the permit for long work, but stored bytes need none", async () => {
  const store = new FakeStore();
  const { value, contentType } = encodeCollection({ type: "list", members: [new Uint8Array(300_000)] });
  await store.putAsync(null, encodeUtf8("k"), value, { contentType });
  let ended = 0;
  const send = sender(
    [...keyRoutes(store, fake().environment), batchRoute(store)],
    {},
    {
      ...IDLE_SCHEDULER,
      askForPermit(_, onGranted) {
        onGranted();
        return { end: () => void ended++ };
      },
    },
  );
  await send("GET", "/v1/keys/k", { headers: { accept: "application/octet-stream" } });
  assertEquals(ended, 0);
  const { text } = await send("GET", "/v1/keys/k");
  await send("PUT", "/v1/keys/k", { body: text, headers: { "content-type": `${contentType}+json` } });
  await send("POST", "/v1/batch", { body: '[{"op":"get","key":"k"}]' });
  assertEquals((await send("POST", "/v1/batch", { body: text })).status, 400);
  assertEquals(ended, 4);
});
