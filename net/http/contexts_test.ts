import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import type { Cluster } from "../test_cluster/cluster.ts";
import { ENVELOPE_TYPE } from "./negotiation.ts";
import type { TextAnswer } from "./testing/api.ts";
import { type SendToNode, simulatedHttp } from "./testing/simulated.ts";

const CONTEXT = "x-denamo-context", SLOPPY = "x-denamo-sloppy";
const AS_JSON = { headers: { accept: ENVELOPE_TYPE } };

const after = ({ headers }: TextAnswer, body = "") => ({ body, headers: { [CONTEXT]: headers[CONTEXT]! } });

function itemsOf({ text }: TextAnswer): string[] {
  const values: { value: string }[] = JSON.parse(text).values ?? [];
  return [...new Set(values.flatMap(({ value }) => value.split(",")))].sort();
}

/** Starts the dead nodes, and waits until they have got their hints. */
async function heal(cluster: Cluster): Promise<void> {
  await cluster.heal();
  for (const node of [0, 1, 2]) {
    await using client = await cluster.connect({ to: [node] });
    while ((await client.admin("status", {})).hints.count > 0) await cluster.sleep(500);
  }
}

/** Puts a book into 30 carts, kills some of five nodes, and runs `task` with the carts that cannot be read. */
function withUnreadableCarts(
  { down, sloppy = true }: { down: number; sloppy?: boolean },
  task: (send: SendToNode, paths: string[], cluster: Cluster) => Promise<void>,
): Promise<void> {
  return simulatedHttp(
    { seed: 1, nodes: 5, node: { partitions: 16, quorum: { sloppy } } },
    async (send, cluster) => {
      const paths = Array.from({ length: 30 }, (_, number) => `/v1/keys/cart${number}`);
      for (const path of paths) {
        await send(
          0,
          "PUT",
          `${path}?w=3`,
          after(await send(0, "GET", path), "book"),
        );
      }
      for (let node = 5 - down; node < 5; node++) cluster.kill(node);
      const reads = await Promise.all(paths.map((path) => send(0, "GET", path)));
      const unreadable = paths.filter((_, at) => reads[at]!.status === 503);
      assert(unreadable.length > 0);
      await task(send, unreadable, cluster);
    },
  );
}

for (const down of [2, 3]) {
  Deno.test(`with ${down} of 5 nodes down, HTTP adds to carts that it cannot read, and no item is lost`, () =>
    withUnreadableCarts({ down }, async (send, paths, cluster) => {
      const statuses = new Set<number>();
      await Promise.all(paths.flatMap((path) =>
        ["cup", "pen"].map(async (item, node) => {
          const read = await send(node, "GET", `${path}?update=true`, AS_JSON);
          statuses.add(read.status);
          assertEquals(read.headers[SLOPPY], "true", read.text);
          const written = await send(node, "PUT", path, after(read, [...itemsOf(read), item].join()));
          assertEquals([written.status, written.headers[SLOPPY]], [204, "true"], written.text);
        })
      ));
      assertEquals(statuses.has(404), down === 3, "a read finds nothing only if all owners are down");
      await heal(cluster);

      for (const path of paths) {
        assertEquals(itemsOf(await send(0, "GET", path, AS_JSON)), ["book", "cup", "pen"]);
      }
    }));
}

Deno.test("the read of an update fails without a quorum if the request or the cluster is strict, or r is given", async () => {
  await withUnreadableCarts({ down: 2 }, async (send, [path]) => {
    assertMatch((await send(0, "GET", path!)).text, /GET with update=true/);
    for (
      const [query, expected] of [["strict=true", 503], ["r=2", 503], ["linearizable=true", 400]] as const
    ) {
      const { status, headers } = await send(0, "GET", `${path}?update=true&${query}`);
      assertEquals([status, headers[CONTEXT]], [expected, undefined], query);
    }
  });
  await withUnreadableCarts({ down: 2, sloppy: false }, async (send, [path]) => {
    assertEquals((await send(0, "GET", `${path}?update=true`)).status, 503);
  });
});

Deno.test("a delete is refused if its context is empty or goes back to a sloppy read, also in a batch and after healing", () =>
  withUnreadableCarts({ down: 2 }, async (send, [path = ""], cluster) => {
    const batch = async (operation: object) => {
      const body = JSON.stringify([{ key: path.split("/").at(-1), ...operation }]);
      return JSON.parse((await send(0, "POST", "/v1/batch", { body })).text)[0];
    };
    const refusesDelete = async (context = "") => {
      assertMatch((await send(0, "DELETE", path, { headers: { [CONTEXT]: context } })).text, /"bad-context"/);
      assertEquals((await batch({ op: "delete", context })).error.code, "bad-context");
    };
    await refusesDelete("00");
    const read = await send(0, "GET", `${path}?update=true`, AS_JSON);
    await refusesDelete(JSON.parse(read.text).context);
    await send(0, "PUT", path, after(read, "book"));
    await refusesDelete((await batch({ op: "get" })).context); // a fallback now counts for a plain read
    await heal(cluster);

    await refusesDelete(read.headers[CONTEXT]);
    assertEquals((await send(0, "PUT", `${path}?strict=true`, after(read, "cup"))).status, 400);
    const written = await batch({ op: "put", value: "pen", context: read.headers[CONTEXT] });
    assertEquals(written.sloppy, true);
    await refusesDelete(written.context);
    const whole = await send(0, "GET", `${path}?update=true`, AS_JSON);
    assertEquals([itemsOf(whole), whole.headers[SLOPPY]], [["book", "pen"], undefined]);
    assertEquals((await send(0, "DELETE", path, after(whole))).status, 204);
    assertEquals((await send(0, "GET", path)).status, 404);
  }));

Deno.test("every read that returns the context of siblings returns all of them, even if they are equal", () =>
  simulatedHttp({ seed: 1, node: { partitions: 16 } }, async (send, cluster) => {
    const client = await cluster.connect();
    for (const _ of ["ann", "bob"]) await client.put("{t}k", "6");
    const path = "/v1/keys/%7Bt%7Dk";
    const variants = [{}, { accept: "text/plain" }, { range: "bytes=0-0" }, { "if-none-match": "*" }];
    for (const query of ["", "?linearizable=true", "?update=true"]) {
      for (const headers of variants) {
        const { status, text, headers: { etag } } = await send(0, "GET", path + query, { headers });
        assertEquals([status, JSON.parse(text).values.length, etag], [300, 2, undefined]);
      }
    }
    const batch = await send(0, "POST", "/v1/batch", { body: '[{"op":"get","key":"{t}k"}]' });
    const page = await send(0, "GET", "/v1/list?prefix=%7Bt%7D");
    for (const { values, etag } of [JSON.parse(batch.text)[0], JSON.parse(page.text).entries[0]]) {
      assertEquals([values.length, etag], [2, undefined]);
    }

    // An increment would show only its sum, so it is refused, and hands out no context.
    const { status, text } = await send(0, "POST", "/v1/increment/%7Bt%7Dk");
    assertEquals([status, JSON.parse(text).context], [409, undefined]);
    assertEquals((await client.get("{t}k")).texts(), ["6", "6"]);
  }));
