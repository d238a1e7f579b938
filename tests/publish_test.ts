import { assertEquals } from "../storage/util/testing/assert.ts";
import * as texts from "../net/http/page/texts.ts";
import { moduleWith } from "./publish.ts";

Deno.test("the module that is generated for publishing embeds the dashboard's files unchanged", async () => {
  const path = Deno.makeTempFileSync({ suffix: ".ts" });
  try {
    Deno.writeTextFileSync(path, moduleWith(texts));
    assertEquals({ ...await import(`file://${path}`) }, { ...texts });
  } finally {
    Deno.removeSync(path);
  }
});

Deno.test("no published module except net/http/page/texts.ts imports files as text", () => {
  const { stdout } = new Deno.Command("git", {
    args: ["grep", "--files-with-matches", 'type: "text" }', "--", "*.ts", ":!tests"],
    cwd: new URL("../", import.meta.url),
  }).outputSync();
  assertEquals(new TextDecoder().decode(stdout), "net/http/page/texts.ts\n");
});
