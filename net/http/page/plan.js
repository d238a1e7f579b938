/** The panel that plans a membership change. Nothing changes until the user has confirmed the plan. */

import { html, useEffect, useRef, useState } from "./preact.js";
import { ask } from "./api.js";
import { Action, useEscape, usePanelFocus } from "./controls.js";
import { Command } from "./health.js";
import { counted, duration, sentence, size } from "./words.js";

/** The beginning of a warning that says why the node would refuse the change. */
const OBSTACLE = "not possible right now";

/** The kinds of membership change. `act` is the label of the button that commits the change. */
const KINDS = {
  "join": { act: "Join the cluster" },
  "leave": {
    name: "Leave the cluster",
    meaning: "It transfers its data to the other members, and then exits.",
    act: "Leave the cluster",
  },
  "replace": {
    name: "Replace it",
    meaning: "An empty node takes its place. The other members backfill the new node.",
    act: "Replace it",
  },
  "force-remove": {
    name: "Remove it",
    meaning: "Only if it will not come back. Its partitions are re-replicated from the other members.",
    act: "Remove it",
  },
};

/** Returns why the node would refuse a change for which it nevertheless shows a plan; otherwise null. */
function whyRefused({ kind, member }, address, members, preview) {
  const memberAt = (wanted) => members.find(({ address }) => address === wanted);
  if (preview?.isMember || (kind === "join" && memberAt(address))) return `${address} is already a member`;
  if (kind === "force-remove" && memberAt(member)?.liveness === "alive") {
    return `${member} is alive, so it cannot be removed. Let it leave the cluster instead`;
  }
  return null;
}

/** `plan` has the `kind` of change and its `member`, and `seen` once the node has sent its preview. */
export function Plan({ plan, overview: { members, emptyNode }, onPlan }) {
  const { kind, member, isMachine, seen } = plan;
  const [typed, setTyped] = useState("");
  const [error, setError] = useState("");
  const panel = usePanelFocus();
  const address = typed.trim();
  const needsNode = kind === "join" || kind === "replace";
  const query = new URLSearchParams({
    ...member && { [isMachine ? "machine" : "node"]: member },
    ...needsNode && { address },
  });
  const path = `members/${kind}?${query}`;
  /** The path of the latest request for a plan; null after the panel was closed. Older answers are dropped. */
  const latest = useRef(null);
  latest.current = path;
  const onAddress = ({ target }) => {
    setTyped(target.value);
    setError("");
    // The plan that is shown is for another address, so it must not be committed.
    onPlan({ kind, member });
  };
  const refuse = (message) => {
    if (latest.current !== path) return;
    setError(sentence(message));
    if (seen) onPlan({ kind, member, isMachine });
  };
  const loadPreview = async () => {
    try {
      const preview = whyRefused(plan, address, members) === null ? await ask(path) : null;
      const why = whyRefused(plan, address, members, preview);
      if (why !== null) return refuse(why);
      if (latest.current !== path) return;
      setError("");
      onPlan({ ...plan, seen: { ...preview, flows: flowsOf(preview.transfers) } });
    } catch ({ message }) {
      refuse(message);
    }
  };
  const commit = async () => {
    try {
      await ask(`${path}&epoch=${seen.epoch}${seen.isRisky ? "&confirmed=true" : ""}`, { method: "POST" });
      if (latest.current === path) onPlan(null);
    } catch (error) {
      if (error.code === "outdated-plan") await loadPreview();
      if (error.code === "unconfirmed" && latest.current === path) {
        onPlan({ ...plan, seen: { ...seen, isRisky: true } });
      }
      setError(sentence(error.message));
    }
  };
  useEscape(true, () => onPlan(null));
  useEffect(() => () => {
    latest.current = null;
  }, []);
  useEffect(() => setError(""), [kind]);
  useEffect(() => {
    if (!needsNode && !seen) loadPreview();
  }, [plan]);
  // Whether a change is possible depends on which members are alive.
  useEffect(() => {
    if (seen || error) loadPreview();
  }, [members.map(({ liveness }) => liveness).join()]);
  const isPossible = seen?.warnings.every((warning) => !warning.startsWith(OBSTACLE));
  const act = seen?.isRisky ? "Accept the risk, and continue" : KINDS[kind].act;
  const title = kind === "join"
    ? "Add a member"
    : `${isMachine ? "Remove all members on" : "Change"} ${member}`;
  const onSubmit = (event) => {
    event.preventDefault();
    loadPreview();
  };
  return html`
    <section class="plan" aria-labelledby="plan" ref=${panel}>
      <h3 id="plan">${title}</h3>
      ${kind !== "join" && !isMachine && html`
        <fieldset><legend>Choose an action</legend>
          ${Object.entries(KINDS).filter(([, { name }]) => name).map(([choice, { name, meaning }]) => html`
            <label><input type="radio" name="kind" checked=${choice === kind}
              onChange=${() =>
                onPlan({ kind: choice, member })} /> <span><b>${name}.</b> ${meaning}</span></label>
          `)}
        </fieldset>
      `}
      ${needsNode && html`
        <p>First ${emptyNode.help.purpose}: <${Command} text=${emptyNode.help.command} /></p>
        <form onSubmit=${onSubmit}>
          <label>Address of the empty node
            <input required value=${typed} placeholder=${emptyNode.address}
              onInput=${onAddress} /></label>
          <button>Show the plan</button>
        </form>
      `}
      <div role="status">
        ${error && html`<p class="error">${error}</p>`}
        ${seen && html`<${Seen} seen=${seen} />`}
      </div>
      <footer>
        ${isPossible && html`<${Action} class="main" onAct=${commit}>${act}<//>`}
        <button onClick=${() => onPlan(null)}>Discard the plan</button>
      </footer>
    </section>
  `;
}

function Seen({ seen: { transfers, bytes, estimateMs, members, warnings } }) {
  const copies = transfers.length === 0
    ? "Nothing has to be copied."
    : `${counted(transfers.length, "partition")} will be copied, as the ring shows: about ${
      size(bytes)
    }, in about ${duration(estimateMs)}.`;
  return html`
    <p>${copies} The cluster will then have ${counted(members, "member")}.</p>
    ${warnings.map((warning) => html`<p class="warning">${sentence(warning)}</p>`)}
  `;
}

/** Count the transfers between each pair of members. */
function flowsOf(transfers) {
  const pairs = Map.groupBy(transfers, ({ from, to }) => `${from} ${to}`);
  return [...pairs.values()].map((some) => ({ ...some[0], partitions: some.length }));
}
