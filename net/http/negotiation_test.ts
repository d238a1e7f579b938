/** Tests that the weights in `Accept` choose the form of a response. */

import { fake } from "../../actors/runtime/testing/fake.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { keyRoutes } from "./key_routes.ts";
import { ENVELOPE_TYPE as ENVELOPE } from "./negotiation.ts";
import { FakeStore, sender } from "./testing/api.ts";

const JSON_TYPE = "application/json";
const BINARY = "application/octet-stream";
const PARTS = "multipart/mixed";

/** The types of a key's values, the header, and the type of the response or the status 406. */
const CASES: readonly [stored: string[], accept: string, sent: string | 406][] = [
  [[JSON_TYPE], `${JSON_TYPE}, ${ENVELOPE};q=0.5`, JSON_TYPE],
  [[JSON_TYPE], `${JSON_TYPE};q=0.5, ${ENVELOPE}`, ENVELOPE],
  [[JSON_TYPE], `${JSON_TYPE}, ${ENVELOPE}`, ENVELOPE],
  [[JSON_TYPE], `${JSON_TYPE};q=0, */*`, 406],
  [[JSON_TYPE], `${JSON_TYPE}; charset=utf-8; Q=0.000, ${ENVELOPE};q=0.1`, ENVELOPE],
  [["text/plain"], `${JSON_TYPE}, ${ENVELOPE};q=0.5`, ENVELOPE],
  [["text/plain"], `${JSON_TYPE}, */*;q=0.1`, "text/plain"],
  [["text/plain"], `${ENVELOPE};q=0.5, */*`, "text/plain"],
  [["text/plain"], "text/*;q=0, */*", 406],
  [["text/plain"], "text/plain, text/*;q=0", "text/plain"],
  [["text/plain"], "*/*;q=0", 406],
  [["text/plain"], `${BINARY};q=0, */*`, "text/plain"],
  [["text/plain"], "image/png", "text/plain"],
  [["text/plain"], "text/html, image/gif, *; q=.2, */*; q=.2", "text/plain"],
  [["text/plain"], `${PARTS};q=0, ${ENVELOPE}`, ENVELOPE],
  [[BINARY], `${JSON_TYPE}, */*;q=0.1`, JSON_TYPE],
  [[BINARY], `${JSON_TYPE};q=0.1, */*`, BINARY],
  [[BINARY, BINARY], "*/*", ENVELOPE],
  [[BINARY, BINARY], `${PARTS}, */*`, PARTS],
  [[BINARY, BINARY], `${PARTS};q=0, */*`, ENVELOPE],
  [[BINARY, BINARY], `${PARTS};q=0.5, ${ENVELOPE}`, ENVELOPE],
  [[BINARY, BINARY], `${ENVELOPE};q=0, */*`, PARTS],
  [[BINARY, BINARY], `${ENVELOPE};q=0`, 406],
];

for (const [stored, accept, sent] of CASES) {
  Deno.test(`for values of ${stored.join(" and ")}, "Accept: ${accept}" gets ${sent}`, async () => {
    const send = sender(keyRoutes(new FakeStore(), fake().environment));
    for (const [at, type] of stored.entries()) {
      await send("PUT", "/v1/keys/a", {
        body: `${at}`,
        headers: { "content-type": type, "x-denamo-context": "00" },
      });
    }
    const { status, headers } = await send("GET", "/v1/keys/a", { headers: { accept } });
    assertEquals(status === 406 ? status : headers["content-type"]?.split(";")[0], sent);
  });
}
