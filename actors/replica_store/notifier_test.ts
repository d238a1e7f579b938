import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { StoredObject } from "../dynamo/object/object.ts";
import { fake } from "../runtime/testing/fake.ts";
import { Notifier } from "./notifier.ts";

Deno.test("a store sends each waiting port one notice of a write, and none of a rewrite or another key", () => {
  const told: string[] = [];
  const ref = ({ node, actor }: { node: string; actor: string }) => ({
    tell: () => told.push(`${actor} ${node}`),
  });
  const notifier = new Notifier({ ref, after() {}, environment: fake().environment } as never);
  const key = Uint8Array.of(1);
  for (const port of ["http", "listener", "http"] as const) notifier.watch(key, port, "n1");
  notifier.onWrite(Uint8Array.of(2), null);
  notifier.onWrite(
    key,
    { siblings: [{ rewriteOf: { writerId: "w", counter: 1 } }] } as unknown as StoredObject,
  );
  assertEquals(told, []);
  notifier.onWrite(key, null);
  notifier.onWrite(key, null);
  assertEquals(told, ["http n1", "listener n1"]);
});
