/**
 * Says where the page's knowledge comes from, and how old it is.
 *
 * The page knows only what one node has told it. That knowledge is current while the node keeps sending overviews.
 * Once they stop, for whatever reason, the page gives no verdict: the title and the heading say so, and every section
 * says of which time its content is.
 */

import { html } from "./preact.js";
import { urlOf } from "./api.js";
import { moment, sentence } from "./words.js";

/**
 * @typedef {object} Source
 * @property {"live" | "paused" | "lost" | "left" | "logged-out"} phase `paused`: the page is hidden, or has just
 *   reappeared. `left`: the node has left the cluster
 * @property {string} [cause] the node's own explanation of why it sends no overviews
 * @property {string} [address] the node that has sent the last overview
 * @property {number} [atMs] when the last overview arrived, by the browser's clock
 */

/** What the title and the heading say in place of a verdict. */
export const NO_VERDICT = {
  "paused": "Paused",
  "lost": "No connection",
  "left": "This node has left",
  "logged-out": "Logged out",
};

/** Content that the page fetches by itself counts as old after this long, even while overviews arrive. */
const CURRENT_MS = 15_000;
/** How many other members are offered when the connection is lost. */
const MAX_OTHERS = 5;

/** Returns the time of content that arrived at `atMs`, as text; null if the content is current, or there is none. */
export function timeIfOld(source, atMs) {
  if (atMs === undefined) return null;
  return source.phase === "live" && Date.now() - atMs < CURRENT_MS ? null : moment(atMs);
}

/** The heading of a section. `asOf` comes from `timeIfOld`. */
export function Heading({ id, title, asOf }) {
  const label = asOf && html`<small class="as-of">as of ${asOf}</small>`;
  return html`<h2 id=${id}>${title}${label && " "}${label}</h2>`;
}

/** Explains in a sentence why no overviews arrive. */
export function whyOld({ phase, cause, address, atMs }) {
  if (phase === "paused") return "This page is not updated while it is hidden.";
  if (phase === "left") {
    return `${address ?? "The node"} has left the cluster, and no longer holds data.`;
  }
  if (phase === "logged-out") {
    return "Your login is no longer valid: the password was changed, or the user was removed.";
  }
  if (cause !== undefined) return `${address ?? "The node"} sends no updates: ${cause}.`;
  if (address === undefined) return "The node is not responding.";
  return `${address} has not responded since ${moment(atMs)}.`;
}

/** Names the node that the page comes from, and the user who has logged in. */
export function Connection({ source: { phase, address }, asOf, user }) {
  const keys = user?.prefixes.length > 0 ? `, only ${user.prefixes.join(" ")}` : "";
  return html`
    <span class="live">${phase === "live"
      ? `live, as ${address} sees it`
      : `as ${address} saw it at ${asOf}`}</span>
    ${user && phase !== "logged-out" &&
      html`<span class="user">logged in as <b>${user.name}</b> (${user.role}${keys})</span>`}
  `;
}

/** Whether the page cannot reach its node. A paused page reconnects by itself as soon as it is visible. */
export function isDisconnected({ phase }) {
  return phase !== "live" && phase !== "paused";
}

/** Stays in view while the connection is lost, wherever the page is scrolled. */
export function Banner({ source }) {
  const { phase } = source;
  if (!isDisconnected(source)) return null;
  return html`
    <p class="lost" role="alert">
      ${sentence(whyOld(source))}${source.atMs !== undefined &&
        " This page shows the last known state."}${" "}
      ${phase === "lost" && "Retrying…"}
      ${phase === "logged-out" && html`<a href=${urlOf("")}>Log in again</a>`}
    </p>
  `;
}

/**
 * Returns how the browser can reach the dashboards of other members: by a `link`, or by the command for a `tunnel`. A
 * member's dashboard often has a loopback address, which means nothing outside that member's machine: through a tunnel,
 * it would lead to the lost node again. `here` is the address of this page.
 */
export function otherDashboards({ node, members }, here) {
  const page = new URL(here);
  const own = members.find(({ id }) => id === node)?.summary?.dashboard;
  const ways = members.filter(({ id, liveness }) => id !== node && liveness === "alive").flatMap((member) => {
    const { address, summary } = member;
    const url = URL.parse(summary?.dashboard ?? "");
    if (url === null) return [];
    if (!isLoopback(url.hostname)) {
      // Members behind one proxy all have its address.
      return url.href === own || url.href === page.href ? [] : [{ address, link: url.href }];
    }
    if (!isLoopback(page.hostname)) return [];
    const host = address.replace(/:\d+$/, "");
    if (isLoopback(host)) {
      const isDirect = URL.parse(own ?? "")?.port === page.port;
      return isDirect ? [{ address, link: url.href }] : [];
    }
    return [{ address, tunnel: `ssh -L ${page.port}:${url.host} ${host.replace(/^\[|\]$/g, "")}` }];
  });
  return ways.slice(0, MAX_OTHERS);
}

function isLoopback(host) {
  return /^(127(\.\d+){3}|\[::1\]|(.+\.)?localhost)$/.test(host);
}
