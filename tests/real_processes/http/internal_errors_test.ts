/**
 * Tests that a bug in the handling of an HTTP request is reported as an internal error with status 500, rather than as
 * a client error.
 */

import { INTERNAL_ERROR } from "../../../actors/calls/bugs.ts";
import { failed } from "../../../net/http/http_message.ts";
import { HttpPort } from "../../../net/http/http_port.ts";
import { idleNode } from "../../../net/http/testing/idle_node.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { freePorts } from "../helpers/harness.ts";

Deno.test("over HTTP, a bug in a call or in a route has the code internal and the status 500", async () => {
  const [port] = freePorts(1) as [number];
  const http = await HttpPort.open({ port }, idleNode());
  http.attach(({ target }) =>
    target === "/call" ? Promise.resolve(failed(INTERNAL_ERROR)) : Promise.reject(new TypeError("planted"))
  );
  try {
    for (const [path, definite] of [["call", true], ["route", false]]) {
      const answer = await fetch(`http://127.0.0.1:${port}/${path}`);
      const { error } = await answer.json();
      assertEquals([answer.status, error.code, error.definite], [500, "internal", definite]);
    }
    assertEquals(http.node.bugs.internalErrors, 1, "the port counts the bugs of routes");
  } finally {
    http.close();
  }
});
