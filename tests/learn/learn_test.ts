/**
 * Runs every experiment: the naive solution in the first column must fail, and denamo must keep its promise. Otherwise
 * a reader would learn something wrong.
 */

import { assert, assertEquals, assertMatch, assertNotEquals } from "../../storage/util/testing/assert.ts";
import { parseFlags } from "../../cli/common/flags.ts";
import { paint, width } from "../../cli/common/paint.ts";
import { CliWorld } from "../../cli/testing/world.ts";
import { drawQuestion, drawText } from "../../cli/learn/draw_text.ts";
import {
  defaultSettings,
  type Experiment,
  type Played,
  rightChoice,
} from "../../cli/learn/lab/experiment.ts";
import { EXPERIMENTS } from "../../cli/learn/experiments/all.ts";
import { withGuide } from "../../cli/tools/learn_guide.ts";
import { locate } from "../../cli/learn/source.ts";
import { run } from "../../cli/run.ts";

/** Runs a command line. Returns the exit code and the output. */
async function denamo(...line: readonly string[]): Promise<{ code: number; text: string }> {
  const world = new CliWorld();
  return { code: await run(line, world), text: world.stdout + world.stderr };
}

/** The experiment with this name. */
function find(name: string): Experiment {
  return EXPERIMENTS.find((experiment) => experiment.name === name)!;
}

/** Run an experiment with the settings of a command line. */
async function play(name: string, ...settings: readonly string[]): Promise<Played> {
  const parsed = parseFlags(settings, find(name).flags);
  assert(parsed.ok);
  return await find(name).play(parsed.values, 1);
}

/** Whether each solution kept its promise. The last one is denamo. */
async function kept(name: string, ...settings: readonly string[]): Promise<boolean[]> {
  return (await play(name, ...settings)).columns.map(({ result }) => result.isKept);
}

for (const experiment of EXPERIMENTS) {
  const { name, guess } = experiment;
  Deno.test(`experiment ${name}: the naive solution fails, denamo does not, and the guide has the right answer`, async () => {
    const played = await play(name);
    const { columns } = played;
    assertEquals(rightChoice(played, guess), guess.byDefault);
    assert(columns.length > 1 && !columns[0]!.result.isKept, "the naive solution does not fail");
    assert(columns.at(-1)!.result.isKept, columns.at(-1)!.result.text);
    const held = columns.flatMap(({ steps }) => steps).flatMap(({ nodes }) => nodes).flatMap(({ holds }) =>
      holds
    );
    // Only in the experiment handoff does a fallback create a version.
    const unnamed = name === "handoff" ? /retry:\d/ : /(fallback|retry):\d/;
    assertEquals(held.filter((text) => unnamed.test(text)), [], "each version names its node");
    const captions = columns.map(({ steps }) => steps.map(({ caption }) => caption));
    for (const caption of captions) assertEquals(caption, captions[0], "all columns have the same steps");
  });
}

Deno.test("the result of a tutorial experiment changes with its command-line flags", async () => {
  assertEquals(await kept("quorum", "--r", "1"), [false, false], "one answer may be an old one");
  assertEquals(await kept("quorum", "--w", "3"), [false, false], "a write needs the node that is down");
  assertEquals(await kept("clocks", "--slow", "0"), [true, true], "the naive solution needs exact clocks");
  assertEquals(await kept("repair", "--without", "repair"), [false, false], "nothing repairs node3");
  assertEquals(await kept("partition", "--tokens", "100"), [false, true, true], "many tokens share the load");
  assertEquals(await kept("lock", "--pause", "2"), [true, true], "a short pause does not end the lease");
});

Deno.test("in the experiment partition, a join recolours the ring only for the new node, unless hashes are taken modulo", async () => {
  const gainers = (await play("partition")).columns.map(({ steps: [before, after] }) =>
    new Set(after!.ring!.filter((owner, index) => owner !== before!.ring![index])).size
  );
  assertEquals(gainers, [6, 1, 1]);
});

Deno.test("in the experiment handoff, only the sloppy side holds hints, unless an owner has stored the write", async () => {
  const holdsHints = async (...settings: string[]) =>
    (await play("handoff", ...settings)).columns.map(({ steps }) =>
      steps.some(({ nodes }) => nodes.some(({ holds }) => holds.some((line) => line.startsWith("for "))))
    );
  assertEquals(await holdsHints(), [false, true]);
  assertEquals(await holdsHints("--down", "2"), [true, true], "the exercise says so");
});

