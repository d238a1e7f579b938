/** The dashboard: follows the cluster, and puts the parts of the page together. */

import { html, render, useEffect, useLayoutEffect, useMemo, useRef, useState } from "./preact.js";
import { ask, follow } from "./api.js";
import { Charts } from "./charts.js";
import { focusHeading, watchKeyboard } from "./controls.js";
import { extendHistory, NO_HISTORY } from "./history.js";
import { Keys } from "./keys.js";
import { useLookup } from "./lookup.js";
import { Members } from "./members.js";
import { Incompatibilities } from "./incompatibilities.js";
import { marksOf, Ring } from "./ring.js";
import { Slow } from "./slow.js";
import { Banner, Connection, isDisconnected, timeIfOld } from "./source.js";
import { Story } from "./story.js";
import { Top } from "./top.js";
import { HealthReport, verdictOf } from "./health.js";

/** Follows the cluster. Returns the last overview, its `Source`, the history, and the user who has logged in. */
function useCluster() {
  const [cluster, setCluster] = useState(
    { overview: null, source: { phase: "paused" }, history: NO_HISTORY, user: null },
  );
  useEffect(() =>
    follow({
      overview(overview, past) {
        const address = overview.members.find(({ id }) => id === overview.node)?.address;
        setCluster(({ source, history, user }) => ({
          overview,
          source: { phase: "live", address: address ?? source.address ?? "this node", atMs: Date.now() },
          history: extendHistory(history, overview, past),
          user: past === null ? user : past.user ?? null,
        }));
      },
      stop({ phase, cause }) {
        // The page keeps trying after its node has left, because a load balancer may lead to another node.
        setCluster((before) =>
          before.source.phase === "left" ? before : { ...before, source: { ...before.source, phase, cause } }
        );
      },
    }), []);
  return cluster;
}

/** The key discards everything that the page has fetched when the user's permissions change. */
function Dashboard() {
  const cluster = useCluster();
  return html`<${Page} key=${JSON.stringify(cluster.user)} ...${cluster} />`;
}

function Page({ overview, source, history, user }) {
  const [ring, setRing] = useState(null);
  const [pointed, setPointed] = useState(null);
  const [plan, setPlan] = useState(null);
  const side = useRef(null);
  // A cluster without a secret has no users. Do not ask in vain, because the audit log records each forbidden request.
  const isAdmin = user === null || (user.role === "admin" && user.prefixes.length === 0);
  const canChange = isAdmin && !isDisconnected(source);
  const canWrite = user?.role !== "read" && !isDisconnected(source);
  const lookup = useLookup(isAdmin);
  const title = overview === null ? "denamo" : `${verdictOf(overview, source)}: ${overview.cluster} (denamo)`;
  // An ordinary effect would be delayed while the page is hidden.
  useLayoutEffect(() => {
    document.title = title;
  }, [title]);
  useEffect(() => {
    // If the node does not answer, it is asked again after the next overview.
    if (overview !== null && overview.ring.checksum !== ring?.checksum) ask("ring").then(setRing, () => {});
  }, [overview]);
  const hasPlan = plan?.seen !== undefined;
  useEffect(() => {
    // A lookup may have pushed the ring, which shows the plan, out of the side column.
    side.current?.scrollTo({ top: hasPlan ? side.current.scrollHeight : 0 });
  }, [hasPlan]);
  const marks = useMemo(() => marksOf(ring?.members ?? []), [ring]);
  if (overview === null) return html`<${Banner} source=${source} />`;
  const { members, change } = overview;
  const asOf = source.phase === "live" ? null : timeIfOld(source, source.atMs);
  const onFind = (key) => {
    lookup.find(key);
    focusHeading(document.querySelector(".keys"));
  };
  return html`
    <header class="top">
      <button class="skip" onClick=${() =>
        side.current.querySelector("input").focus()}>Skip to Find a key</button>
      <img src="page/icon.svg" alt="" width="20" /> <strong>denamo</strong>
      <span>cluster ${overview.cluster}</span>
      <${Connection} ...${{ source, asOf, user }} />
    </header>
    <main class=${asOf ? "old" : ""}>
      <${HealthReport} ...${{ overview, source, asOf, ring, marks, onPlan: canChange && setPlan }} />
      <${Members} ...${{
        overview,
        asOf,
        marks,
        pointed,
        onPoint: setPointed,
        plan,
        canChange,
        onPlan: setPlan,
      }} />
      <${Incompatibilities} ...${{ members, asOf }} />
      <${Charts} samples=${history.samples} news=${history.news} ...${{ marks, overview, asOf }} />
      <${Story} news=${history.news} sinceMs=${history.samples[0].atMs} asOf=${asOf} />
      <${Top} ...${{ source, isAdmin, onFind }} />
      <${Slow} ...${{ members, marks, source }} />
    </main>
    <aside ref=${side} class=${asOf ? "old" : ""}>
      <${Keys} ...${{ marks, lookup, canWrite, onPoint: setPointed }} />
      ${ring && html`
        <${Ring} plan=${plan?.seen ?? null} place=${lookup.found?.place ?? null} onPoint=${setPointed}
          ...${{ ring, marks, members, change, pointed, asOf }} />
      `}
    </aside>
    <${Banner} source=${source} />
  `;
}

const root = document.getElementById("page");
watchKeyboard(root, "h1, header h2, #plan");
render(html`<${Dashboard} />`, root);
