/** The list of challenges, and the card of the one that is being played. */

import { CHALLENGES } from "../core/challenges.ts";
import { html, useEffect, useRef } from "./dashboard.js";
import { Gallery } from "./parts.js";
import { wasSolved } from "./solved.js";

export function Challenges({ onStart }) {
  const cards = CHALLENGES.map(({ name, title, intro, section }) => ({
    title,
    text: intro,
    note: `Dynamo, section ${section}`,
    isSolved: wasSolved(name),
  }));
  return html`
    <${Gallery} title="Challenges" cards=${cards} onChoose=${(index) => onStart(CHALLENGES[index].name)}
      lead="Each takes a few clicks, and teaches one idea of Amazon’s paper on Dynamo, its store for shopping carts." />
  `;
}

/**
 * Shows the next goal in one line above the ring. It is for narrow screens, where the challenge card is below the ring.
 */
export function NextGoal({ challenge: { name, goals }, reached }) {
  const current = reached.indexOf(false);
  if (current < 0) {
    const showCard = () => {
      document.querySelector(".challenge").scrollIntoView({ block: "center" });
      document.querySelector(".challenge h2").focus({ preventScroll: true });
    };
    return html`<button class="next-goal good" onClick=${showCard}>✓ Solved. Read the lesson</button>`;
  }
  const { text, hint } = goals[current];
  return html`
    <details class="next-goal" key=${name + current}>
      <summary><small>${current + 1}/${goals.length}</small><b>${text}</b><u>How?</u></summary>
      <p>${hint}</p>
    </details>
  `;
}

export function ChallengeCard({ challenge, reached, onStart }) {
  const { name, title, goals, lesson, section, file } = challenge;
  const number = CHALLENGES.indexOf(challenge) + 1;
  const next = CHALLENGES[number]?.name ?? null;
  const current = reached.indexOf(false);
  const drawGoal = ({ text, hint }, index) => html`
    <li key=${name + index} class=${reached[index] ? "reached" : ""} aria-current=${index === current}>
      <span class="number">${reached[index] ? "✓" : index + 1}</span>
      <div>${text}${index === current &&
        html`<details><summary>Show me how</summary>${hint}</details>`}</div>
    </li>
  `;
  return html`
    <section class="card challenge">
      <header>
        <small>Challenge ${number} of ${CHALLENGES.length}</small>
        <button class="plain" onClick=${() => onStart(null)}>Leave</button>
      </header>
      <h2 tabindex="-1">${title}</h2>
      <ol>${goals.map(drawGoal)}</ol>
      ${current < 0 && html`<${Solved} ...${{ lesson, next, onStart }} />`}
      <small>Dynamo, section ${section}. Implemented in <code>${file}</code></small>
    </section>
  `;
}

function Solved({ lesson, next, onStart }) {
  const verdict = useRef();
  useEffect(() => {
    // On a narrow screen, the line of `NextGoal` stays in view instead, so the page need not leave the ring.
    const isNarrow = document.querySelector(".next-goal").offsetHeight > 0;
    if (!isNarrow) verdict.current.closest(".challenge").scrollIntoView({ block: "nearest" });
  }, []);
  return html`
    <p class="solved" role="status" ref=${verdict}><strong>Solved.</strong> ${lesson}</p>
    <button class="main" onClick=${() => onStart(next)}>${next ? "Next challenge" : "Play freely"}</button>
  `;
}
