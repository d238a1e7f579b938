/**
 * Tests a race: a connection pool sends the first request on an idle connection just as the server times that
 * connection out with status 408. The request must not be executed, so that the client can safely retry it.
 */

import { HttpPort } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts } from "../helpers/harness.ts";

Deno.test("HTTP: a request that crosses the answer 408 does not run, so its client may send it again", async () => {
  const [port] = freePorts(1) as [number];
  const http = await HttpPort.open({ port }, idleNode({ hasUsers: true }));
  const routed: string[] = [];
  http.attach(({ target }) => {
    routed.push(target);
    return { status: 204 };
  });
  try {
    using spare = await Deno.connect({ port });
    const answer = new Uint8Array(1_024);
    await spare.read(answer);
    assertMatch(decodeUtf8(answer), /^HTTP.1.1 408/);
    await spare.write(encodeUtf8("DELETE /late HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    await fetch(`http://127.0.0.1:${port}/next`);
    assertEquals(routed, ["/next"]);
  } finally {
    http.close();
  }
});
