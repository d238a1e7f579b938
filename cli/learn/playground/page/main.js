/** The page's outer layout: its three views, and the buttons that affect the whole run. */

import { FIRST_RUN } from "../core/link.ts";
import { Challenges } from "./challenge.js";
import { ClusterView, describeStart } from "./cluster.js";
import { html, render, useEffect, useState, watchKeyboard } from "./dashboard.js";
import { Experiments } from "./experiments.js";
import { Choice } from "./parts.js";
import { Session } from "./session.js";

/** The place of each tab. */
const TABS = { Playground: {}, Challenges: { view: "challenges" }, Experiments: { view: "experiments" } };
const ICON = document.querySelector("link[rel=icon]").href;

function Page({ session }) {
  const { place, run } = session;
  const tab = Object.keys(TABS).find((name) => TABS[name].view === place.view) ?? "Playground";
  useEffect(() => void scrollTo(0, 0), [tab, place.experiment, run.challenge]);
  const onStart = (challenge) => session.start({ challenge, n: FIRST_RUN.n });
  const playground = session.view
    ? html`<${ClusterView} ...${{ session, onStart }} />`
    : html`<main class="starting" aria-busy=${session.pending > 0}>${
      session.pending > 0 && describeStart(session)
    }</main>`;
  return html`
    <header class="top">
      <strong><img src=${ICON} alt="" />denamo</strong>
      <${Choice} className="tabs" label="Views" options=${Object.keys(TABS)} value=${tab}
        onChoose=${(name) => session.go(TABS[name])} />
      ${tab === "Playground" && html`<${RunButtons} session=${session} />`}
    </header>
    ${session.problem && html`<p class="problem" role="alert">${session.problem}</p>`}
    ${tab === "Playground" && playground}
    ${tab === "Challenges" && html`<${Challenges} onStart=${onStart} />`}
    ${tab === "Experiments" && html`<${Experiments} session=${session} />`}
  `;
}

function RunButtons({ session }) {
  const [copied, setCopied] = useState(null);
  const isEmpty = session.run.actions.length === 0;
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(location.href);
      setCopied(session.run);
    } catch {
      prompt("This link replays your run:", location.href);
    }
  };
  return html`
    <div class="run">
      <button class="plain" disabled=${isEmpty} onClick=${() => session.undo()}>Undo</button>
      <button class="plain" disabled=${isEmpty} onClick=${() => session.start()}>Start over</button>
      <button class="plain" onClick=${copy}>${copied === session.run ? "Copied" : "Copy link"}</button>
    </div>
  `;
}

const page = document.getElementById("page");
const session = new Session(() => render(html`<${Page} session=${session} />`, page));
watchKeyboard(page, "[tabindex='-1']");
addEventListener("hashchange", () => session.openLink());
session.openLink();
