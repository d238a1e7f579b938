/** Plays the experiments of `denamo learn`: a question, a guess, the steps of each solution, and the answer. */

import { html, useEffect, useState } from "./dashboard.js";
import { Choice, Gallery } from "./parts.js";
import { Simulator } from "./simulator.js";
import { StepPicture } from "./step_picture.js";

/** Experiments patch denamo's methods, so they must not share a worker with the playground's cluster. */
const simulator = new Simulator();

const LIST = { view: "experiments" };

/** Returns the `result` or the `error` of a call, and neither while it runs. */
function useCall(method, argument) {
  const [reply, setReply] = useState({});
  useEffect(() => {
    simulator.call(method, argument).then((result) => setReply({ result }), (error) => setReply({ error }));
  }, [JSON.stringify(argument)]);
  return reply;
}

export function Experiments({ session }) {
  const { result: experiments } = useCall("listExperiments");
  if (!experiments) return html`<main class="sheet" aria-busy="true" />`;
  const experiment = experiments.find(({ name }) => name === session.place.experiment);
  if (experiment) return html`<${Experiment} key=${experiment.name} ...${{ experiment, session }} />`;
  const open = (index) => session.go({ ...LIST, experiment: experiments[index].name });
  const cards = experiments.map(({ question, section }) => ({ title: question, note: section }));
  return html`
    <${Gallery} title="Experiments" cards=${cards} onChoose=${open}
      lead="Guess first. Then a naive store and denamo take the same steps, side by side." />
  `;
}

/** The guess, the step and the settings are part of the session's place, so that the address restores them. */
function Experiment({ experiment, session }) {
  const { name, section, question, flags, guess: { choices } } = experiment;
  const { place } = session;
  const guess = choices.find((_, index) => String(index) === place.guess) ?? null;
  const setGuess = (choice) => session.amend({ ...place, guess: String(choices.indexOf(choice)) });
  const onStep = (step) => session.amend({ ...place, step: String(step) });
  const onBack = () => session.go(LIST);
  const line = Object.keys(flags).map((flag) => `--${flag}`).filter((flag) => place[flag])
    .map((flag) => `${flag}=${place[flag]}`);
  useEffect(() => () => simulator.cancel(), []);
  const { result: asked, error } = useCall("askQuestion", { name, line });
  const drawFlag = ([flag, { help, shown = "" }]) => {
    const onChange = ({ target }) => {
      const { guess: _guess, step: _step, ...kept } = place;
      session.amend({ ...kept, [`--${flag}`]: target.value.trim() });
    };
    return html`
      <label class="flag">
        <code>--${flag}</code><input defaultValue=${place[`--${flag}`] ?? shown} onChange=${onChange} />
        <small>${help}</small>
      </label>
    `;
  };
  const fields = Object.entries(flags).map(drawFlag);
  return html`
    <main class="sheet experiment">
      <header><button class="plain" onClick=${onBack}>← All experiments</button><small>${section}</small></header>
      <h1 tabindex="-1">${question}</h1>
      <p class=${error ? "lead bad" : "lead"}>${error?.message ?? asked}</p>
      <${Choice} className="guesses" label="Your guess" options=${choices} value=${guess} onChoose=${setGuess} />
      ${fields.length > 0 && html`<details><summary>Change the settings</summary>${fields}</details>`}
      ${guess !== null && !error && html`
        <${Steps} key=${String(line)} ...${{ experiment, line, guess, onStep }}
          step=${Number(place.step)} />
      `}
    </main>
  `;
}

function Steps({ experiment, line, guess, step, onStep }) {
  const { result, error } = useCall("playExperiment", { name: experiment.name, line });
  if (!result) {
    return html`<p class="lead" role="status">${error?.message ?? "The clusters are running …"}</p>`;
  }
  const { steps } = result.columns[0];
  const index = Number.isInteger(step) && step >= 0 && step <= steps.length ? step : 0;
  const isEnd = index === steps.length;
  const answer = experiment.guess.choices[result.right] ?? "none of the choices";
  const verdict = `${answer === guess ? "You guessed right" : "The answer is"}: ${answer}.`;
  const drawColumn = ({ title, steps, result: { isKept, text } }, column) => {
    const ending = html`<p class=${isKept ? "good" : "bad"}>${isKept ? "✓" : "✕"} ${text}</p>`;
    return html`
      <article class="card">
        <header><h3>${title}</h3>${column === experiment.guess.column &&
          html`<small>your guess is about this</small>`}</header>
        ${isEnd
          ? ending
          : html`<${StepPicture} key=${index} ...${steps[index]} ringBefore=${steps[0].ring} />`}
      </article>
    `;
  };
  return html`
    <section class="steps">
      <header>
        <h2 tabindex="-1" aria-live="polite">${isEnd ? verdict : steps[index].caption}</h2>
        <div class="row">
          <small>${index + 1} of ${steps.length + 1}</small>
          <button disabled=${index === 0} onClick=${() => onStep(index - 1)}>Back</button>
          <button class="main" disabled=${isEnd} onClick=${() => onStep(index + 1)}>Next</button>
        </div>
      </header>
      <div class="columns">${result.columns.map(drawColumn)}</div>
      ${isEnd && html`<${Lesson} ...${experiment} />`}
    </section>
  `;
}

function Lesson({ idea, files, exercise }) {
  return html`
    <div class="lesson">
      <p>${idea}</p>
      <h3>Where it is implemented</h3>
      <ul>${files.map(([path, decides]) => html`<li><code>${path}</code>: ${decides}</li>`)}</ul>
      <h3>Exercise</h3>
      <p>${exercise}</p>
    </div>
  `;
}
