/** Shows what each replica of a key holds. */

import { html } from "./preact.js";
import { Mark } from "./ring.js";
import { counted, size } from "./words.js";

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

function isDeletedAt({ siblings }) {
  return siblings.length > 0 && siblings.every(({ tombstone }) => tombstone);
}

/** Sums up the replicas in a sentence or two. A replica that gave no definite answer is no evidence for anything. */
export function replicasInWords(replicas) {
  if (replicas.every(({ answer }) => answer === "silent")) return "No replica answered.";
  const known = replicas.filter(({ answer }) => answer === "found" || answer === "missing");
  if (known.length === 0) return "No replica can tell whether it has this key.";
  const holders = known.filter(({ answer }) => answer === "found");
  const unknown = replicas.length - known.length;
  const rest = unknown === 0 ? "" : ` Nothing is known about ${counted(unknown, "replica")}.`;
  const share = (some) => `${some.length} of ${counted(replicas.length, "replica")}`;
  const verb = (some) => some.length === 1 ? "has" : "have";
  if (holders.length === 0) {
    if (unknown === 0) return "No replica has this key.";
    return `${share(known)} ${known.length === 1 ? "does" : "do"} not have this key.${rest}`;
  }
  if (!holders.every(isDeletedAt)) return `${share(holders)} ${verb(holders)} it.${rest}`;
  return unknown === 0 ? "This key was deleted." : `${share(holders)} ${verb(holders)} a tombstone.${rest}`;
}

export function Replicas({ place: { partition, replicas }, marks, onPoint }) {
  const fresh = upToDate(replicas);
  return html`
    <p>Partition ${partition}. ${replicasInWords(replicas)}
      ${fresh.includes(false) && " The next read repairs the stale replicas."}</p>
    <ol class="replicas">
      ${replicas.map((replica, index) => html`
        <${Replica} key=${replica.node} isFresh=${fresh[index]} mark=${marks.get(replica.node)}
          ...${{ replica, onPoint }} />
      `)}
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
