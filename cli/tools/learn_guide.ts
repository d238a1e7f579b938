/** Writes the part of `LEARN.md` that leads through the experiments: `deno run -A cli/tools/learn_guide.ts`. */

import { wrap } from "../common/paint.ts";
import { defaultSettings, type Experiment, letteredChoices } from "../learn/lab/experiment.ts";
import { EXPERIMENTS } from "../learn/experiments/all.ts";

/** The width of the text in `LEARN.md`. */
const COLUMNS = 110;
const BEGIN = "<!-- begin of the experiments -->";
const END = "<!-- end of the experiments -->";

/** Returns the text of `LEARN.md` with a new list of experiments. */
export function withGuide(text: string): string {
  const [before, rest] = text.split(BEGIN);
  const after = rest?.split(END)[1];
  if (before === undefined || after === undefined) throw new Error(`expected the lines ${BEGIN} and ${END}`);
  return `${before}${BEGIN}\n\n${EXPERIMENTS.map(partOf).join("\n")}\n${END}${after}`;
}

function partOf(experiment: Experiment): string {
  const { name, section, question, guess, see, files, exercise } = experiment;
  const choices = letteredChoices(guess);
  return [
    `### ${question}`,
    "",
    `_${section}._`,
    "",
    ...wrap(guess.ask(defaultSettings(experiment)), COLUMNS),
    "",
    ...choices.map((choice) => `- ${choice}`),
    "",
    "```sh",
    `denamo learn ${name}`,
    "```",
    "",
    "<details><summary>The answer</summary>",
    "",
    ...wrap(`**${choices[guess.byDefault]}.** ${see}`, COLUMNS),
    "",
    ...wrap(
      `**Implemented in:** ${files.map(([path, role]) => `[\`${path}\`](${path}) (${role})`).join(", ")}.`,
      COLUMNS,
    ),
    "",
    ...wrap(`**Exercise:** ${exercise}`, COLUMNS),
    "",
    "</details>",
    "",
  ].join("\n");
}

if (import.meta.main) {
  const path = new URL("../../LEARN.md", import.meta.url);
  Deno.writeTextFileSync(path, withGuide(Deno.readTextFileSync(path)));
}
