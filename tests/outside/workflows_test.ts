/** Checks the workflows in `.github/workflows`. Only GitHub can run them, so these tests only read them. */

import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import denoJson from "../../deno.json" with { type: "json" };
import { TARGETS } from "../../cli/compile.ts";
import { isInstalled, ROOT } from "./harness.ts";

const FOLDER = new URL(".github/workflows/", ROOT);
const RELEASE = Deno.readTextFileSync(new URL("release.yml", FOLDER));
const ignore = !isInstalled("actionlint");

function actionlint(paths: string[]): { code: number; text: string } {
  const args = ["-no-color", "-oneline", ...paths];
  const { code, stdout, stderr } = new Deno.Command("actionlint", { args, cwd: ROOT }).outputSync();
  return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

Deno.test("actionlint finds nothing wrong with the workflows", { ignore }, () => {
  const paths = Array.from(Deno.readDirSync(FOLDER), ({ name }) => `.github/workflows/${name}`);
  assert(paths.length >= 2, "the workflows were found");
  assertEquals(actionlint(paths), { code: 0, text: "" });
});

Deno.test("the release runs the smoke test with every file that deno task compile:all makes", () => {
  const files = Array.from(RELEASE.matchAll(/\{ file: ([\w.-]+),/g), ([, file]) => file);
  assertEquals(files, Object.values(TARGETS));
});

Deno.test("the release calls only tasks that exist, with the version of Deno that .ci/run tests", () => {
  const tasks = Array.from(RELEASE.matchAll(/run: deno task (\S+)/g), ([, task]) => task!);
  assert(tasks.length > 0, "tasks were found");
  assertEquals(tasks.filter((task) => !Object.hasOwn(denoJson.tasks, task)), []);
  const [, tested] = /deno@([\d.]+)/.exec(Deno.readTextFileSync(new URL(".ci/run", ROOT)))!;
  assertEquals(/DENO_VERSION: (\S+)/.exec(RELEASE)?.[1], tested);
  for (const name of ["ci.yml", "night.yml"]) {
    assertEquals(/deno@([\d.]+)/.exec(Deno.readTextFileSync(new URL(name, FOLDER)))?.[1], tested, name);
  }
});
