/** Runs the commands of the manual's page on upgrades. Shell functions stand in for the programs that they call. */

import { EXIT } from "../../../cli/common/command.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { outputOf, ROOT, Scratch } from "../helpers/harness.ts";

const PAGE = Deno.readTextFileSync(new URL("cli/docs/operate/upgrading.md", ROOT));
const BLOCKS = Array.from(PAGE.matchAll(/^```sh\n([^]*?)^```/gm), ([, code]) => code!);

/**
 * Upgrades with the package, and returns what has happened. The old program rejects the configuration file, and the
 * health checks of the new one end with `exitCodes`.
 */
async function upgrade(exitCodes: readonly number[]): Promise<string[]> {
  using scratch = new Scratch();
  const standIns = `codes=
    dpkg() { codes="${exitCodes.join(" ")}"; echo install; }
    denamo() { set -- $codes; code=\${1:-${EXIT.usage}}; codes=\${codes#* }; return $code; }
    sleep() { echo wait; waits=$((waits + 1)); [ $waits -lt 9 ] || exit 0; }
    systemctl() { echo restart; }`;
  const script = [standIns, ...BLOCKS.filter((block) => !block.includes("git ")), "true"].join("\n");
  return (await outputOf(scratch.path, "sh", "-c", script)).trim().split("\n");
}

Deno.test("the manual's upgrade waits for health and restarts, even if the file has a setting of the new release", async () => {
  const exitCodes = [EXIT.failed, EXIT.quorum, EXIT.connect, EXIT.done];
  assertEquals(await upgrade(exitCodes), ["install", "wait", "wait", "wait", "restart"]);
});

Deno.test("the manual's upgrade ends without a restart if the new release rejects the file too", async () => {
  assertEquals(await upgrade([EXIT.usage]), ["install"]);
});
