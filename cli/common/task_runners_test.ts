import { assertEquals } from "../../storage/util/testing/assert.ts";
import { runnersFrom } from "./task_runners.ts";

/** Counts the runners among these ancestors. The parent comes first. */
function countRunners(...commandLines: string[]): number {
  return runnersFrom(0, (pid) => {
    const commandLine = commandLines[pid];
    return commandLine === undefined ? null : { parentPid: pid + 1, commandLine };
  }).length;
}

const [TASK, NPX] = ["deno task cluster", "npm exec deno@2.9.10 task cluster"];

Deno.test("runners: deno task counts, and so do npx and the processes between them", () => {
  assertEquals(countRunners("/usr/bin/deno task cluster", "-bash"), 1);
  assertEquals(countRunners(TASK, NPX, "-zsh"), 2);
  assertEquals(countRunners(TASK, "sh -c 'deno' task cluster", NPX, "-bash"), 3);
  assertEquals(countRunners(TASK, "node /npx/.bin/deno task cluster", "sh -c deno task cluster", NPX), 4);
});

Deno.test("runners: flags, a space in the path of Deno, and deno run change nothing", () => {
  assertEquals(countRunners("/my tools/deno -q task cluster -n 1", "-bash"), 1);
  assertEquals(countRunners("deno run cluster", "-bash"), 1);
  const run = "run -A cli/main.ts cluster";
  assertEquals(countRunners(`sh -c 'deno' ${run}`, `npm exec deno@2.9.10 ${run}`), 2);
});

Deno.test("runners: the user's own shell or program does not count, because it may leave a node in the background", () => {
  assertEquals(countRunners(TASK, "sh -c deno task cluster & sleep 9", "sshd"), 1);
  assertEquals(countRunners(TASK, "/bin/bash -c /usr/bin/deno task cluster & sleep 9"), 1);
  assertEquals(countRunners(TASK, "deno run start.ts cluster", "deno task start"), 1);
  assertEquals(countRunners("sh -c denamo server &", "deno task start"), 0);
  assertEquals(countRunners(), 0);
});
