/** Shows the values of a key, as the node returns them in JSON. */

import { html } from "./preact.js";
import { Action } from "./controls.js";
import { clock, counted, duration, keyOf, moment, segmentsOf, size, valueText } from "./words.js";

/** The bytes of a key or value in an answer: text, or base64 if they are not valid text. */
export function bytesOf({ key, key_base64: base64 }) {
  return base64 === undefined ? new TextEncoder().encode(key) : Uint8Array.fromBase64(base64);
}

/** Shows bytes as text. Bytes that cannot be shown are written as `\xHH`, and look different. */
export function escaped(bytes) {
  return segmentsOf(bytes).map(({ text, isEscaped }) =>
    isEscaped ? html`<span class="escaped">${text}</span>` : text
  );
}

/** Shows a key that the node has already escaped to ASCII in the same way as any other key. */
export function reescaped(text = "") {
  return escaped(keyOf(text));
}

/** Returns the name of a value's Redis collection type; undefined if the value is not a collection. */
function typeOf(shown) {
  return Object.keys(COLLECTIONS).find((name) => name in shown);
}

/** Returns the body of a request that writes a value back. The node converts a collection's JSON to the stored form. */
export function bodyOf(shown) {
  const type = typeOf(shown);
  if (type) {
    return { body: JSON.stringify({ [type]: shown[type] }), contentType: `${shown.contentType}+json` };
  }
  const { value, value_base64: base64, contentType = "application/octet-stream" } = shown;
  return { body: bytesOf({ key: value, key_base64: base64 }), contentType };
}

/** Whether the page shows only a part of a value. */
export function isCutOff(shown) {
  const members = shown[typeOf(shown)];
  if (members === undefined) return valueText(bodyOf(shown).body).isCut;
  return members.length > MAX_ROWS ||
    members.flat().some((cell) => bytesOfCell(cell).length > MAX_CELL_BYTES);
}

function bytesOfCell(cell) {
  return bytesOf({ key: String(cell), key_base64: cell.base64 });
}

/** Shows one value of a key. If `onKeep` is given, a button resolves the conflict by keeping only this value. */
export function Value({ value: shown, onKeep }) {
  const { value, value_base64: base64, writtenMs, expiresMs, contentType } = shown;
  const type = typeOf(shown);
  const bytes = bytesOf({ key: value, key_base64: base64 });
  const { text, isCut } = valueText(bytes);
  const { title, noun } = COLLECTIONS[type] ?? {};
  const summary = type ? `${title} with ${counted(shown[type].length, noun)}` : size(bytes.length);
  const leftMs = expiresMs - Date.now();
  return html`
    <figure>
      <figcaption>${summary}${writtenMs > 0 &&
        `, ${dateOf(writtenMs)}`}
        ${expiresMs > 0 &&
          (leftMs > 0 ? `, expires in ${duration(leftMs)}` : `, expired at ${moment(expiresMs)}`)}
        ${!type && contentType && `, ${contentType}`}</figcaption>
      ${type
        ? html`<${Collection} type=${type} members=${shown[type]} />`
        : html`<pre tabindex="0">${text}${isCut && "\n…"}</pre>`}
      ${onKeep && html`<${Action} onAct=${() => onKeep(shown)}>Keep this value<//>`}
    </figure>
  `;
}

/** The Redis collection types, keyed by the name of their field in a JSON response. */
const COLLECTIONS = {
  hash: { title: "A hash", noun: "field", headings: ["Field", "Value"] },
  set: { title: "A set", noun: "member", headings: ["Member"] },
  zset: { title: "A sorted set", noun: "member", headings: ["Member", "Score"] },
  list: { title: "A list", noun: "element", headings: ["Index", "Element"] },
};
/** The maximum number of rows in the table of a collection, and the maximum number of bytes shown in a cell. */
const MAX_ROWS = 100, MAX_CELL_BYTES = 200;

function Collection({ type, members }) {
  const { title, noun, headings } = COLLECTIONS[type];
  const rows = members.slice(0, MAX_ROWS).map((member, index) => {
    if (type === "list") return [index, member];
    return type === "set" ? [member] : member;
  });
  const cell = (shown) => {
    const bytes = bytesOfCell(shown);
    return html`<td><code>${escaped(bytes.subarray(0, MAX_CELL_BYTES))}${
      bytes.length > MAX_CELL_BYTES && "…"
    }</code></td>`;
  };
  return html`
    <div class="collection" tabindex="0" role="group" aria-label=${title}>
      <table>
        <thead>
          <tr>${headings.map((heading) => html`<th scope="col">${heading}</th>`)}</tr>
        </thead>
        <tbody>${rows.map((row) => html`<tr>${row.map(cell)}</tr>`)}</tbody>
      </table>
    </div>
    ${members.length > MAX_ROWS &&
      html`<p><small>These are the first ${
        counted(MAX_ROWS, noun)
      }. <code>denamo get</code> prints all of them.</small></p>`}
  `;
}

function dateOf(atMs) {
  const isToday = new Date(atMs).toDateString() === new Date().toDateString();
  return isToday
    ? `at ${clock(atMs)}`
    : `on ${new Date(atMs).toLocaleDateString("en", { dateStyle: "medium" })}`;
}
