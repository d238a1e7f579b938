import { createHash } from "node:crypto";
import { leftoverInName, leftoverInPath, leftoverInSecret } from "./leftovers.ts";
import { assertEquals } from "./testing/assert.ts";

Deno.test("leftovers: unusual but deliberate paths and names are accepted", () => {
  const paths = [
    ...["./~", "/mnt/Disk #2/data", "C:\\Users\\RUNNER~1\\data", "\\\\server\\c$\\data", "D:/data", "data#1"],
    ...["/srv/o'brien/my data", "Données", "/srv/routes/$id/data", "/srv/a%20b%20c", "100%", "/data/{a}"],
  ];
  assertEquals(paths.filter(leftoverInPath), []);
  assertEquals(["us-east-1a", "New York", "Rack #3", "東京", "می\u200cرود"].filter(leftoverInName), []);
});

Deno.test("leftovers: random secrets are accepted, even in base64 that begins with a slash", () => {
  for (let n = 0; n < 3_000; n++) {
    for (const encoding of ["hex", "base64", "base64url"] as const) {
      const text = createHash("sha256").update(`${n}`).digest(encoding);
      const secrets = [text, text.slice(0, 32), ...encoding === "base64" ? [`/${text.slice(0, 31)}`] : []];
      assertEquals(secrets.filter(leftoverInSecret), []);
    }
  }
  assertEquals(leftoverInSecret("$k9${Q%vX7%{{z/R2#w'T8!pL4&mB6*d"), null);
});
