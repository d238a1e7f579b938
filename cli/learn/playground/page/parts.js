/** Small components that several views use. */

import { html, Mark } from "./dashboard.js";

const PICTURES = new Map(Object.entries({
  milk: "🥛",
  bread: "🍞",
  cheese: "🧀",
  carrot: "🥕",
  grapes: "🍇",
  apple: "🍎",
  cookie: "🍪",
  banana: "🍌",
  tea: "🍵",
}));

/** Whether the browser has an emoji font. Without one, it draws a black box in place of the orange carrot. */
const HAS_EMOJI = (() => {
  const canvas = document.createElement("canvas").getContext("2d");
  if (canvas === null) return false;
  canvas.font = "16px sans-serif";
  canvas.fillText(PICTURES.get("carrot"), 0, 16);
  return canvas.getImageData(0, 0, 20, 20).data.some((level, index) => index % 4 === 0 && level > 128);
})();

/** Returns the CSS style that sets a node's colour, which is chosen by the number at the end of the node's name. */
export function colourOf(node) {
  return { "--colour": `var(--c${(node.replace(/\D/g, "") - 1) % 8})` };
}

export function NodeMark({ name, isAway }) {
  return html`<${Mark} mark=${{ letter: name, colour: colourOf(name) }} isAway=${isAway} />`;
}

export function clip(text, limit) {
  const letters = [...text];
  return letters.length > limit ? `${letters.slice(0, limit - 1).join("")}…` : text;
}

/**
 * Shortens a value to the width of `limit` emoji. A cart is shown as the emoji of its newest items or, without an emoji
 * font, as its newest item and a count, such as `bread+1`.
 */
export function abbreviate(value, limit) {
  if (value === null) return "deleted";
  const items = value.split(", ");
  const pictures = items.map((item) => PICTURES.get(item));
  if (pictures.includes(undefined)) return clip(value, 2 * limit + 1) || "empty";
  if (!HAS_EMOJI) return items.length === 1 ? value : `${items.at(-1)}+${items.length - 1}`;
  if (pictures.length === 1) return `${pictures[0]}${value}`;
  return pictures.length > limit
    ? `+${pictures.length - limit + 1}${pictures.slice(1 - limit).join("")}`
    : pictures.join("");
}

/** A row of buttons of which one is pressed. */
export function Choice({ label, options, value, onChoose, className = "choice", show = String }) {
  const button = (option) =>
    html`<button type="button" aria-pressed=${option === value} onClick=${() => onChoose(option)}>${
      show(option)
    }</button>`;
  return html`<div class=${className} role="group" aria-label=${label}>${options.map(button)}</div>`;
}

export function Select({ label, options, value, onChoose, show = String }) {
  return html`
    <select aria-label=${label} value=${value} onChange=${({ target }) => onChoose(target.value)}>
      ${options.map((option) => html`<option key=${option} value=${option}>${show(option)}</option>`)}
    </select>
  `;
}

export function Switch({ label, isOn, onSwitch }) {
  return html`<button class="switch" role="switch" aria-checked=${isOn} onClick=${() =>
    onSwitch(!isOn)}>${label}</button>`;
}

/** A page of cards to choose from. A card has a `title` and a `note`, and may have `text` and `isSolved`. */
export function Gallery({ title, lead, cards, onChoose }) {
  const card = ({ title, text, note, isSolved }, index) => html`
    <li class=${isSolved ? "reached" : ""}>
      <button onClick=${() => onChoose(index)}>
        <span class="number">${isSolved ? "✓" : index + 1}</span>
        <strong>${title}</strong>
        ${text && html`<span>${text}</span>`}
        <small>${isSolved && html`<b class="good">Solved</b>${" · "}`}${note}</small>
      </button>
    </li>
  `;
  return html`
    <main class="sheet">
      <h1 tabindex="-1">${title}</h1>
      <p class="lead">${lead}</p>
      <ol class="gallery">${cards.map(card)}</ol>
    </main>
  `;
}
