/**
 * `deno task learn` runs experiments about the ideas of the Dynamo paper. Each asks the reader for a guess, and then
 * shows a naive solution beside denamo.
 */

import { defaulted, describeFlags, isHelp, optional, parseFlags } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { paint, wrap } from "../../cli/common/paint.ts";
import { RealTerminal, type Terminal } from "../../cli/common/terminal.ts";
import { didYouMean } from "../../storage/util/suggest.ts";
import { drawHtml } from "./draw_html.ts";
import { drawQuestion, drawText } from "./draw_text.ts";
import { type Experiment, type Guess, letterOf } from "./experiment.ts";
import { EXPERIMENTS } from "./experiments/all.ts";

/** The settings of every experiment. */
const COMMON = {
  seed: defaulted(kind.integer(0, 1_000_000), 1, "Decides about delays and all random choices"),
  html: optional(kind.name("FILE"), "Write the experiment as a page for a browser, and print nothing else"),
};

const USAGE = 2;

if (import.meta.main) Deno.exit(await main(Deno.args, new RealTerminal(Deno.stdout, Deno.stderr, "learn")));

/** Shows a message, and returns the line that the reader types. Returns null at once if the input is no terminal. */
type Prompt = (message: string) => string | null;

/** Run a command line. Returns the exit code. It is also 0 if a naive solution fails, because that is the purpose. */
export async function main(
  [name, ...rest]: readonly string[],
  terminal: Terminal,
  ask: Prompt = prompt,
): Promise<number> {
  if (name === undefined || isHelp(name)) {
    terminal.out(overview(terminal));
    return 0;
  }
  const found = EXPERIMENTS.find((one) => one.name === name);
  if (found === undefined) {
    const names = EXPERIMENTS.map((one) => one.name);
    terminal.err(
      `learn: there is no experiment ${name}${didYouMean(name, names)}\nlearn lists all of them\n`,
    );
    return USAGE;
  }
  const flags = { ...found.flags, ...COMMON };
  if (rest.some(isHelp)) {
    terminal.out(`deno task learn ${name}: ${found.question}\n\n${describeFlags(flags)}\n`);
    return 0;
  }
  const parsed = parseFlags(rest, flags);
  if (!parsed.ok || parsed.words.length > 0) {
    const problem = parsed.ok ? `unexpected argument "${parsed.words[0]}"` : parsed.problem;
    terminal.err(`learn ${name}: ${problem}\ndeno task learn ${name} --help lists the settings\n`);
    return USAGE;
  }
  const { seed, html, ...settings } = parsed.values;
  const [colours, room] = [paint(terminal.coloured), Math.min(terminal.columns, 130)];
  if (html === undefined) terminal.out(drawQuestion(found, settings, colours, room));
  const guessed = html === undefined && terminal.interactive ? readGuess(found.guess, ask) : undefined;
  if (terminal.watched) terminal.err("This takes some seconds …\r");
  const played = await found.play(settings, seed);
  if (terminal.watched) terminal.err("\x1b[K");
  if (html === undefined) {
    terminal.out(drawText(played, found, colours, room, guessed));
    return 0;
  }
  try {
    Deno.writeTextFileSync(html, drawHtml(played, found, settings));
  } catch (error) {
    terminal.err(`learn ${name}: ${html} cannot be written: ${(error as Error).message}\n`);
    return 1;
  }
  terminal.out(`${html} is ready: open it in a browser\n`);
  return 0;
}

/** Ask until the reader types the letter of a choice, and return its index. Undefined if the reader does not guess. */
function readGuess({ choices }: Guess, ask: Prompt): number | undefined {
  const letters = choices.map((_, index) => letterOf(index));
  while (true) {
    const typed = ask(`Your guess (${letters.join(", ")}), or Enter to go on:`)?.trim().toLowerCase();
    if (!typed) return undefined;
    const index = letters.indexOf(typed.replace(/\)$/, ""));
    if (index >= 0) return index;
  }
}

/** The list of experiments. */
function overview(terminal: Terminal): string {
  const { bold, dim } = paint(terminal.coloured);
  const width = Math.max(...EXPERIMENTS.map(({ name }) => name.length)) + 2;
  const rows = EXPERIMENTS.flatMap(({ name, section, question }: Experiment) => {
    const [first, ...more] = wrap(question, terminal.columns - width - 2);
    const indent = " ".repeat(width + 2);
    return [
      `  ${bold(name)}${" ".repeat(width - name.length)}${first}`,
      ...more.map((line) => indent + line),
      dim(`${indent}${section}`),
    ];
  });
  return [
    bold("Experiments about the Dynamo paper, in its order"),
    "",
    ...rows,
    "",
    "deno task learn quorum          runs one of them",
    "deno task learn quorum --help   shows what you can change",
    "",
  ].join("\n");
}
