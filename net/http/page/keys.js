/** Finds a key: its replicas, the version that each of them has, and its values. */

import { html, useEffect, useRef, useState } from "./preact.js";
import { ask } from "./api.js";
import { Mark } from "./ring.js";
import { clock, counted, duration, sentence, size } from "./words.js";
import { fromBase64, keyOf, keyPath, keyText, segmentsOf, valueText } from "./words.js";

const ANSWERS = {
  "found": "has it",
  "missing": "does not have it",
  "incomplete": "may lack writes, because it is being backfilled",
  "unreadable": "cannot read its copy",
  "wrong-epoch": "has a different ring version",
  "unavailable": "is unavailable",
  "silent": "does not answer",
};

/** Returns whether each replica has every write that any of them has; null if it has not shown its version. */
export function upToDate(replicas) {
  const parsed = replicas.map(({ version }) => new Map(version.map((entry) => entry.split(":"))));
  const newest = new Map();
  for (const version of parsed) {
    for (const [actor, count] of version) newest.set(actor, Math.max(Number(count), newest.get(actor) ?? 0));
  }
  return replicas.map(({ answer }, index) =>
    answer !== "found" && answer !== "missing"
      ? null
      : [...newest].every(([actor, count]) => Number(parsed[index].get(actor) ?? 0) >= count)
  );
}

/** How many keys the search field suggests, and how long after the last keystroke it asks for them. */
const MAX_KNOWN = 10, PAUSE_MS = 250;

export function Keys({ marks, found, onFound, onPoint }) {
  const [text, setText] = useState("");
  const [isFocused, setFocused] = useState(false);
  const latest = useRef(0);
  const [known, setKnown] = useState([]);
  useEffect(() => {
    if (!isFocused) return;
    let isLatest = true;
    const timer = setTimeout(async () => {
      const { keys } = await ask(`keys?limit=${MAX_KNOWN}&timeout=1000&prefix=${keyPath(keyOf(text))}`)
        .catch(() => ({ keys: [] }));
      if (isLatest) setKnown(keys.map(bytesOf).map(keyText));
    }, PAUSE_MS);
    return () => {
      clearTimeout(timer);
      isLatest = false;
    };
  }, [text, isFocused]);
  const find = async (name) => {
    const number = ++latest.current;
    if (name.length === 0) return onFound(null);
    // Only administrators may see the replicas, but others may still read the value.
    const place = ask(`explain/?key=${keyPath(name)}&timeout=2000`).catch((error) => ({
      error: sentence(error.message),
    }));
    const [where, values] = await Promise.all([place, valuesOf(name)]);
    // Another key may have been asked for in the meantime.
    if (number === latest.current) onFound({ name, place: where, values });
  };
  const onSubmit = (event) => {
    event.preventDefault();
    find(keyOf(text));
  };
  return html`
    <section class="keys" aria-labelledby="keys">
      <header>
        <h2 id="keys">Find a key</h2>
      </header>
      <form role="search" onSubmit=${onSubmit}>
        <input aria-labelledby="keys" list="known" onFocus=${() =>
          setFocused(true)} value=${text} spellcheck=${false}
          autocapitalize="off"
          autocomplete="off"
          aria-describedby="escapes" placeholder="user:1042" onInput=${({ target }) =>
            setText(target.value)} />
        <datalist id="known">${known.map((knownKey) =>
          html`<option key=${knownKey} value=${knownKey} />`
        )}</datalist>
        <button>Find</button>
      </form>
      <small
        id="escapes">Escape binary bytes as <code>\\x00</code>, and a backslash as <code>\\\\</code>.</small>
      <div role="status">
        ${found && html`<${Found} ...${{ found, marks, onPoint, onWritten: () => find(found.name) }} />`}
      </div>
    </section>
  `;
}

/** The bytes of a key or value in an answer: text, or base64 if they are not valid text. */
function bytesOf({ key, key_base64: base64 }) {
  return base64 === undefined ? new TextEncoder().encode(key) : fromBase64(base64);
}

/** Reads a key. The list of values is empty if the key does not exist, or if the read fails with `error`. */
async function valuesOf(name) {
  return await ask(`keys/?key=${keyPath(name)}`).catch((error) => {
    if (error.code === "not-found") return { context: "00", values: [] };
    return { error: sentence(error.message), values: [] };
  });
}

/** Shows bytes as text. Bytes that cannot be shown are written as `\xHH`, and look different. */
function escaped(bytes) {
  return segmentsOf(bytes).map(({ text, isEscaped }) =>
    isEscaped ? html`<span class="escaped">${text}</span>` : text
  );
}

