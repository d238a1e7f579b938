/** The controls that trigger actions: for a shopper, for a node, for an arbitrary key, and for the cluster. */

import { MAX_N, MAX_TEXT, NODES, SHOPPERS } from "../core/actions.ts";
import { CART, planWrite } from "../core/cart.ts";
import { html, useEffect, useRef, useState } from "./dashboard.js";
import { abbreviate, Choice, Select, Switch } from "./parts.js";

export function Shopper({ who, view: { carts, controls, snapshot: { nodes } }, seen, suggested, act }) {
  const { label, value } = planWrite(who, carts[who]);
  const states = new Map(nodes.map(({ name, state }) => [name, state === "up" ? name : `${name} ✕`]));
  const button = (label, call) =>
    html`<button class=${call.kind === suggested ? "main" : ""} onClick=${() => act(call)}>${label}</button>`;
  const shorten = (cart) => abbreviate(cart, 4);
  const drawCart = (cart) => html`<span role="img" aria-label=${cart} title=${cart}>${shorten(cart)}</span>`;
  return html`
    <section class=${`shopper ${who}`} aria-label=${who}>
      <header>
        <h2>${who}</h2><small>talks to</small>
        <${Select} label=${`The node of ${who}`} options=${[...states.keys()]} value=${controls.via[who]}
          show=${(name) => states.get(name)} onChoose=${(node) => act({ kind: "move", who, node })} />
      </header>
      <p class="seen"><small>${seen.length > 0 ? "sees" : "sees no cart"}</small>${seen.map(drawCart)}</p>
      ${button(label, { kind: "put", who, key: CART, value })}
      ${button("Read cart", { kind: "get", who, key: CART })}
    </section>
  `;
}

export function NodeMenu({ node: { name, state, isCutOff }, act, onClose }) {
  const menu = useRef();
  useEffect(() => menu.current.querySelector("button").focus({ preventScroll: true }), [name]);
  const item = (label, kind) => {
    const choose = () => {
      onClose();
      act({ kind, node: name });
    };
    return html`<button class=${
      ["kill", "restart"].includes(kind) ? "main" : ""
    } onClick=${choose}>${label}</button>`;
  };
  return html`
    <div class="menu" ref=${menu} role="group" aria-label=${`Actions for ${name}`}>
      ${state === "dead" ? item(`Restart ${name}`, "restart") : item(`Kill ${name}`, "kill")}
      ${state === "up" && item("Pause", "pause")}
      ${state === "paused" && item("Resume", "resume")}
      ${isCutOff ? item("Heal", "heal") : item("Isolate", "cut")}
      ${item("Wipe", "wipe")}
      ${item("Remove", "remove")}
    </div>
  `;
}

export function AnyKey({ act }) {
  const [call, setCall] = useState({ who: "Ann", key: "visits", value: "1" });
  const field = (label, name) => html`
    <label>
      <small>${label}</small>
      <input value=${call[name]} maxlength=${MAX_TEXT} autocapitalize="off"
        onInput=${({ target }) => setCall({ ...call, [name]: target.value })} />
    </label>
  `;
  const button = (label) =>
    html`<button disabled=${call.key === ""} value=${label.toLowerCase()}>${label}</button>`;
  const onSubmit = (event) => {
    event.preventDefault();
    act({ kind: event.submitter.value, ...call });
    // Scroll to the result, which on a phone appears far above this form.
    document.querySelector(".headline").scrollIntoView({ block: "nearest" });
  };
  return html`
    <form onSubmit=${onSubmit}>
      <div class="fields">
        <${Choice} label="Shopper" options=${SHOPPERS} value=${call.who}
          onChoose=${(who) => setCall({ ...call, who })} />
        ${field("Key", "key")}${field("Value", "value")}
      </div>
      <div class="row">${["Put", "Get", "Delete", "Increment"].map(button)}</div>
    </form>
  `;
}

function drawSetting(letter, meaning, value, length, onChoose) {
  const choose = (chosen) => {
    if (chosen !== value) onChoose(chosen);
  };
  return html`
    <div class="setting">
      <b>${letter}</b><span>${meaning}</span>
      <${Choice} label=${letter} options=${Array.from({ length }, (_, index) => index + 1)} value=${value}
        onChoose=${choose} />
    </div>
  `;
}

export function Quorums({ n, r, w, act }) {
  return html`
    <div class="quorums">
      ${drawSetting("R", "nodes must answer a read", r, n, (r) => act({ kind: "quorum", r, w }))}
      ${drawSetting("W", "nodes must store a write", w, n, (w) => act({ kind: "quorum", r, w }))}
    </div>
  `;
}

export function Copies({ n, onChoose }) {
  return drawSetting("N", "replicas of each key (starts over)", n, MAX_N, onChoose);
}

/** These buttons are placed near the ring, so that their effect is visible on a phone without scrolling. */
export function ClusterButtons({ nodes, act }) {
  const heal = html`<button class="heal" onClick=${() => act({ kind: "heal" })}>Heal the network</button>`;
  const add = () => act({ kind: "add" });
  return html`
    <p class="row">
      <button disabled=${nodes.length === NODES.length} onClick=${add}>Add a node</button>
      ${nodes.some(({ isCutOff }) => isCutOff) && heal}
    </p>
  `;
}

export function AntiEntropySwitch({ isOn, act }) {
  const onSwitch = (isOn) => act({ kind: "antiEntropy", isOn });
  return html`<${Switch} label="Anti-entropy repairs differences" ...${{ isOn, onSwitch }} />`;
}
