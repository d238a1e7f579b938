/** The first part of the page: whether all is well, and if not, what is wrong and what to do. */

import { html, useState } from "./preact.js";
import { groupProblems, isOwn, named } from "./advice.js";
import { ask, urlOf } from "./api.js";
import { Action, useEscape } from "./controls.js";
import { copiesInWords, Mark } from "./ring.js";
import { NO_VERDICT, otherDashboards, whyOld } from "./source.js";
import { clock, counted, duration, sentence, size } from "./words.js";

const HEADINGS = { healthy: "Healthy", degraded: "Degraded", failing: "Failing" };
const MEANINGS = {
  degraded: "Requests are served, but something needs attention.",
  failing: "Requests are failing.",
};

/** The symbols differ in shape, not only in colour. */
const SHAPES = {
  healthy: "M10 1a9 9 0 1 0 0 18a9 9 0 1 0 0-18Zm-4.5 9.2l3 3l6-6.4",
  degraded: "M10 1.5L19 18H1ZM10 7v5.5M10 14.6v1",
  failing: "M6.3 1h7.4L19 6.3v7.4L13.7 19H6.3L1 13.7V6.3ZM6.8 6.8l6.4 6.4M13.2 6.8l-6.4 6.4",
  unknown: "M10 1a9 9 0 1 0 0 18a9 9 0 1 0 0-18ZM7.3 7.7a2.7 2.7 0 1 1 2.7 2.7v1.2M10 14.6v.1",
};

/** Returns the word for the state of the cluster. There is none unless the overview is current. */
export function verdictOf({ severity }, { phase }) {
  return NO_VERDICT[phase] ?? HEADINGS[severity];
}

export function Severity({ severity }) {
  return html`
    <svg class=${`severity ${severity}`} viewBox="0 0 20 20" aria-hidden="true">
      <path d=${SHAPES[severity]} />
    </svg>
  `;
}

/** The commands in a problem's advice that the dashboard can run itself. They are shown as buttons. */
const ACTIONS = [
  {
    pattern: /^denamo force-remove --machine "?([^\s"]+)/,
    label: "Plan the machine's removal",
    plan: "force-remove",
    isMachine: true,
  },
  { pattern: /^denamo force-remove "?([^\s"]+)/, label: "Plan its removal", plan: "force-remove" },
  { pattern: /^denamo cancel\b/, label: "Cancel the change", path: "members/cancel" },
  { pattern: /^denamo restore-votes\b/, label: "Restore their votes", path: "members/restore-votes" },
];

/** Returns the action for a command; null if it can only be typed. */
export function actionOf(command) {
  for (const { pattern, ...action } of ACTIONS) {
    const match = pattern.exec(command);
    if (match !== null) return { ...action, member: match[1] ?? null };
  }
  return null;
}

/** How many kinds of problems are shown until the user expands the list. */
const FEW = 3;

/** `onPlan` is false if the user cannot make changes. The report then shows commands instead of buttons. */
export function HealthReport({ overview, source, asOf, ring, marks, onPlan }) {
  const { severity, problems, members, change, sample: { atMs: nowMs } } = overview;
  const away = new Set(members.filter(({ liveness }) => liveness !== "alive").map(({ id }) => id));
  const markOf = new Map(members.map(({ id, address }) => [address, marks.get(id)]));
  const [shown, more] = useFew(groupProblems(problems, [...markOf.keys()]), FEW, "problem");
  const alive = members.length - away.size;
  const lead = asOf
    ? `${whyOld(source)} The state of the cluster is unknown. At ${asOf}, it was ${severity}.`
    : stateInWords(overview, ring, away);
  return html`
    <section class="health" aria-labelledby="health">
      <h1 id="health" aria-live="polite"><${Severity} severity=${asOf ? "unknown" : severity} />
        ${verdictOf(overview, source)}</h1>
      <p class="lead">${lead}</p>
      ${["lost", "left"].includes(source.phase) && html`<${OtherDashboards} overview=${overview} />`}
      ${change && source.phase !== "left" &&
        html`<${Change} ...${{ change, members }} canCancel=${Boolean(onPlan)} />`}
      ${!change && html`<${Staged} members=${members} />`}
      <ol class="problems">
        ${shown.map((group) =>
          html`<${Group} key=${group.problems[0].code} ...${{ group, nowMs, alive, markOf, onPlan }} />`
        )}
      </ol>
      ${more}
    </section>
  `;
}

