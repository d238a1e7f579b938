import { createHash } from "node:crypto";
import { leftoverInName, leftoverInSecret, pathProblem } from "./leftovers.ts";
import { assertEquals } from "./testing/assert.ts";

Deno.test("leftovers: unusual but deliberate paths and names are accepted", () => {
  const paths = [
    ...["./~", "/mnt/Disk #2/data", "C:\\Users\\RUNNER~1\\data", "\\\\server\\c$\\data", "D:/data", "data#1"],
    ...["/srv/o'brien/my data", "Données", "/srv/routes/$id/data", "/srv/a%20b%20c", "100%", "/data/{a}"],
  ];
  assertEquals(paths.filter((path) => pathProblem(path, () => false)), []);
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

Deno.test("leftovers: only the parts of a path that would be created are judged", () => {
  const existing = ["/srv", "/srv/Team #general", "App$PROD", "C:", "C:\\App$PROD"];
  const isRefused = (path: string) => pathProblem(path, (part) => existing.includes(part)) !== null;
  const accepted = ["/srv/Team #general", "/srv/Team #general/a/b", "App$PROD/$id", "C:\\App$PROD\\data"];
  assertEquals(accepted.filter(isRefused), []);
  const refused = [
    "/srv/Team #other",
    "/srv/Team #general ",
    "App$PROD/${NODE}",
    "App$PROD2/a",
    "~/App$PROD",
  ];
  assertEquals(refused.filter(isRefused), refused);
});

Deno.test("leftovers: random secrets of A-Za-z0-9./ are accepted, also if they begin or end like a file name", () => {
  for (let n = 0; n < 3_000; n++) {
    const text = createHash("sha256").update(`${n}`).digest("base64").replaceAll("+", ".").slice(0, 32);
    const secrets = [text, `/${text}`, `./${text}`, `../${text}`, `${text}.key`, `${text}.txt`];
    assertEquals(secrets.filter(leftoverInSecret), []);
  }
});

Deno.test("leftovers: a file name is no secret, even if it has only the characters of a random one", () => {
  const names = [
    "/run/user/1000/denamo/node1/cluster.token",
    "/var/run/secrets/k8s/production2/token",
    "/Users/Anna/Documents/denamo/ClusterSecret.txt",
    "/tmp/tmp.X8aB3kQ9zP/denamo/cluster.secret",
    "../../secrets/production/KeyValueStore",
  ];
  assertEquals(names.filter(leftoverInSecret), names);
});
