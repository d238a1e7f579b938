/** The main view: a headline, the ring between the two shoppers, and collapsible detail panels next to it. */

import { SHOPPERS } from "../core/actions.ts";
import { CART } from "../core/cart.ts";
import { CHALLENGES } from "../core/challenges.ts";
import { describeFlights } from "../core/sentences.ts";
import { ChallengeCard, NextGoal } from "./challenge.js";
import { AntiEntropySwitch, AnyKey, ClusterButtons, Copies, NodeMenu, Quorums, Shopper } from "./controls.js";
import { counted, html, useEscape, useRef, useState } from "./dashboard.js";
import { MerkleTrees, Replicas, SupervisionTree } from "./insides.js";
import { clip, Select } from "./parts.js";
import { Transport, usePlayer } from "./player.js";
import { Stage } from "./stage.js";

const PAPER = "https://www.allthingsdistributed.com/files/amazon-dynamo-sosp2007.pdf";

/** The guided tour. The page suggests the next step for as long as the visitor has followed all earlier ones. */
const TOUR = [
  {
    who: "Ann",
    kind: "put",
    value: "milk, bread",
    text: "Click “Add bread”, and watch Ann’s write travel through the cluster.",
  },
  {
    who: "Bob",
    kind: "put",
    value: "milk, apple",
    text: "Bob has not seen the bread. What if he adds an apple now?",
  },
  { who: "Ann", kind: "get", text: "Let Ann read the cart." },
  { who: "Ann", kind: "put", text: "Let Ann merge the two carts." },
  { text: "Now kill an owner and keep shopping, or try the challenges." },
];

function suggest({ challenge, actions }) {
  const isFollowed = actions.every((action, index) => {
    const { who, kind, value = action.value } = TOUR[index] ?? {};
    return action.key === CART && action.who === who && action.kind === kind && action.value === value;
  });
  return challenge === null && isFollowed ? TOUR[actions.length] : undefined;
}

/** The node whose menu is open. Closing the menu, also with Escape, returns the focus to the node. */
function useSelection() {
  const [selected, onSelect] = useState(null);
  const onClose = () => {
    document.querySelector(".ring [aria-expanded=true]")?.focus({ preventScroll: true });
    onSelect(null);
  };
  useEscape(selected !== null, onClose);
  return { selected, onSelect, onClose };
}

export function ClusterView({ session, onStart }) {
  const { view, run, act } = session;
  const player = usePlayer(session.beats);
  const { selected, onSelect, onClose } = useSelection();
  // Show the result of an action only after its animation has finished.
  const settled = useRef(view);
  if (!player.beat) settled.current = view;
  const { carts, story } = settled.current;
  const { snapshot } = player.beat ?? view;
  const node = snapshot.nodes.find(({ name }) => name === selected);
  const challenge = CHALLENGES.find(({ name }) => name === run.challenge);
  const reached = challenge?.goals.map((_, index) =>
    session.replayed === null && Boolean(settled.current.reached[index])
  );
  const tip = player.beat || session.pending > 0 ? undefined : suggest(run);
  const drawShopper = (who) => {
    const suggested = tip?.who === who && tip.kind;
    return html`<${Shopper} ...${{ who, view, suggested, act }} seen=${carts[who]} />`;
  };
  return html`
    <main class="cluster" aria-busy=${session.pending > 0} data-trace-hash=${view.traceHash}>
      ${challenge && html`<${NextGoal} ...${{ challenge, reached }} />`}
      <div class="scene">
        <${Headline} ...${{ session, challenge, tip, player }} />
        ${SHOPPERS.map(drawShopper)}
        <div class="stage">
          <${Stage} ...${{ snapshot, view, player, onSelect }} selected=${node?.name} />
          ${node && html`<${NodeMenu} ...${{ node, act, onClose }} />`}
        </div>
        <${Transport} ...${{ player, act }} atMs=${snapshot.atMs}>
          <${ClusterButtons} nodes=${snapshot.nodes} act=${act} />
        <//>
      </div>
      <aside>
        <${About} />
        ${challenge &&
          html`<${ChallengeCard} ...${{ challenge, reached, onStart }} />`}
        ${node && html`<${SupervisionTree} ...${{ node, act, onClose }} />`}
        <${Details} ...${{ session, snapshot, story }} />
      </aside>
    </main>
  `;
}

