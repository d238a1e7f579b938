import { assertEquals } from "../../storage/util/testing/assert.ts";
import { versionProblem } from "./before_loading.ts";

Deno.test("if Deno is too old, a one-line error names the minimum version", () => {
  const message = (version: string) =>
    `denamo needs Deno 2.9.8 or later, but this is ${version}: try "deno upgrade"`;
  for (const version of ["1.46.3", "2.1.14", "2.8.0", "2.9.7"]) {
    assertEquals(versionProblem(version), message(version));
  }
  for (const version of ["2.9.8", "2.9.10", "2.10.0", "2.10.0-rc.1", "3.0.0"]) {
    assertEquals(versionProblem(version), null);
  }
});