function Found({ found, marks, onPoint, onWritten }) {
  const { name, place, values: { values, context, error } } = found;
  return html`
    <h3><code class="key">${escaped(name)}</code></h3>
    ${error && html`<p class="error">The value cannot be read. ${error}</p>`}
    ${values.length > 1 && html`<p>
      <strong>${values.length} values were written concurrently.</strong>${" "}
      Choose the one to keep, or let your application merge them.</p>`}
    <div class="values">
      ${values.map((value, index) =>
        html`
          <${Value} key=${`${context} ${index}`} isSibling=${values.length > 1}
            ...${{ value, context, name, onWritten }} />
        `
      )}
    </div>
    ${place.error
      ? html`<p class="warning">The replicas cannot be shown. ${place.error}</p>`
      : html`<${Replicas} ...${{ place, marks, onPoint }} />`}
  `;
}

function isDeletedAt({ siblings }) {
  return siblings.length > 0 && siblings.every(({ tombstone }) => tombstone);
}

function Replicas({ place: { partition, replicas }, marks, onPoint }) {
  const fresh = upToDate(replicas);
  const holders = replicas.filter(({ answer }) => answer === "found");
  const verb = holders.length === 1 ? "has" : "have";
  let summary;
  if (holders.length === 0) summary = "No replica has this key.";
  else if (holders.every(isDeletedAt)) summary = "This key was deleted.";
  else summary = `${holders.length} of ${replicas.length} replicas ${verb} it.`;
  return html`
    <p>Partition ${partition}. ${summary}
      ${fresh.includes(false) && holders.length > 0 && " The next read repairs the stale replicas."}</p>
    <ol class="replicas">
      ${replicas.map((replica, index) =>
        html`
          <${Replica} key=${replica.node} isFresh=${fresh[index]} mark=${marks.get(replica.node)}
            ...${{ replica, onPoint }} />
        `
      )}
    </ol>
  `;
}

function Replica({ replica, isFresh, mark, onPoint }) {
  const { node, address, answer, version, siblings } = replica;
  const isOutdated = isFresh === false && answer === "found";
  let state = ANSWERS[answer];
  if (isOutdated) state = "has a stale version";
  else if (isDeletedAt(replica)) state = "has a tombstone";
  const sizes = siblings.map(({ sizeBytes, tombstone }) => tombstone ? "deleted" : size(sizeBytes));
  const held = sizes.join(" and ");
  return html`
    <li onPointerEnter=${() => onPoint(node)} onPointerLeave=${() => onPoint(null)}>
      <${Mark} mark=${mark} isAway=${answer === "silent"} /> <span class="address">${address}</span>
      <span class=${isOutdated || isFresh === null ? "warning" : ""}>${state}</span>
      ${version.length > 0 && html`
        <small
          title="Version vector: the latest write that this replica has seen from each node">${held}, version ${version
            .join(
              " ",
            )}</small>
      `}
    </li>
  `;
}

/**
 * Shows one value of a key. If it has siblings, a button resolves the conflict by keeping only this value.
 */
function Value({ value: shown, context, name, isSibling, onWritten }) {
  const { value, value_base64: base64, writtenMs, expiresMs, contentType } = shown;
  const type = Object.keys(COLLECTIONS).find((name) => name in shown);
  const [error, setError] = useState("");
  const bytes = bytesOf({ key: value, key_base64: base64 });
  const { text, isCut } = valueText(bytes);
  const keep = async () => {
    try {
      // A collection is written back as JSON, which the node converts to the stored form.
      const [body, bodyType] = type
        ? [JSON.stringify({ [type]: shown[type] }), `${contentType}+json`]
        : [bytes, contentType ?? "application/octet-stream"];
      const headers = { "x-denamo-context": context, "content-type": bodyType };
      // The time to live stays as it is, in whole seconds.
      const ttl = expiresMs > 0 ? `&ttl=${Math.max(1, Math.ceil((expiresMs - Date.now()) / 1_000))}` : "";
      await ask(`keys/?key=${keyPath(name)}${ttl}`, { method: "PUT", headers, body });
      onWritten();
    } catch (error) {
      setError(sentence(error.message));
    }
  };
  const { title, noun } = COLLECTIONS[type] ?? {};
  const summary = type ? `${title} with ${counted(shown[type].length, noun)}` : size(bytes.length);
  return html`
    <figure>
      <figcaption>${summary}${writtenMs > 0 &&
        `, ${dateOf(writtenMs)}`}
        ${expiresMs > 0 && `, expires in ${duration(Math.max(0, expiresMs - Date.now()))}`}
        ${!type && contentType && `, ${contentType}`}</figcaption>
      ${type
        ? html`<${Collection} type=${type} members=${shown[type]} />`
        : html`<pre tabindex="0">${text}${isCut && "\n…"}</pre>`}
      ${isSibling && html`<button onClick=${keep}>Keep this value</button>`}
      ${error && html`<p class="error">${error}</p>`}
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
    const bytes = bytesOf({ key: String(shown), key_base64: shown.base64 });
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
