/** Plays the experiments of `denamo learn`: a question, a guess, the steps of each solution, and the answer. */

import { html, useEffect, useState } from "./dashboard.js";
import { Choice, Gallery } from "./parts.js";
import { Simulator } from "./simulator.js";
import { StepPicture } from "./step_picture.js";

/** Experiments patch denamo's methods, so they must not share a worker with the playground's cluster. */
const simulator = new Simulator();

/** Returns the `result` or the `error` of a call, and neither while it runs. */
function useCall(method, argument) {
  const [reply, setReply] = useState({});
  useEffect(() => {
    simulator.call(method, argument).then((result) => setReply({ result }), (error) => setReply({ error }));
  }, [JSON.stringify(argument)]);
  return reply;
}

export function Experiments() {
  const { result: experiments = [] } = useCall("listExperiments");
  const [index, setIndex] = useState(null);
  useEffect(() => {
    scrollTo(0, 0);
    if (index !== null) return () => simulator.cancel();
  }, [index]);
  if (index !== null) {
    return html`<${Experiment} experiment=${experiments[index]} onBack=${() => setIndex(null)} />`;
  }
  const cards = experiments.map(({ question, section }) => ({ title: question, note: section }));
  return html`
    <${Gallery} title="Experiments" cards=${cards} onChoose=${setIndex}
      lead="Guess first. Then a naive store and denamo take the same steps, side by side." />
  `;
}

function Experiment({ experiment, onBack }) {
  const { name, section, question, flags, guess: { choices } } = experiment;
  const [settings, setSettings] = useState({});
  const [guess, setGuess] = useState(null);
  const line = Object.entries(settings).filter(([, text]) => text !== "").map(([flag, text]) =>
    `--${flag}=${text}`
  );
  const { result: asked, error } = useCall("askQuestion", { name, line });
  const drawFlag = ([flag, { help, shown = "" }]) => {
    const onChange = ({ target }) => {
      setGuess(null);
      setSettings({ ...settings, [flag]: target.value.trim() });
    };
    return html`
      <label class="flag">
        <code>--${flag}</code><input defaultValue=${shown} onChange=${onChange} /><small>${help}</small>
      </label>
    `;
  };
  const fields = Object.entries(flags).map(drawFlag);
  return html`
    <main class="sheet experiment">
      <header><button class="plain" onClick=${onBack}>← All experiments</button><small>${section}</small></header>
      <h1>${question}</h1>
      <p class=${error ? "lead bad" : "lead"}>${error?.message ?? asked}</p>
      <${Choice} className="guesses" label="Your guess" options=${choices} value=${guess} onChoose=${setGuess} />
      ${fields.length > 0 && html`<details><summary>Change the settings</summary>${fields}</details>`}
      ${guess !== null && !error && html`<${Steps} ...${{ experiment, line, guess }} />`}
    </main>
  `;
}

function Steps({ experiment, line, guess }) {
  const { result, error } = useCall("playExperiment", { name: experiment.name, line });
  const [index, setIndex] = useState(0);
  if (!result) {
    return html`<p class="lead" role="status">${error?.message ?? "The clusters are running …"}</p>`;
  }
  const { steps } = result.columns[0];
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
        <h2 aria-live="polite">${isEnd ? verdict : steps[index].caption}</h2>
        <div class="row">
          <small>${index + 1} of ${steps.length + 1}</small>
          <button disabled=${index === 0} onClick=${() => setIndex(index - 1)}>Back</button>
          <button class="main" disabled=${isEnd} onClick=${() => setIndex(index + 1)}>Next</button>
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