export function hasCurrentReport({ summary, overdueMs }) {
  return summary !== null && overdueMs === undefined;
}

function stateInWords({ severity, members }, ring, away) {
  const all = members.length;
  const alive = all === 1 ? "The only member is alive." : `All ${all} members are alive.`;
  const silent = members.filter((member) => !away.has(member.id) && !hasCurrentReport(member))
    .map(({ address }) => address);
  return [
    MEANINGS[severity] ?? (away.size === 0 && alive),
    ring !== null && copiesInWords(ring, away),
    silent.length > 0 && `There is no current report from ${named(silent)}.`,
  ].filter(Boolean).join(" ");
}

function OtherDashboards({ overview }) {
  const ways = otherDashboards(overview, urlOf(""));
  const links = ways.filter(({ link }) => link);
  // One tunnel for each machine is enough.
  const tunnels = new Map(ways.flatMap(({ tunnel }) => tunnel ? [[tunnel.split(" ").at(-1), tunnel]] : []));
  return html`
    ${links.length > 0 && html`
      <p class="others">Other members also serve this dashboard:
        ${links.map(({ address, link }) => html`<a key=${address} href=${link}>${address}</a>`)}</p>
    `}
    ${tunnels.size > 0 && html`
      <p class="others">Other members also serve this dashboard. Close your tunnel, and open one of these:
        ${[...tunnels.values()].map((tunnel) => html`<${Command} key=${tunnel} text=${tunnel} />`)}</p>
    `}
  `;
}

/** Cuts a list to its first `few` items. Returns the items to show, and a button that shows all or cuts again. */
export function useFew(items, few, noun) {
  const [isWhole, setWhole] = useState(false);
  useEscape(isWhole, () => setWhole(false));
  const button = html`<button class="plain more" onClick=${() => setWhole(!isWhole)}>
    ${isWhole ? `Show only ${few}` : `Show all ${counted(items.length, noun)}`}</button>`;
  return [isWhole ? items : items.slice(0, few), items.length > few && button];
}

/** Shows all problems of one kind as one line. Details and advice are collapsed, so that the members stay visible. */
function Group({ group: { problems, message, steps }, nowMs, alive, markOf, onPlan }) {
  const [first] = problems;
  const forMs = Math.max(...problems.map(({ forMs }) => forMs));
  const textOf = (problem, message = problem.message) =>
    `${isOwn(problem) && alive > 1 ? `${named(problem.by)}: ` : ""}${sentence(message)}`;
  const reporters = [...new Set(problems.flatMap(({ by }) => by))];
  const others = message === null ? problems.slice(1) : [];
  const heading = html`
    <${Severity} severity=${first.severity} />
    <div>
      <h2>${textOf(first, message ?? first.message)}</h2>
      <p class="since">For ${duration(forMs)}, since ${clock(nowMs - forMs)}.
        ${!isOwn(first) && reporters.length < alive && ` Reported only by ${named(reporters)}.`}
        ${others.length > 0 && ` ${others.length} more like this.`}</p>
    </div>
  `;
  if (steps.length + others.length === 0) {
    return html`
      <li>
        <div class="problem">${heading}</div>
      </li>
    `;
  }
  return html`
    <li>
      <details>
        <summary class="problem">${heading}
        <span class="fold">${steps.length > 0 ? "What to do" : "Details"}</span></summary>
        <ul class="help">
        ${others.map((problem) => html`<li>${textOf(problem)}</li>`)}
        ${steps.map(({ purpose, commands }) => html`
          <li key=${purpose}>${sentence(purpose).replace(/\.$/, ":")}
            ${commands.map(({ command, subject }) => html`
              <p key=${`${subject} ${command}`}>
                ${problems.length > 1 &&
                  html`<${Subject} address=${subject} mark=${markOf.get(subject)} />`}
                <${Help} ...${{ command, onPlan }} /></p>
            `)}</li>
        `)}
      </ul>
      </details>
    </li>
  `;
}

