/** The views into the nodes: the replicas of a key, their Merkle trees, and a supervision tree. */

import { counted, html, useState } from "./dashboard.js";
import { clip, NodeMark, Select } from "./parts.js";

export function Replicas({ snapshot: { owners, fallbacks, nodes, partition, ring } }) {
  const rows = (names) =>
    names.map((name) => html`<${Replica} ...${nodes.find((node) => node.name === name)} />`);
  return html`
    <p class="quiet">The key’s hash points to partition ${partition} of the ring’s ${ring.length}.
      ${" "}Each tile is one replica of a partition. The key’s preference list:</p>
    <div class="replicas">
      <h3>Owners <span>version vector</span></h3>
      <ol>${rows(owners)}</ol>
      ${fallbacks.length > 0 && html`
        <h3>Fallbacks, if an owner is down</h3>
        <ol>${rows(fallbacks)}</ol>
      `}
    </div>
    <small><code>n1:2</code> is the second write that n1 has numbered. If n1 starts a new counter, as after
      ${" "}a restart, that counter is named <code>n1.2</code>.</small>
  `;
}

function Replica({ name, state, copy, hints, isStale }) {
  const drawCopy = ({ siblings, vector, target }) => html`
    <div class="copy">
      <div>
        ${target && html`<em>hint for ${target}</em>`}
        ${siblings.map(({ value, dot }) =>
          html`<p>${value ?? html`<i>tombstone</i>`} ${siblings.length > 1 && html`<code>${dot}</code>`}</p>`
        )}
      </div>
      <code>${vector.join(" ")}</code>
    </div>
  `;
  const copies = copy ? [copy, ...hints] : hints;
  const notes = [state !== "up" && state, isStale && "stale"].filter(Boolean);
  return html`
    <li>
      <${NodeMark} name=${name} isAway=${state !== "up"} />
      <div>
        ${copies.length > 0 ? copies.map(drawCopy) : html`<p class="quiet">nothing</p>`}
        ${notes.length > 0 && html`<em>${notes.join(", ")}</em>`}
      </div>
    </li>
  `;
}

export function MerkleTrees({ snapshot: { owners, nodes, partition } }) {
  const [chosen, setChosen] = useState([null, null]);
  if (owners.length < 2) return html`<p class="quiet">With one replica, there is nothing to compare.</p>`;
  const treeOf = (name) => nodes.find((node) => node.name === name).tree;
  const first = owners.includes(chosen[0]) ? chosen[0] : owners[0];
  const others = owners.filter((name) => name !== first);
  const differs = (name) => treeOf(name).hash !== treeOf(first).hash;
  const pair = [first, others.includes(chosen[1]) ? chosen[1] : others.find(differs) ?? others[0]];
  const drawTree = (name, index) => html`
    <figure class="merkle">
      <${Select} label=${`Replica ${index + 1}`} options=${index === 0 ? owners : others} value=${name}
        onChoose=${(name) => setChosen(chosen.with(index, name))} />
      <svg viewBox="0 0 340 124" role="img" aria-label=${`The Merkle tree of ${name}`}>
        <${Branch} branch=${treeOf(name)} other=${treeOf(pair[1 - index])} x=${170} y=${14} width=${340} />
      </svg>
    </figure>
  `;
  const verdict = differs(pair[1])
    ? "The roots differ. The marked hashes lead to the keys that must be sent."
    : `The roots are equal, so one hash shows that both agree on all of partition ${partition}.`;
  return html`<p class="quiet">${verdict}</p>${pair.map(drawTree)}`;
}

function Branch({ branch: { hash, keys, children }, other, x, y, width, parentX }) {
  const differs = hash !== other.hash;
  const drawChild = (branch, index) => {
    const place = { x: x + (index - 0.5) * width / 2, y: y + 38, width: width / 2, parentX: x };
    return html`<${Branch} branch=${branch} other=${other.children[index]} ...${place} />`;
  };
  const label = keys.length > 1 ? counted(keys.length, "key") : clip(keys[0], 10);
  return html`
    ${children.map(drawChild)}
    <g class=${differs ? "branch differs" : "branch"}>
      ${parentX && html`<path d=${`M${parentX} ${y - 27}v8H${x}v8`} />`}
      <rect x=${x - 29} y=${y - 11} width="58" height="22" rx="6" />
      <text x=${x} y=${y}>${differs && "≠ "}${hash.slice(0, 4)}</text>
      ${children.length === 0 && html`<text x=${x} y=${y + 23}>${label}</text>`}
    </g>
  `;
}

export function SupervisionTree({ node: { name: node, state, actors }, act, onClose }) {
  const drawActor = ({ name, restarts, isDown }) => html`
    <li>
      <button class=${isDown ? "crashed" : ""} disabled=${state !== "up"} aria-label=${`Crash ${name}`}
        onClick=${() => act({ kind: "crash", node, actor: name })}>
        ${name}${isDown
          ? html`<b>✕</b>`
          : restarts > 0 && html`<em title=${counted(restarts, "restart")}>↻${restarts}</em>`}
      </button>
    </li>
  `;
  const advice = state === "up"
    ? "Click an actor to crash it, and the supervisor restarts it."
    : `The node is ${state}.`;
  return html`
    <section class="card supervision">
      <header><h2 tabindex="-1">Inside ${node}</h2><button class="plain" onClick=${onClose}>Close</button></header>
      <p class="quiet">${advice}</p>
      <div>
        <h3>supervisor</h3>
        <ul>${actors.map(drawActor)}</ul>
      </div>
    </section>
  `;
}