/** Links to the manual only in the documentation site's build. The standalone HTML file has no manual next to it. */
function About() {
  const manual = document.querySelector("link[rel=help]")?.href;
  return html`
    <p class="about">
      <b>Dynamo</b> is Amazon’s key-value store that keeps accepting writes when machines fail.
      ${" "}Read <a href=${PAPER}>the paper</a>${manual && html`, or <a href=${manual}>denamo’s manual</a>`}.
    </p>
  `;
}

export function describeStart({ replayed, run: { actions } }) {
  return replayed > 0 ? `Replaying action ${replayed} of ${actions.length} …` : "Starting the nodes …";
}

function Headline({ session, challenge, tip, player: { beat, isPaused, showsBackground } }) {
  const last = session.view.story.at(-1);
  const draw = (className, text, more) => html`
    <div class=${`headline ${className}`} aria-live=${beat && !isPaused ? "off" : "polite"}>
      <h1 tabindex="-1">${text.replaceAll(" = ", "\u00a0=\u00a0")}</h1>${more && html`<p>${more}</p>`}
    </div>
  `;
  if (session.replayed !== null) return draw("quiet", describeStart(session));
  if (beat) {
    const text = describeFlights(beat.flights) || "An actor has crashed …";
    return draw("quiet", text, isPaused && "Paused. Continue with Step or Play.");
  }
  if (challenge && session.view.snapshot.key !== CART) {
    const showCart = () => session.act({ kind: "show", key: CART });
    const note =
      html`The goals are about the cart. <button class="plain" onClick=${showCart}>Show the cart</button>`;
    return draw(last.tone, last.text, note);
  }
  const advice = showsBackground ? "Let time pass to see the gossip." : tip?.text;
  if (last) return draw(last.tone, last.text, advice);
  if (challenge) return draw("", challenge.intro, advice);
  return draw("welcome", "Break a real Dynamo", advice ?? TOUR[0].text);
}

function Details({ session, snapshot, story }) {
  const { view: { keys, controls }, run, act } = session;
  // The view lags behind while the worker is busy, so the controls show the visitor's latest choices.
  const latest = (kind) => run.actions.findLast((action) => action.kind === kind);
  const { n } = controls;
  const quorum = latest("quorum") ?? controls;
  const [r, w] = [Math.min(quorum.r, n), Math.min(quorum.w, n)];
  const hasAntiEntropy = latest("antiEntropy")?.isOn ?? controls.hasAntiEntropy;
  const showKey = (key) => act({ kind: "show", key });
  const cluster = session.run.challenge === null
    ? Copies({ n, onChoose: (n) => session.start({ n }) })
    : html`<p class="quiet">Leave the challenge to change N.</p>`;
  const chooser = Select({ label: "Key to show", options: keys, value: snapshot.key, onChoose: showKey });
  const replicas = html`${keys.length > 1 && chooser}<${Replicas} snapshot=${snapshot} />`;
  const trees = html`
    <${AntiEntropySwitch} isOn=${hasAntiEntropy} act=${act} />
    <${MerkleTrees} snapshot=${snapshot} />
  `;
  const sentences = story.map(({ text, tone }) => html`<li class=${tone}>${text}</li>`).reverse();
  return html`
    <div class="folds">
      <${Quorums} ...${{ n, r, w, act }} />
      ${fold("Cluster", `each key has N = ${counted(n, "owner")}`, cluster)}
      ${fold("Replicas", `of “${clip(snapshot.key, 16)}”`, replicas, { isOpen: true })}
      ${fold("Merkle trees", `anti-entropy is ${hasAntiEntropy ? "on" : "off"}`, trees)}
      ${fold("Your own keys", "and counters", html`<${AnyKey} act=${act} />`)}
      ${fold("History", story.length || "empty", html`<ol class="story" reversed>${sentences}</ol>`)}
      <small>This is not a mock-up: denamo’s own code runs in this page, on a simulated network, clock and disk.</small>
    </div>
  `;
}

/** A collapsible panel. Opening one closes the others, because their `<details>` elements share a name. */
function fold(title, note, content, { isOpen = false } = {}) {
  return html`
    <details class="fold" name="fold" open=${isOpen}>
      <summary><h2>${title}</h2><small>${note}</small></summary>
      <div>${content}</div>
    </details>
  `;
}
