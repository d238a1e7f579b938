/** Finds a key: its replicas, the version that each of them has, and its values. */

import { html, useEffect, useState } from "./preact.js";
import { ask } from "./api.js";
import { useEscape } from "./controls.js";
import { Replicas } from "./replicas.js";
import { bytesOf, escaped, isCutOff, Value } from "./values.js";
import { databaseInWords, keyOf, keyPath, keyText, LOCKS_DATABASE, moment, sentence } from "./words.js";

/** How many keys a listing shows, and how many requests it may send. Each request may enter the slow log. */
const MAX_LISTED = 10, MAX_PAGES = 3;
const DATABASES = Array.from({ length: LOCKS_DATABASE + 1 }, (_, database) => database);

export function Keys({ marks, lookup: { found, find, keep, close }, canWrite, onPoint }) {
  const [text, setText] = useState("");
  const [database, setDatabase] = useState(0);
  /** The prefix of the listing that is shown; null if there is none. */
  const [prefix, setPrefix] = useState(null);
  useEscape(found !== null, close);
  useEscape(prefix !== null, () => setPrefix(null));
  // A lookup can also begin in a listing, or among the hottest keys.
  useEffect(() => {
    if (found === null) return;
    const { name } = found.key;
    setText((typed) => keyText(keyOf(typed)) === keyText(name) ? typed : keyText(name));
    setDatabase(found.key.database);
    setPrefix(null);
  }, [found?.key]);
  const onSubmit = (event) => {
    event.preventDefault();
    if (text === "") close();
    else find({ name: keyOf(text), database });
  };
  return html`
    <section class="keys" aria-labelledby="keys">
      <header>
        <h2 id="keys">Find a key</h2>
        ${database === 0 && html`
          <button class="plain" title="Scans the whole cluster for keys that begin with the text below"
            onClick=${() => setPrefix(keyOf(text))}>List keys</button>
        `}
      </header>
      <form role="search" onSubmit=${onSubmit}>
        <input aria-labelledby="keys" aria-describedby="escapes" placeholder="user:1042" value=${text}
          spellcheck=${false} autocapitalize="off" autocomplete="off"
          onInput=${({ target }) => setText(target.value)} />
        <select aria-label="Redis database" value=${database}
          onChange=${({ target }) => setDatabase(Number(target.value))}>
          ${DATABASES.map((number) => html`<option value=${number}>${databaseInWords(number)}</option>`)}
        </select>
        <button>Find</button>
      </form>
      <small
        id="escapes">Escape binary bytes as <code>\\x00</code>, and a backslash as <code>\\\\</code>.</small>
      <div role="status">
        ${prefix && html`<${Listing} prefix=${prefix} onFind=${find} />`}
        ${found && html`<${Found} ...${{ found, marks, onPoint, onKeep: canWrite && keep }} />`}
      </div>
    </section>
  `;
}

/** Lists some keys with a prefix. That is a scan of the whole cluster, so it never runs unless the user asks for it. */
function Listing({ prefix, onFind }) {
  const [{ names, isComplete, error }, setState] = useState({});
  useEffect(() => {
    const closed = new AbortController();
    setState({});
    scan(prefix, closed.signal).catch(({ message }) => ({ error: sentence(message) })).then((state) => {
      if (!closed.signal.aborted) setState(state);
    });
    return () => closed.abort();
  }, [prefix]);
  if (error) return html`<p class="listing error">${error}</p>`;
  if (!names) return html`<p class="listing">Scanning…</p>`;
  const isEmpty = isComplete && names.length === 0;
  return html`
    <div class="listing">
      <ul>
        ${names.map((name) => html`<li><button class="plain" onClick=${() => onFind({ name, database: 0 })}>
            <code>${escaped(name)}</code></button></li>`)}
      </ul>
      ${isEmpty && html`<p>No keys were found with this prefix.</p>`}
      ${!isComplete &&
        html`<p><small>There may be more. <code>denamo keys</code> lists all of them.</small></p>`}
    </div>
  `;
}

async function scan(prefix, signal) {
  const names = [];
  let position = "";
  for (let page = 0; page < MAX_PAGES && names.length < MAX_LISTED; page++) {
    const query = `limit=${MAX_LISTED - names.length}&prefix=${keyPath(prefix)}${position}`;
    const { keys, cursor } = await ask(`keys?${query}`, { signal });
    names.push(...keys.map(bytesOf));
    if (cursor === null) return { names, isComplete: true };
    position = `&cursor=${encodeURIComponent(cursor)}`;
  }
  return { names, isComplete: false };
}

function Found({ found: { key, notice, progress, atMs, read, place, placeError }, marks, onPoint, onKeep }) {
  return html`
    <h3><code class="key">${escaped(key.name)}</code>
      ${key.database > 0 && ` (${databaseInWords(key.database)})`}
      ${" "}${atMs && html`<small>as of ${moment(atMs)}</small>`}</h3>
    ${notice && html`<p class="error">${notice}</p>`}
    ${progress && html`<p>${progress}</p>`}
    ${read && html`<${Read} read=${read} onKeep=${key.database === 0 ? onKeep : null} />`}
    ${placeError && html`<p><small>${placeError}</small></p>`}
    ${place && html`<${Replicas} ...${{ place, marks, onPoint }} />`}
  `;
}

/** Shows the outcome of a read. A sloppy read has reached too few replicas to prove anything. */
function Read({ read: { values, sloppy, error }, onKeep }) {
  if (error) return html`<p class="error">The value cannot be read. ${error}</p>`;
  if (values.length === 0) {
    return sloppy
      ? html`<p class="warning">Too few replicas answered to tell whether this key exists.</p>`
      : html`<p>This key does not exist.</p>`;
  }
  const hasSiblings = values.length > 1;
  // Values that are cut off may look identical. Keeping any value would discard data that the user has not seen.
  const isComparable = !values.some(isCutOff);
  const keep = hasSiblings && isComparable && onKeep;
  return html`
    ${sloppy && html`<p class="warning">Too few replicas answered, so this may be outdated.</p>`}
    ${hasSiblings && html`<p>
      <strong>${values.length} values were written concurrently.</strong>
      ${keep && " Choose the one to keep, or let your application merge them."}
      ${
        !isComparable &&
        html`${" "}They are too long to compare here. <code>denamo get</code> prints them in full.`
      }</p>`}
    <div class="values">
      ${values.map((value) => html`<${Value} value=${value} onKeep=${keep} />`)}
    </div>
  `;
}
