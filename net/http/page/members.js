/** The members, and the plans to change them. */

import { html, useEffect, useRef, useState } from "./preact.js";
import { ask } from "./api.js";
import { Mark } from "./ring.js";
import { compare } from "./ring_shape.js";
import { Command, useFew } from "./health.js";
import { counted, duration, number, sentence, size } from "./words.js";

/** How many members are shown at first. */
const FEW = 12;
/** A disk that is fuller than this gets the colour of a warning. */
const FULL_SHARE = 0.85;
const STATES = { alive: "alive", suspect: "does not answer", down: "down" };

/** The columns with figures. `figure` returns a member's number, and `text` formats it. */
const COLUMNS = [
  { name: "Keys", meaning: "Number of keys stored", figure: ({ summary }) => summary.keys, text: number },
  {
    name: "Data",
    meaning: "Size of the data on disk",
    figure: ({ summary }) => summary.diskBytes,
    text: size,
  },
  {
    name: "Disk",
    meaning: "Disk usage, including other programs",
    figure: ({ summary: { freeBytes, totalBytes } }) => totalBytes ? 1 - freeBytes / totalBytes : null,
    text: (share, { freeBytes, totalBytes }) =>
      html`
        <span class=${share > FULL_SHARE ? "disk warning" : "disk"} title=${`${size(freeBytes)} free`}>
          <span class="gauge"><span style=${{ width: `${100 * share}%` }} /></span>
          ${Math.round(100 * share)} % <small>of ${size(totalBytes)}</small></span>
      `,
  },
  {
    name: "Requests/s",
    meaning: "Client requests per second",
    figure: ({ rates }) => rates && rates.reads + rates.writes + rates.failures,
    text: number,
  },
  {
    name: "Latency",
    meaning: "99th percentile (p99) of request latency",
    figure: ({ summary }) => summary.p99Ms,
    text: duration,
  },
  {
    name: "In sync",
    meaning: "When all its partitions last matched the other replicas",
    figure: ({ summary }) => summary.oldestComparedMs,
    text: (ms) => `${duration(ms)} ago`,
  },
  {
    name: "CPU",
    meaning: "CPU usage, as a percentage of one core",
    figure: ({ rates }) => rates && rates.cpu,
    text: (share) => `${Math.round(100 * share)} %`,
  },
  { name: "Memory", meaning: "Memory in use", figure: ({ summary }) => summary.residentBytes, text: size },
];

function figureOf(member, column) {
  return member.summary === null ? null : COLUMNS[column].figure(member);
}

export function Members({ overview, marks, pointed, onPoint, plan, onPlan }) {
  const { members, node } = overview;
  const [order, setOrder] = useState({ column: null, isUp: false });
  const [wanted, setWanted] = useState("");
  const found = members.filter(({ address, zone }) => `${address} ${zone}`.includes(wanted.trim()));
  const [shown, more] = useFew(sort(found, order), FEW, "member");
  const version = members.find(({ id }) => id === node)?.summary?.version;
  const sortBy = (column) => setOrder({ column, isUp: order.column === column && !order.isUp });
  return html`
    <section class="members" aria-labelledby="members">
      <header>
        <h2 id="members">Members</h2>
        ${members.length > FEW && html`
          <input type="search" placeholder="Address or zone" value=${wanted}
            aria-label="Show only members with this address or zone" onInput=${({ target }) =>
              setWanted(target.value)} />
        `}
        <button onClick=${() => onPlan({ kind: "join", member: null })}>Add a member</button>
      </header>
      ${plan && html`<${Plan} key=${plan.member} ...${{ plan, emptyNode: overview.emptyNode, onPlan }} />`}
      <table>
        <thead><tr>
          <th scope="col">Member</th><th scope="col">State</th>
          ${COLUMNS.map(({ name, meaning }, column) =>
            html`
              <th scope="col" class="figure" title=${meaning}
                aria-sort=${order.column !== column ? "none" : order.isUp ? "ascending" : "descending"}>
                <button class="plain" onClick=${() => sortBy(column)}>${name}</button></th>
            `
          )}
          <td></td>
        </tr></thead>
        <tbody>
          ${shown.map((member) =>
            html`
              <${Row} key=${member.id} mark=${marks.get(member.id)}
                ...${{ member, version, pointed, onPoint, onPlan }} />
            `
          )}
        </tbody>
      </table>
      ${found.length === 0 && html`<p>No member has “${wanted}” in its address or zone.</p>`}
      ${more}
    </section>
  `;
}

