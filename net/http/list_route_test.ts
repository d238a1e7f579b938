import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { listRoute } from "./list_route.ts";
import { ENVELOPE_TYPE } from "./negotiation.ts";
import { IDLE_SCHEDULER, reservationOf, sender } from "./testing/api.ts";
import { simulatedHttp } from "./testing/simulated.ts";

const CLUSTER = { seed: 1, node: { partitions: 16 } };
const LIST = "/v1/list?prefix={t}";

Deno.test("a listed entry has what a read in JSON has, and its context and its entity tag work in a write", () =>
  simulatedHttp(CLUSTER, async (send) => {
    const put = async (name: string, body: string, headers = {}, query = "?w=3") =>
      (await send(0, "PUT", `/v1/keys/{t}${name}${query}`, { body, headers })).status;
    const list = async () => JSON.parse((await send(1, "GET", LIST)).text).entries;
    await put("atomic", "1", { "if-none-match": "*" }, "?ttl=99");
    for (const body of ["a", "b"]) await put("siblings", body, { "x-denamo-context": "00" });
    await put("%FF", '{"set":["a"]}', { "content-type": "application/vnd.denamo.set+json" });
    const read = async (name: string) =>
      JSON.parse(
        (await send(2, "GET", `/v1/keys/{t}${name}`, { headers: { accept: ENVELOPE_TYPE } })).text,
      );
    const [atomic, siblings, set] = await list();
    assertEquals(atomic, { key: "{t}atomic", ...await read("atomic") });
    assertEquals(siblings, { key: "{t}siblings", ...await read("siblings") });
    assertEquals(set, { key_base64: btoa("{t}\xff"), ...await read("%FF") });
    assertEquals([set.values[0].set, siblings.values.length, siblings.etag], [["a"], 2, undefined]);
    for (const status of [204, 412]) {
      assertEquals(await put("atomic", "2", { "if-match": atomic.etag }, ""), status);
    }
    await put("siblings", "ab", { "x-denamo-context": siblings.context });
    assertEquals((await send(2, "GET", "/v1/keys/{t}siblings")).text, "ab");
  }));

Deno.test("a listing keeps to its range in both directions, any node continues it, and bad parameters get 400", () =>
  simulatedHttp(CLUSTER, async (send) => {
    for (const name of "caebd") await send(0, "PUT", `/v1/keys/{t}${name}`, { body: name });
    const list = async (query: string) => {
      let names = "";
      for (let node = 0, next = "&cursor=";; node++) {
        const { entries, cursor } = JSON.parse(
          (await send(node % 3, "GET", `${LIST}&limit=2${query}${next}`)).text,
        );
        assert(entries.length <= 2);
        for (const { values } of entries) names += values[0].value;
        if (cursor === null) return names;
        next = `&cursor=${cursor}`;
      }
    };
    assertEquals(await list(""), "abcde");
    assertEquals(await list("&from={t}b&to={t}e"), "bcd");
    assertEquals(await list("&from={t}b&to={t}e&reverse=true"), "dcb");
    for (
      const query of [
        "&from={t}e&to={t}b",
        "&cursor=3.YQ",
        "&cursor=YQ",
        "&from=b",
        "&to=",
        "&limit=0",
        "&r=1",
      ]
    ) {
      assertEquals((await send(0, "GET", LIST + query)).status, 400, query);
    }
    assertMatch((await send(0, "GET", "/v1/list")).text, /the parameter prefix is missing/);
  }));

Deno.test("a listing takes a prefix without a tag, and an empty one", () =>
  simulatedHttp(CLUSTER, async (send) => {
    for (const key of ["u:c", "v", "u:a", "u:b"]) await send(0, "PUT", `/v1/keys/${key}`, { body: key });
    const list = async (query: string) => {
      const { entries, cursor } = JSON.parse((await send(1, "GET", `/v1/list?${query}`)).text);
      return {
        values: entries.map(({ values }: { values: { value: string }[] }) => values[0]!.value),
        cursor,
      };
    };
    const { values, cursor } = await list("prefix=u:&limit=2");
    assertEquals(values, ["u:a", "u:b"]);
    assertEquals(await list(`prefix=u:&cursor=${cursor}`), { values: ["u:c"], cursor: null });
    assertEquals((await list("prefix=&reverse=true")).values, ["v", "u:c", "u:b", "u:a"]);
  }));

Deno.test("a page of many tiny values is converted as long work, and pays for its JSON", async () => {
  const bytes = Uint8Array.of(1);
  const values = Array(10).fill({ value: bytes, crc32c: 0, writtenMs: 0 });
  const page = { ok: true, entries: Array(100).fill({ key: bytes, context: bytes, values }), next: null };
  let permits = 0;
  const send = sender(
    [listRoute({ ask: () => Promise.resolve(page as never) })],
    {},
    { ...IDLE_SCHEDULER, askForPermit: (...asked) => (permits++, IDLE_SCHEDULER.askForPermit(...asked)) },
  );
  const hold = reservationOf(2 ** 20);
  const { text } = await send("GET", LIST, { hold });
  assertEquals([permits, hold.sizeBytes], [1, text.length - 100 * 12]); // a real read has paid for the stored bytes
});
