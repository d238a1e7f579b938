/** Tests the HTTP port with got, which chooses its `Accept` header and its retries by itself. */

import got, { HTTPError } from "got";
import { Client } from "../../../net/client/client.ts";
import { Node } from "../../../net/server/node.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { freePorts, Scratch } from "../helpers/harness.ts";

Deno.test("got reads a JSON value, changes a field and writes it back; for any other value, it throws", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1) as [number];
  await using node = await Node.start({
    port: 0,
    partitions: 4,
    logLevel: "silent",
    storage: { path: scratch.path, reserveBytes: 0 },
    http: { port },
  });
  await using client = await Client.connect(node.address);
  const http = got.extend({
    prefixUrl: `http://127.0.0.1:${port}/v1/keys`,
    headers: { connection: "close" },
  });

  await http.put("typed", { json: { name: "ann", visits: 0 } });
  await client.set("untyped", { name: "ann", visits: 0 }, { contentType: null });
  for (const key of ["typed", "untyped"]) {
    for (let round = 0; round < 2; round++) {
      const user = await http.get(key).json<{ visits: number }>();
      await http.put(key, { json: { ...user, visits: user.visits + 1 } });
    }
    assertEquals((await client.get(key)).json(), { name: "ann", visits: 2 });
  }

  await client.set("text", "two pizzas");
  for (const name of ["ann", "bob"]) await client.put("siblings", { name });
  for (const key of ["text", "siblings"]) {
    const { response } = await assertRejects(() => http.get(key).json(), HTTPError);
    assertMatch(`${response.statusCode} ${response.body}`, /^406 .*application\/vnd\.denamo\.values\+json/);
  }
});
