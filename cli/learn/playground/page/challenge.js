/** The list of challenges, and the card of the one that is being played. */

import { CHALLENGES } from "../core/challenges.ts";
import { html } from "./dashboard.js";
import { Gallery } from "./parts.js";

export function Challenges({ onStart }) {
  const cards = CHALLENGES.map(({ title, intro, section }) => ({
    title,
    text: intro,
    note: `Dynamo, section ${section}`,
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
  if (reached === goals.length) {
    const showCard = () => document.querySelector(".challenge").scrollIntoView({ block: "center" });
    return html`<button class="next-goal good" onClick=${showCard}>✓ Solved. Read the lesson ↓</button>`;
  }
  const { text, hint } = goals[reached];
  return html`
    <details class="next-goal" key=${name + reached}>
      <summary><small>${reached + 1}/${goals.length}</small><b>${text}</b><u>How?</u></summary>
      <p>${hint}</p>
    </details>
  `;
}

export function ChallengeCard({ challenge, reached, onStart }) {
  const { name, title, goals, lesson, section, file } = challenge;
  const number = CHALLENGES.indexOf(challenge) + 1;
  const next = CHALLENGES[number]?.name ?? null;
  const drawGoal = ({ text, hint }, index) =>
    html`
      <li key=${name + index} class=${index < reached ? "reached" : ""} aria-current=${index === reached}>
        <span class="number">${index < reached ? "✓" : index + 1}</span>
        <div>${text}${index === reached &&
          html`<details><summary>Show me how</summary>${hint}</details>`}</div>
      </li>
    `;
  const solved = html`
    <p class="solved" role="status"><strong>Solved.</strong> ${lesson}</p>
    <button class="main" onClick=${() => onStart(next)}>${next ? "Next challenge" : "Play freely"}</button>
  `;
  return html`
    <section class="card challenge">
      <header>
        <small>Challenge ${number} of ${CHALLENGES.length}</small>
        <button class="plain" onClick=${() => onStart(null)}>Leave</button>
      </header>
      <h2>${title}</h2>
      <ol>${goals.map(drawGoal)}</ol>
      ${reached === goals.length && solved}
      <small>Dynamo, section ${section}. Implemented in <code>${file}</code></small>
    </section>
  `;
}