Deno.test("an experiment shows only its question until the reader has guessed, and the run judges the guess", async () => {
  const judge = async (line: string, typed: (string | null)[], interactive = true) => {
    const world = new CliWorld({ interactive });
    world.ask = () => {
      assertMatch(world.stdout, /c\) more than a tenth\n\n$/);
      assert(!world.stdout.includes("zone") && typed.length > 0);
      return typed.shift()!;
    };
    assertEquals(await run(["learn", ...line.split(" ")], world), 0);
    assertEquals(typed, []);
    return /^(.*The answer is .)\)/m.exec(world.stdout)?.[1];
  };
  assertEquals(await judge("replicas", ["d", "yes", " C) "]), "You guessed right. The answer is c");
  assertEquals(await judge("replicas --nodes 3", ["c"]), "You guessed c. The answer is a");
  assertEquals(await judge("replicas", [""]), "The answer is c");
  assertEquals(await judge("replicas", [null]), "The answer is c", "the input is no terminal");
  assertEquals(await judge("replicas", [], false), "The answer is c", "the output is no terminal");
});

Deno.test("the command line lists the experiments, and explains what is wrong with a setting", async () => {
  const list = await denamo("learn");
  assertEquals(list.code, 0);
  for (const { name } of EXPERIMENTS) assertMatch(list.text, new RegExp(`^  ${name} `, "m"));
  assertEquals(await denamo("learn", "quorums", "--r", "1"), {
    code: 2,
    text:
      "denamo: unknown command learn quorums; did you mean learn quorum?\ndenamo learn lists the commands\n",
  });
  assertMatch((await denamo("learn", "--seed", "7", "quorum")).text, /write the command first/);
  const wrong = await denamo("learn", "quorum", "--r", "4");
  assertEquals(wrong.code, 2);
  assertMatch(wrong.text, /--r: expected an integer from 1 to 3, not "4"/);
  assertMatch((await denamo("learn", "quorum", "--help")).text, /--w NUMBER/);
  assertMatch((await denamo("help", "learn", "quorum")).text, /--w NUMBER/);
});

Deno.test("a shell completes the names of the experiments, and the flags of each", async () => {
  const { text } = await denamo("completions", "fish");
  for (const { name } of EXPERIMENTS) assert(text.includes(`'__denamo_typed learn' -a ${name} `), name);
  assertMatch(text, /'__denamo_runs learn repair' -l without .*read-repair/);
});

Deno.test("an experiment tells a reader without a checkout where its source files are", async () => {
  assertMatch(
    (await denamo("learn", "replicas")).text,
    /@denamo\/denamo@\d.*\n\n {2}actors\/dynamo\/ring\/claim\.ts\n/,
  );
  const root = new URL("https://example.com/@denamo/denamo/1.2.3/");
  assertEquals(locate("net/client/lock.ts", root), `${root}net/client/lock.ts`);
});

Deno.test("a tutorial experiment gives the same result for the same seed, and a different one for another seed", async () => {
  const { flags, play } = find("partition");
  const parsed = parseFlags([], flags);
  assert(parsed.ok);
  assertEquals(await play(parsed.values, 1), await play(parsed.values, 1));
  assertNotEquals(await play(parsed.values, 1), await play(parsed.values, 2));
});

Deno.test("the output of an experiment fits into terminals of 60, 80 and 120 columns", async () => {
  const quorum = find("quorum");
  const played = await play("quorum");
  for (const columns of [60, 80, 120]) {
    const lines = [
      ...EXPERIMENTS.map((experiment) =>
        drawQuestion(experiment, defaultSettings(experiment), paint(true), columns)
      ),
      drawText(played, quorum, paint(true), columns),
    ].join("").split("\n");
    const widest = lines.reduce((a, b) => width(b) > width(a) ? b : a);
    assert(width(widest) <= columns, `${columns}: ${widest}`);
  }
});

Deno.test("the guide to the experiments in LEARN.md is up to date", () => {
  const text = Deno.readTextFileSync(new URL("../../LEARN.md", import.meta.url));
  assertEquals(text, withGuide(text), "run: deno run -A cli/tools/learn_guide.ts");
});

Deno.test("the experiment quorum says why Eve reads a write that has failed", async () => {
  const { columns } = await play("quorum", "--r", "1", "--w", "3");
  assertMatch(columns[1]!.result.text, /a failed write is not undone/);
});

Deno.test("in the experiment durability, the naive store loses writes with the settings of the exercise", async () => {
  const settings = /--delay (\d+) with --keys (\d+)/.exec(find("durability").exercise)!;
  assertEquals(await kept("durability", "--delay", settings[1]!, "--keys", settings[2]!), [
    false,
    true,
    true,
  ]);
});

Deno.test("the experiment gossip measures the four messages per second that its rule gives", async () => {
  for (const { result } of (await play("gossip", "--nodes", "20")).columns) {
    assertEquals(Math.round(Number(/sends (\S+) messages per second/.exec(result.text)![1])), 4, result.text);
  }
});
