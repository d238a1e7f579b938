/**
 * The types that describe an experiment: a question about the Dynamo paper, and steps that are run once for
 * each of two or three solutions and shown side by side. The last solution is denamo's, and the others are
 * naive alternatives.
 */

import { type Flags, parseFlags, type Values } from "../../common/flags.ts";

/**
 * An experiment. `denamo learn NAME` runs it. Before the guess, the reader sees only the name, the section, the
 * question and `guess`, so these must not give the answer away.
 */
export interface Experiment<F extends Flags = Flags> {
  /** The name that the reader types. */
  readonly name: string;
  /** The source of the idea, for example `Dynamo, section 4.5` (DeCandia et al., SOSP 2007). */
  readonly section: string;
  /** The question that the experiment answers. */
  readonly question: string;
  /** The prediction that the reader makes before the experiment runs. */
  readonly guess: Guess<F>;
  /** A short explanation of the naive solution and of the paper's idea, shown after the result. */
  readonly idea: string;
  /** What the reader should notice in the result. `LEARN.md` shows it after the right choice. */
  readonly see: string;
  /** The settings that the reader can change. */
  readonly flags: F;
  /** The source files that implement the behaviour, each with a description of its role. */
  readonly files: readonly (readonly [path: string, decides: string])[];
  /** Something to try next, with a question to answer. */
  readonly exercise: string;
  /** Runs the experiment. The same seed gives the same result. */
  play(values: Values<F>, seed: number): Promise<Played>;
}

/** A question with several possible answers. The run decides which one is right: see {@link Result.choice}. */
export interface Guess<F extends Flags = Flags> {
  /** Returns the question that asks the student to predict the outcome of the experiment with these settings. */
  ask(values: Values<F>): string;
  readonly choices: readonly string[];
  /** The index of the column that the question is about. */
  readonly column: number;
  /** The index of the right choice with the default settings, for `LEARN.md`. A test compares it with the run. */
  readonly byDefault: number;
}

/** The letter of the choice with this index: a, b, c. */
export function letterOf(index: number): string {
  return String.fromCharCode(97 + index);
}

/** The choices with their letters, for example `b) tea`. */
export function letteredChoices({ choices }: Guess): string[] {
  return choices.map((choice, index) => `${letterOf(index)}) ${choice}`);
}

/** The index of the choice that this run has shown to be right. */
export function rightChoice({ columns }: Played, { column }: Guess): number {
  return columns[column]!.result.choice;
}

/** The sentence that names the right choice. */
export function describeAnswer(played: Played, guess: Guess): string {
  const answer = letteredChoices(guess)[rightChoice(played, guess)] ?? "none of the choices";
  return `The answer is ${answer}. See the column "${played.columns[guess.column]!.title}".`;
}

/** The settings of an experiment if the reader changes none. */
export function defaultSettings({ flags }: Experiment): Values<Flags> {
  const parsed = parseFlags([], flags);
  if (!parsed.ok) throw new Error(parsed.problem);
  return parsed.values;
}

/** Returns the experiment unchanged. TypeScript uses this call to derive the types of the settings. */
export function experiment<const F extends Flags>(definition: Experiment<F>): Experiment<F> {
  return definition;
}

/** The recorded run of an experiment. */
export interface Played {
  /** The solutions: one column of pictures for each. The last one is denamo. */
  readonly columns: readonly Column[];
}

/** The steps of one solution. All columns of an experiment have the same number of steps. */
export interface Column {
  /** The solution, for example `R = 1, W = 1`. */
  readonly title: string;
  readonly steps: readonly Step[];
  readonly result: Result;
}

/** One step of an experiment, and the resulting state of the cluster. */
export interface Step {
  /** A sentence that describes the step. It is the same in all columns. */
  readonly caption: string;
  /** The nodes after this step. */
  readonly nodes: readonly NodePicture[];
  /** The owners of evenly spaced keys, in the order of their hashes. The playground draws them as a ring. */
  readonly ring?: readonly string[];
  /** The messages that were sent in this step, in chronological order. */
  readonly messages: readonly Arrow[];
  /** The calls of clients, with their answers. */
  readonly calls: readonly string[];
}

/** One line of a picture: a node, or a group of nodes. */
export interface NodePicture {
  readonly name: string;
  /** Whether the node runs. */
  readonly isUp: boolean;
  /** The values and hints that the node holds, one in each line. */
  readonly holds: readonly string[];
  /** A fraction from 0 to 1 that is drawn as a bar. If it is absent, no bar is drawn. */
  readonly share?: number;
}

/** A message from one machine to another. */
export interface Arrow {
  readonly from: string;
  readonly to: string;
  readonly text: string;
  /** Whether the message was delivered. */
  readonly hasArrived: boolean;
}

/** The result of one solution. */
export interface Result {
  /** Whether the solution upheld the guarantee that the experiment tests. */
  readonly isKept: boolean;
  /** The index of the choice in {@link Guess.choices} that describes this result; -1 if none does. */
  readonly choice: number;
  /** A sentence about the result. */
  readonly text: string;
}
