/**
 * Creates a command for each experiment, such as `denamo learn quorum`. The command asks the user to predict the
 * result, and then shows a naive solution side by side with denamo.
 */

import { type Command, command } from "../common/command.ts";
import { withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { invocation } from "../common/local_node.ts";
import { paint, wrap } from "../common/paint.ts";
import type { Terminal } from "../common/terminal.ts";
import { drawQuestion, drawText } from "./draw_text.ts";
import { type Experiment, type Guess, letterOf } from "./lab/experiment.ts";
import { EXPERIMENTS } from "./experiments/all.ts";

/** The flags that all experiments accept. */
const COMMON = {
  seed: withDefault(kind.integer(0, 1_000_000), 1, "Random seed for delays and all other random choices"),
};

export const EXPERIMENT_COMMANDS: readonly Command[] = EXPERIMENTS.map(commandOf);

/** The exit code is 0 even if a solution fails, because showing that failure is the point of the experiment. */
function commandOf(experiment: Experiment): Command {
  const name = `learn ${experiment.name}`;
  return command({
    name,
    summary: experiment.question,
    examples: [name, `${name} --seed 7`],
    flags: { ...experiment.flags, ...COMMON },
    async run({ seed, ...settings }, { terminal }) {
      const [colours, room] = [paint(terminal.coloured), Math.min(terminal.columns, 130)];
      terminal.out(drawQuestion(experiment, settings, colours, room));
      const guessed = terminal.interactive ? readGuess(experiment.guess, terminal) : undefined;
      if (terminal.watched) terminal.err("This takes a few seconds …\r");
      const played = await experiment.play(settings, seed);
      if (terminal.watched) terminal.err("\x1b[K");
      terminal.out(drawText(played, experiment, colours, room, guessed));
    },
  });
}

/** Ask until the reader types the letter of a choice, and return its index. Undefined if the reader does not guess. */
function readGuess({ choices }: Guess, terminal: Terminal): number | undefined {
  const letters = choices.map((_, index) => letterOf(index));
  while (true) {
    const typed = terminal.ask(`Your guess (${letters.join(", ")}), or Enter to skip:`)?.trim()
      .toLowerCase();
    if (!typed) return undefined;
    const index = letters.indexOf(typed.replace(/\)$/, ""));
    if (index >= 0) return index;
  }
}

/** The list of experiments. */
export function overview(terminal: Terminal): string {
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
    bold("Experiments on the Dynamo paper, in the order of its sections"),
    "",
    ...rows,
    "",
    `${invocation()} learn quorum          runs one of them`,
    `${invocation()} learn quorum --help   shows what you can change`,
    "",
  ].join("\n");
}
