/** The early refusal of the HTTP port (`net/http/shedding.ts`), over a real socket. */

import { fake } from "../../actors/runtime/testing/fake.ts";
import { HttpPort } from "../../net/http/http_port.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { freePorts } from "./harness.ts";

Deno.test("a nearly full HTTP port refuses a flood of requests for keys before any route, and serves all others", async () => {
  const [port] = freePorts(1) as [number];
  const http = await HttpPort.open({ port }, fake().environment.log);
  const routed: string[] = [], counted: boolean[] = [];
  const isFlooder = (name: unknown) => `${name}`.endsWith("flooder");
  http.admission = { waiting: 1_000, isWaiting: isFlooder };
  http.onShed = (isRead) => void counted.push(isRead);
  http.answer = ({ target, onLogin }) => {
    onLogin?.(() => false);
    routed.push(target);
    return Promise.resolve({ status: 204 });
  };
  using client = Deno.createHttpClient({});
  const send = (authorization: string, method: string, target: string) => {
    const body = method === "GET" ? null : "value";
    return fetch(`http://127.0.0.1:${port}${target}`, { client, method, body, headers: { authorization } });
  };
  using crowd = new DisposableStack();
  try {
    assertEquals((await send("flooder", "GET", "/v1/keys/early")).status, 204);
    for (let count = 0; count < 1_010; count++) {
      const connection = crowd.use(await Deno.connect({ port }));
      await connection.write(new TextEncoder().encode("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"));
      await connection.read(new Uint8Array(1_024));
    }
    routed.length = 0;
    for (const [method, target] of [["PUT", "/v1/keys/k"], ["GET", "/v1/keys/k"], ["POST", "/v1/batch"]]) {
      const response = await send("flooder", method!, target!);
      const { code, definite } = (await response.json()).error;
      assertEquals([response.status, code, definite], [503, "overloaded", true]);
      assert(response.headers.has("retry-after"));
    }
    for (const target of ["/readyz", "/metrics"]) await send("flooder", "GET", target);
    await send("other", "GET", "/v1/keys/other");
    assertEquals(routed, ["/readyz", "/metrics", "/v1/keys/other"]);
    assertEquals(counted, [false, true, false]);
  } finally {
    await http.close();
  }
});
