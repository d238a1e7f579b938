/**
 * Runs a small model under many random schedules (orders of steps), and shrinks any schedule that violates an
 * invariant.
 *
 * A model is a set of processes. A process is a generator that yields the steps that it could take next, and is resumed
 * with the step that the scheduler has chosen. Any offered step may happen next, much later, or never, so lost
 * messages, reordering and pauses need no code of their own.
 *
 * Uniformly random schedules rarely expose a subtle bug, because most such bugs need one step to be delayed for very
 * long. So each run picks a random speed for each kind of step, and a process sometimes stalls before a step.
 */

import { SimulatedRandom } from "../../storage/env/simulated/random.ts";

/** Lists the steps that a process can take now, such as "reads x". The first word is the kind of the step. */
export type Offer = () => readonly string[];
/** A process of a model, or a subroutine of a process that returns `T`. */
export type ModelProcess<T = void> = Generator<Offer, T, string>;

/** The error for a violated invariant, which `rule` names. A model throws it from a step or from its `check`. */
export class ModelViolation extends Error {
  constructor(readonly rule: string, detail: string) {
    super(`${rule}: ${detail}`);
  }
}

/** The processes and the time of one run. */
export class ModelWorld {
  /** The simulated time, without any node's clock error. It advances only when a process of the model changes it. */
  nowMs = 1_000_000;
  /** The number of steps so far. Checkers use it to tell which of two events came first. */
  step = 0;
  readonly #waiting = new Map<string, { readonly process: ModelProcess; offer: Offer }>();

  /** Starts a process. Its name must be unique in the run. */
  spawn(name: string, process: ModelProcess): void {
    const first = process.next();
    if (!first.done) this.#waiting.set(name, { process, offer: first.value });
  }

  /** All steps that can happen next. */
  offered(): ModelStep[] {
    const steps: ModelStep[] = [];
    for (const [who, { offer }] of this.#waiting) for (const what of offer()) steps.push({ who, what });
    return steps;
  }

  isOffered({ who, what }: ModelStep): boolean {
    return this.#waiting.get(who)?.offer().includes(what) ?? false;
  }

  take({ who, what }: ModelStep): void {
    const waiting = this.#waiting.get(who)!;
    this.step++;
    const next = waiting.process.next(what);
    if (next.done) this.#waiting.delete(who);
    else waiting.offer = next.value;
  }
}

/** Offers one step for each option, such as "reads x" and "reads y". Returns the option that was chosen. */
export function* choose<T extends string>(words: string, options: () => readonly T[]): ModelProcess<T> {
  const what = yield () => options().map((option) => `${words} ${option}`);
  return what.slice(words.length + 1) as T;
}

/** One step of the process `who`. */
export interface ModelStep {
  readonly who: string;
  readonly what: string;
}

/** A system that the scheduler can run. */
export interface Model {
  /** A run ends after this many steps. */
  readonly steps: number;
  /** How often each kind of step is chosen, relative to the others. The default is 1. */
  readonly speeds: Readonly<Record<string, number>>;
  /** Spawns the first processes. `check` is called after every step, and `describe` after a violation. */
  start(world: ModelWorld, random: SimulatedRandom): { check(): void; describe(): string };
}

/** A schedule whose last step breaks a rule. */
export interface Counterexample {
  readonly seed: number;
  readonly schedule: readonly ModelStep[];
  readonly violation: ModelViolation;
  /** The state of the model after the last step. */
  readonly state: string;
}

/** Runs the model with the steps that `scheduleOf` yields. Returns null if no rule is broken. */
function run(
  model: Model,
  seed: number,
  scheduleOf: (world: ModelWorld) => Iterable<ModelStep>,
): Counterexample | null {
  const world = new ModelWorld();
  const { check, describe } = model.start(world, new SimulatedRandom(`${seed}/model`));
  const schedule: ModelStep[] = [];
  try {
    for (const step of scheduleOf(world)) {
      schedule.push(step);
      world.take(step);
      check();
    }
    return null;
  } catch (error) {
    const violation = error instanceof ModelViolation
      ? error
      : new ModelViolation("a step throws", (error as Error).stack!);
    return { seed, schedule, violation, state: describe() };
  }
}

/**
 * The probability that a process stalls before a step. While it is stalled, its weight in the scheduler's random choice
 * is multiplied by `STALLED_SPEED`.
 */
const STALL_RATE = 0.15;
const STALLED_SPEED = 0.01;

/** Runs the model under the random schedule that `seed` determines. Returns null if no rule is broken. */
export function explore(model: Model, seed: number): Counterexample | null {
  const random = new SimulatedRandom(`${seed}/schedule`);
  const speeds = new Map<string, number>();
  const stalls = new Map<string, number>();
  const speedOf = ({ who, what }: ModelStep) => {
    const kind = kindOf(what);
    if (!speeds.has(kind)) speeds.set(kind, (model.speeds[kind] ?? 1) * 10 ** -random.next());
    if (!stalls.has(who)) stalls.set(who, random.chance(STALL_RATE) ? STALLED_SPEED : 1);
    return speeds.get(kind)! * stalls.get(who)!;
  };
  return run(model, seed, function* (world) {
    while (world.step < model.steps) {
      const steps = world.offered();
      const weights = steps.map(speedOf);
      let left = random.next() * weights.reduce((sum, weight) => sum + weight, 0);
      const step = steps[weights.findIndex((weight) => (left -= weight) <= 0)];
      if (step === undefined) return;
      stalls.delete(step.who);
      yield step;
    }
  });
}

function kindOf(what: string): string {
  const space = what.indexOf(" ");
  return space < 0 ? what : what.slice(0, space);
}

/** Runs the given steps in order, skipping any step that is not possible when its turn comes. */
function replay(model: Model, seed: number, schedule: readonly ModelStep[]): Counterexample | null {
  return run(model, seed, function* (world) {
    for (const step of schedule) if (world.isOffered(step)) yield step;
  });
}

/**
 * Runs a schedule given as text: one "process: step" per line, as `report` prints it, or separated by ";". A step that
 * is not possible when its turn comes is reported as a violation.
 */
export function play(model: Model, seed: number, text: string): Counterexample | null {
  return run(model, seed, function* (world) {
    for (const line of text.trim().split(/\s*[;\n]\s*/)) {
      const [who = "", what = ""] = line.split(": ");
      if (!world.isOffered({ who, what })) throw new ModelViolation("the schedule is impossible", line);
      yield { who, what };
    }
  });
}

/** Removes steps from a schedule for as long as it still breaks the same rule. */
export function shrink(model: Model, found: Counterexample): Counterexample {
  for (let at = found.schedule.length - 1; at >= 0; at--) {
    const shorter = replay(model, found.seed, found.schedule.toSpliced(at, 1));
    if (shorter?.violation.rule === found.violation.rule) return shrink(model, shorter);
  }
  return found;
}

/**
 * Tries the seeds from 1 to `runs`. Returns the first counterexample, shrunk; null if there is none. A run that breaks
 * one of the rules in `except` ends there, and is not reported.
 */
export function search(model: Model, runs: number, except: readonly string[] = []): Counterexample | null {
  for (let seed = 1; seed <= runs; seed++) {
    const found = explore(model, seed);
    if (found !== null && !except.includes(found.violation.rule)) return shrink(model, found);
  }
  return null;
}

/** Returns a counterexample as text, with one step in each line. */
export function report({ seed, schedule, violation, state }: Counterexample): string {
  const steps = schedule.map(({ who, what }) => `  ${who}: ${what}`);
  return [`${violation.message} (seed ${seed})`, ...steps, state].join("\n");
}
