/**
 * Draws an experiment in a terminal: the solutions side by side if there is room, and otherwise one below the other.
 */

import { bar, clip, type Paint, width, wrap } from "../common/paint.ts";
import type { Flags, Values } from "../common/flags.ts";
import {
  type Arrow,
  type Column,
  describeAnswer,
  type Experiment,
  letteredChoices,
  letterOf,
  type NodePicture,
  type Played,
  rightChoice,
  type Step,
} from "./lab/experiment.ts";
import { locate, SOURCE_NOTE } from "./source.ts";

/** The minimum column width for the side-by-side layout. With less room, the columns are stacked. */
const NARROWEST = 32;
const GAP = " │ ";
/** The width of a full bar in a bar chart, in characters. */
const BAR = 14;
/** How many messages, and how many calls, are listed for one step. The rest are only counted. */
const MAX_LINES = 8;

/** Draws an experiment's question and choices, which the user sees before guessing the result. */
export function drawQuestion(of: Experiment, settings: Values<Flags>, paint: Paint, room: number): string {
  return [
    ...wrap(of.question, room).map(paint.bold),
    paint.dim(of.section),
    "",
    ...wrap(of.guess.ask(settings), room),
    "",
    ...letteredChoices(of.guess).map((choice) => `  ${choice}`),
    "",
    "",
  ].join("\n");
}

/**
 * Draws an experiment's steps, the answer with its explanation, and the relevant source files. `guessed` is the index
 * of the user's choice.
 */
export function drawText(
  played: Played,
  of: Experiment,
  paint: Paint,
  room: number,
  guessed?: number,
): string {
  const { columns } = played;
  const isWide = (room - GAP.length * (columns.length - 1)) / columns.length >= NARROWEST;
  const each = isWide ? Math.floor((room - GAP.length * (columns.length - 1)) / columns.length) : room;
  const beside = (lines: (column: Column) => string[]) =>
    isWide
      ? besides(columns.map(lines), each, paint)
      : columns.flatMap((column, index) => [...index > 0 ? [""] : [], ...lines(column)]);
  const titled = ({ title }: Column) => [paint.bold(clip(title, each))];
  const steps = columns[0]!.steps.flatMap(({ caption }, index) => [
    "",
    ...wrap(`${index + 1}. ${caption}`, room).map(paint.bold),
    "",
    ...beside((column) => [
      ...isWide ? [] : titled(column),
      ...stepLines(column.steps[index]!, paint).map((line) => clip(line, each)),
    ]),
  ]);
  const results = beside((column) => {
    const { isKept, text } = column.result;
    const colour = isKept ? paint.green : paint.red;
    return [...isWide ? [] : titled(column), ...wrap(`${isKept ? "✓" : "✗"} ${text}`, each).map(colour)];
  });
  let verdict = "";
  if (guessed !== undefined) {
    const isRight = guessed === rightChoice(played, of.guess);
    verdict = isRight ? "You guessed right. " : `You guessed ${letterOf(guessed)}. `;
  }
  return [
    ...isWide ? [...beside(titled), ...beside(() => [paint.dim("─".repeat(each))])] : [],
    ...steps,
    "",
    paint.bold("Result"),
    "",
    ...results,
    "",
    ...wrap(verdict + describeAnswer(played, of.guess), room).map(paint.bold),
    "",
    ...wrap(of.idea, room),
    "",
    paint.bold("Where it is implemented"),
    ...wrap(SOURCE_NOTE, room).map(paint.dim),
    "",
    ...of.files.flatMap(([path, decides]) => [
      `  ${locate(path)}`,
      ...wrap(decides, room - 6).map((line) => paint.dim(`      ${line}`)),
    ]),
    "",
    ...wrap(of.exercise, room),
    "",
  ].join("\n");
}

/** Put blocks of lines side by side. */
function besides(blocks: readonly (readonly string[])[], each: number, paint: Paint): string[] {
  const height = Math.max(...blocks.map((lines) => lines.length));
  return Array.from({ length: height }, (_, row) =>
    blocks.map((lines) => {
      const line = lines[row] ?? "";
      return line + " ".repeat(Math.max(0, each - width(line)));
    }).join(paint.dim(GAP)).trimEnd());
}

function stepLines({ nodes, messages, calls }: Step, paint: Paint): string[] {
  return [
    ...nodes.flatMap((node) => nodeLines(node, paint)),
    ...shortened(messages.map((arrow) => arrowLine(arrow, paint)), paint),
    ...shortened(calls, paint),
  ];
}

function nodeLines({ name, isUp, holds, share }: NodePicture, paint: Paint): string[] {
  if (name === "") return [...holds];
  const drawn = share === undefined ? "" : `${bar(share, BAR).padEnd(BAR)} `;
  const [first = "nothing", ...others] = holds;
  const line = `${name.padEnd(6)} ${drawn}${first}`;
  const rest = others.map((line) => " ".repeat(9) + line);
  return isUp ? [`${paint.green("●")} ${line}`, ...rest] : [
    `${paint.red("✕")} ${paint.dim(share === undefined ? `${line} (down)` : line)}`,
    ...rest.map(paint.dim),
  ];
}

function arrowLine({ from, to, text, hasArrived }: Arrow, paint: Paint): string {
  return paint.dim(`  ${from} → ${to}: ${text}`) + (hasArrived ? "" : paint.red(" ✗ never arrives"));
}

/** Collapses identical lines into one line with a count, and truncates the list after the first few lines. */
function shortened(lines: readonly string[], paint: Paint): string[] {
  const counts = Map.groupBy(lines, (line) => line);
  const all = [...counts].map(([line, same]) => same.length > 1 ? `${line} (${same.length} times)` : line);
  const left = all.length - MAX_LINES;
  return left > 1 ? [...all.slice(0, MAX_LINES), paint.dim(`  and ${left} more`)] : all;
}
