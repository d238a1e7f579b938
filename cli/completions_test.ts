import { assert, assertEquals, assertMatch } from "../storage/util/testing/assert.ts";
import { completionScript, SHELLS } from "./completions.ts";
import { COMMANDS } from "./commands.ts";
import { run } from "./run.ts";
import { CliWorld } from "./testing/world.ts";

Deno.test("completions: the script for each shell contains every command and every flag", () => {
  for (const shell of SHELLS) {
    const script = completionScript(shell, COMMANDS);
    for (const { name, flags } of COMMANDS) {
      for (const word of name.split(" ")) assertMatch(script, new RegExp(`\\b${word}\\b`));
      for (const flag of Object.keys(flags)) {
        const spelling = shell === "fish" ? `-l ${flag} ` : `--${flag}`;
        assert(script.includes(spelling), `${shell}: ${name} ${spelling}`);
      }
    }
  }
});

Deno.test("completions: an unknown shell is a usage error that names the known ones", async () => {
  const world = new CliWorld();
  assertEquals([await run(["completions", "tcsh"], world), world.stdout], [2, ""]);
  assertEquals(world.stderr, `denamo completions: expected one of bash, zsh, fish, not "tcsh"\n`);
});
