/** Lists the changes in the cluster, the newest first. */

import { html, useState } from "./preact.js";
import { useFew } from "./health.js";
import { Heading } from "./source.js";
import { clock, sentence } from "./words.js";

/** How many events are shown at first. */
const FEW = 12;
/** The symbols for good, bad and neutral changes. The charts use them, too. */
export const SYMBOLS = new Map([[true, "▲"], [false, "▼"], [null, "◆"]]);
const TONES = new Map([[true, "good"], [false, "bad"], [null, "plain"]]);

export function Story({ news, sinceMs, asOf }) {
  const [wanted, setWanted] = useState("");
  const found = news.filter(({ text }) => text.toLowerCase().includes(wanted.trim().toLowerCase()))
    .toReversed();
  const [shown, more] = useFew(found, FEW, "change");
  return html`
    <section class="story" aria-labelledby="story">
      <header>
        <${Heading} id="story" title="Events" asOf=${asOf} />
        ${news.length > FEW && html`
          <input type="search" placeholder="Address or keyword" value=${wanted}
            aria-label="Show only events with this text" onInput=${({ target }) => setWanted(target.value)} />
        `}
      </header>
      ${news.length === 0 && html`<p>No events since ${clock(sinceMs, false)}.</p>`}
      ${news.length > 0 && found.length === 0 && html`<p>No event contains “${wanted}”.</p>`}
      <ol>
        ${shown.map(({ atMs, isGood, text }) => html`
          <li key=${`${atMs} ${text}`} class=${TONES.get(isGood)}>
            <time datetime=${new Date(atMs).toISOString()}>${clock(atMs)}</time>
            <span aria-hidden="true">${SYMBOLS.get(isGood)}</span> ${sentence(text)}</li>
        `)}
      </ol>
      ${more}
    </section>
  `;
}
