import * as bytesModule from "../bytes.ts";
import { encodeUtf8 } from "../bytes.ts";
import { assertEquals, assertThrows } from "./assert.ts";
import { removeSubstitutes, substitute, testWithSubstitutes } from "./substitute.ts";

const shouting = () =>
  substitute(bytesModule, (honest) => ({ encodeUtf8: (text) => honest.encodeUtf8(`${text}!`) }));

testWithSubstitutes("a substitute reaches the importers of a module, until it is removed", () => {
  shouting();
  assertEquals(encodeUtf8("a").length, 2);
  removeSubstitutes();
  assertEquals(encodeUtf8("a").length, 1);
  shouting();
});

testWithSubstitutes("a substitute ends with its test", () => assertEquals(encodeUtf8("a").length, 1));

Deno.test("an ordinary test cannot substitute anything", () => {
  assertThrows(shouting, Error, "only in a test of testWithSubstitutes");
});

Deno.test("a test with substitutes fails if its body throws in the child process", async () => {
  const file = Deno.makeTempFileSync({ suffix: "_test.ts" });
  try {
    Deno.writeTextFileSync(
      file,
      `import { testWithSubstitutes } from "${import.meta.resolve("./substitute.ts")}";
       testWithSubstitutes("fails", () => { throw new Error("as" + " planned"); });`,
    );
    const args = ["test", "--allow-all", "--no-check", file];
    const { success, stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
    assertEquals([success, new TextDecoder().decode(stdout).includes("as planned")], [false, true]);
  } finally {
    Deno.removeSync(file);
  }
});