/** Sorts by the chosen column. If none is chosen, members that are suspect or down come first. */
function sort(members, { column, isUp }) {
  const valueOf = (member) => figureOf(member, column) ?? -1;
  const isAway = ({ liveness }) => liveness === "alive" ? 0 : 1;
  return members.toSorted((a, b) =>
    column === null ? isAway(b) - isAway(a) || compare(a, b) : (isUp ? 1 : -1) * (valueOf(a) - valueOf(b))
  );
}

/** One member's row. `version` is that of the node that served the page; a different version is highlighted. */
function Row({ member, mark, version, pointed, onPoint, onPlan }) {
  const { id, address, zone, liveness, silentMs, summary } = member;
  const isAway = liveness !== "alive";
  const tone = version && summary?.version !== version ? "warning" : "";
  return html`
    <tr class=${pointed === id ? "pointed" : ""} onPointerEnter=${() => onPoint(id)} onPointerLeave=${() =>
      onPoint(null)}>
      <th scope="row"><${Mark} mark=${mark} isAway=${isAway} /> <span class="address">${address}</span>
        <small class="details">zone ${zone}${summary &&
          html`, <span class=${tone}>v${summary.version}</span>`}
        </small></th>
      <td class=${`state ${liveness}`} colspan=${summary ? 1 : 1 + COLUMNS.length}>${STATES[liveness]}
        ${member.isStaged && html`<small> (staged)</small>`}
        ${isAway && html`<small> for ${duration(silentMs)}</small>`}</td>
      ${summary && COLUMNS.map(({ name, text }, column) => {
        const figure = figureOf(member, column);
        const style = figure === null ? "figure unknown" : "figure";
        return html`<td class=${style} data-name=${name}>${figure !== null && text(figure, summary)}</td>`;
      })}
      <td class="act"><button class="plain" aria-label=${`Change ${address}`}
        onFocus=${() => onPoint(id)} onBlur=${() => onPoint(null)}
        onClick=${() =>
          onPlan({ kind: isAway ? "force-remove" : "leave", member: address })}>Change</button></td>
    </tr>
  `;
}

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

/** The panel that plans a membership change. Nothing changes until the user has confirmed the plan. */
function Plan({ plan, emptyNode, onPlan }) {
  const { kind, member, isMachine, seen } = plan;
  const [address, setAddress] = useState("");
  const [error, setError] = useState("");
  const heading = useRef(null);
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
    setAddress(target.value);
    // The plan that is shown is for another address, so it must not be committed.
    onPlan({ kind, member });
  };
  const loadPreview = async () => {
    setError("");
    try {
      const preview = await ask(path);
      if (latest.current === path) {
        onPlan({ ...plan, seen: { ...preview, flows: flowsOf(preview.transfers) } });
      }
    } catch (error) {
      setError(sentence(error.message));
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
  useEffect(() => {
    heading.current.focus();
    return () => {
      latest.current = null;
    };
  }, []);
  useEffect(() => {
    setError("");
    if (!needsNode) loadPreview();
  }, [kind]);
  const act = seen?.isRisky ? "Accept the risk, and continue" : KINDS[kind].act;
  const title = kind === "join"
    ? "Add a member"
    : `${isMachine ? "Remove all members on" : "Change"} ${member}`;
  const onSubmit = (event) => {
    event.preventDefault();
    loadPreview();
  };
  return html`
    <section class="plan" aria-labelledby="plan">
      <h3 id="plan" tabindex="-1" ref=${heading}>${title}</h3>
      ${kind === "join"
        ? html`<p>First ${emptyNode.help.purpose}: <${Command} text=${emptyNode.help.command} /></p>`
        : !isMachine && html`
          <fieldset><legend>Choose an action</legend>
            ${Object.entries(KINDS).filter(([, { name }]) => name).map(([choice, { name, meaning }]) =>
              html`
                <label><input type="radio" name="kind" checked=${choice === kind}
                  onChange=${() =>
                    onPlan({ kind: choice, member })} /> <span><b>${name}.</b> ${meaning}</span></label>
              `
            )}
          </fieldset>
        `}
      ${needsNode && html`
        <form onSubmit=${onSubmit}>
          <label>Address of the empty node
            <input required value=${address} placeholder=${emptyNode.address}
              onInput=${onAddress} /></label>
          <button>Show the plan</button>
        </form>
      `}
      <div role="status">
        ${error && html`<p class="error">${error}</p>`}
        ${seen && html`<${Seen} seen=${seen} />`}
      </div>
      <footer>
        ${seen && html`<button class="main" onClick=${commit}>${act}</button>`}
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
