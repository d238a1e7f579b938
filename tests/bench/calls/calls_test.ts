import { Client } from "../../../net/client/client.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { KV_ROWS, NATIVE_ROWS } from "./native_rows.ts";
import { tabulate } from "./report.ts";

Deno.test("bench calls has a row for each call of the client, and Deno KV has no row of its own", () => {
  const unpublished = ["constructor", "listed", "trustedNodes", "admin", "submitGet", "submitPut"];
  const timed = Object.keys(NATIVE_ROWS).map((name) => name.split(/\W/)[0]);
  const untimed = Object.getOwnPropertyNames(Client.prototype)
    .filter((name) => !timed.includes(name) && !unpublished.includes(name));
  assertEquals(untimed, ["clusterId", "close"]);
  assertEquals(Object.keys(KV_ROWS).filter((name) => !(name in NATIVE_ROWS)), []);
});

Deno.test("bench calls lists the worst ratio first, then the most CPU time, and leaves missing figures out", () => {
  const rows = tabulate([
    { label: "cheap", nodes: 1, costs: [{ own: 1 }, { own: 2 }] },
    { label: "steady", nodes: 1, costs: [{ own: 6, rival: 2 }, { own: 6, rival: 2 }] },
    { label: "costly", nodes: 3, costs: [{ own: 500 }, {}] },
    { label: "growing", nodes: 1, costs: [{ own: 1, rival: 1 }, { own: 10, rival: 2 }] },
  ]);
  assertEquals(rows.map((row) => Object.values(row).join(" ")), [
    "growing 1 1 10 10 1 5",
    "steady 1 6 6 1 3 3",
    "costly 3 500 - - - -",
    "cheap 1 1 2 2 - -",
  ]);
});
