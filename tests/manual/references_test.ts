import { execFileSync } from "node:child_process";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { REFERENCES } from "./references.ts";

const ROOT = new URL("../../", import.meta.url);
const NOTE =
  "<!-- Generated from the code by: UPDATE_MANUAL=1 deno test -A tests/manual/references_test.ts -->";

for (const [name, generate] of Object.entries(REFERENCES)) {
  Deno.test(`the reference ${name}.md is generated from the code; UPDATE_MANUAL=1 rewrites it`, async () => {
    const input = (await generate()).toSpliced(1, 0, NOTE).join("\n\n");
    const page = execFileSync(Deno.execPath(), ["fmt", "--ext=md", "-"], {
      input,
      cwd: ROOT,
      encoding: "utf8",
    });
    const path = new URL(`cli/docs/reference/${name}.md`, ROOT);
    if (Deno.env.get("UPDATE_MANUAL") === "1") Deno.writeTextFileSync(path, page);
    assertEquals(Deno.readTextFileSync(path), page);
  });
}
