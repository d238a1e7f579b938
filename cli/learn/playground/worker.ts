/** Runs simulations in a web worker, so that the page never freezes. `page/simulator.js` is its caller. */

import { schema } from "../../../storage/util/schema.ts";
import { parseFlags } from "../../common/flags.ts";
import { EXPERIMENTS } from "../experiments/all.ts";
import { rightChoice } from "../lab/experiment.ts";
import { actionSchema } from "./core/actions.ts";
import type { PlaygroundRun } from "./core/link.ts";
import { Playground } from "./core/playground.ts";

declare const self: {
  onmessage(event: { data: { method: keyof typeof METHODS; argument: never } }): void;
  postMessage(message: object): void;
};

/** An experiment, and its settings as the words of a command line. */
type Chosen = { readonly name: string; readonly line: readonly string[] };

let playground: Playground;

const METHODS = {
  async open(run: PlaygroundRun) {
    playground = await Playground.open(run, (progress) => self.postMessage({ progress }));
    return { beats: [], view: playground.view() };
  },
  async act(action: unknown) {
    return { beats: await playground.act(schema(actionSchema, action)), view: playground.view() };
  },
  /** The JSON round trip drops the functions, which cannot be posted from a worker to the page. */
  listExperiments: () => JSON.parse(JSON.stringify(EXPERIMENTS)),
  askQuestion(chosen: Chosen) {
    const { experiment, values } = prepare(chosen);
    return experiment.guess.ask(values);
  },
  async playExperiment(chosen: Chosen) {
    const { experiment, values } = prepare(chosen);
    const played = await experiment.play(values, 1);
    return { ...played, right: rightChoice(played, experiment.guess) };
  },
};

function prepare({ name, line }: Chosen) {
  const experiment = EXPERIMENTS.find((candidate) => candidate.name === name)!;
  const parsed = parseFlags(line, experiment.flags);
  if (!parsed.ok) throw new Error(parsed.problem);
  return { experiment, values: parsed.values };
}

/** Requests run one after the other, so replies need no request ids. */
let queue = Promise.resolve();

self.onmessage = ({ data: { method, argument } }) => {
  queue = queue.then(() => METHODS[method](argument)).then(
    (result) => self.postMessage({ result }),
    (error) => self.postMessage({ error }),
  );
};
