import { assertThrows } from "../../../storage/util/testing/assert.ts";
import { RedisTls } from "./redis_tls.ts";

Deno.test("an error about the Redis port's certificate names the option that it came from", () => {
  const [port, key] = [1, "k"];
  for (
    const [options, message] of [
      [{ resp: { port, key } }, "resp.certificate and resp.key must be used together"],
      [{ resp: { port, key, certificate: "c" } }, "resp.certificate is not a valid"],
      [{ resp: { port }, http: { port, key } }, "http.certificate and http.key must be used together"],
      [{ resp: { port, key }, http: { port, key } }, "http.certificate and http.key must be used together"],
    ] as const
  ) assertThrows(() => RedisTls.of(options), RangeError, message);
});