/** Shows which member a command applies to: by its letter, or by its address in a cluster too large for letters. */
function Subject({ address, mark }) {
  return mark?.letter
    ? html`<span title=${address}><${Mark} mark=${mark} /></span>`
    : html`<code>${address}</code>`;
}

/** Shows a button if the dashboard can run the command, and otherwise the command for the user to type. */
function Help({ command, onPlan }) {
  const action = actionOf(command);
  if (action === null || !onPlan) return html`<${Command} text=${command} />`;
  if (action.plan === undefined) return html`<${Act} ...${action} />`;
  const plan = () => onPlan({ kind: action.plan, member: action.member, isMachine: action.isMachine });
  return html`<button onClick=${plan}>${action.label}</button>`;
}

/** A button that makes a change without showing a plan, and then shows the outcome. */
function Act({ label, path }) {
  const [outcome, setOutcome] = useState("");
  const act = async () => {
    setOutcome("One moment…");
    setOutcome(await ask(path, { method: "POST" }).then(() => "Done.", (error) => sentence(error.message)));
  };
  return html`<${Action} onAct=${act}>${label}<//> <span role="status">${outcome}</span>`;
}

export function Command({ text }) {
  const [isCopied, setCopied] = useState(false);
  // Browsers let a page copy only if it comes from this machine or over HTTPS.
  if (!globalThis.isSecureContext) return html`<span class="command"><code>${text}</code></span>`;
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 2_000);
  };
  return html`<span class="command"><code>${text}</code>
    <button class="plain" onClick=${copy} aria-label=${`Copy: ${text}`}>${
      isCopied ? "Copied" : "Copy"
    }</button></span>`;
}

function Staged({ members }) {
  const staged = members.filter(({ isStaged }) => isStaged).map(({ address }) => address).sort();
  return staged.length > 0 && html`
    <p class="change"><span><strong>Staged, and waiting for a rebalance:</strong> ${named(staged)}.</span>
      <${Command} text="denamo rebalance" /></p>
  `;
}

/** Describes a membership change in words; null if all that remains is to finish its partition moves. */
function describeChange({ joining, leaving, isGone, copying, updates }, members) {
  const nameOf = (id) => members.find((member) => member.id === id)?.address ?? id.slice(0, 8);
  const names = (ids) => named(ids.map(nameOf).sort());
  const verb = leaving.length > 1 ? "are" : "is";
  if (joining.length > 0 && leaving.length > 0) {
    return `${names(joining)} ${verb} replacing ${names(leaving)}`;
  }
  if (joining.length > 0) return `${names(joining)} ${joining.length > 1 ? "join" : "joins"}`;
  if (leaving.length > 0) return `${names(leaving)} ${verb} ${isGone ? "being removed" : "leaving"}`;
  if (copying > 0 || updates !== undefined) return "Rebalancing";
  return null;
}

function describeWorkLeft({ copying, settling, bytesLeft, hintsLeft }) {
  if (copying > 0) return `${counted(copying, "partition")} to copy, about ${size(bytesLeft)}`;
  if (settling > 0) return `${counted(settling, "partition")} being completed`;
  return `${hintsLeft === null ? "hints" : counted(hintsLeft, "hint")} to hand over`;
}

function Change({ change, members, canCancel }) {
  const next = change.queued === undefined ? "" : ` Waiting to join: ${named(change.queued)}.`;
  const what = describeChange(change, members);
  const left = describeWorkLeft(change);
  return html`
    <p class="change"><span><strong>${what ?? "Finishing moves"}:</strong> ${left}.${next}</span>
      ${what !== null && canCancel && html`<${Act} label="Cancel the change" path="members/cancel" />`}</p>
  `;
}
