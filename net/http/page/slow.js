/**
 * The slowest requests of all members. Those of the page's own node show the time that each step took. A node traces
 * requests only while somebody asks for the slowest ones. So the page asks only while this part of it can be seen.
 */

import { ask } from "./api.js";
import { html, useEffect, useRef, useState } from "./preact.js";
import { named } from "./advice.js";
import { Heading, timeIfOld } from "./source.js";
import { clock, duration, keyOf, keyText, moment, sentence } from "./words.js";

const EVERY_MS = 5_000;

/**
 * Returns the steps of a request, each below the step that contains it. `fromMs` counts from the beginning of the
 * request. The clocks of nodes differ a little, so a step that seems to begin outside of its parent is moved into it.
 * @returns {{ span: import("../../../actors/runtime/tracing.ts").Span, depth: number, fromMs: number }[]}
 */
export function stepsOf(spans) {
  const ids = new Set(spans.map(({ id }) => id));
  const byParent = Map.groupBy(spans, ({ parentId }) => ids.has(parentId) ? parentId : null);
  const below = (id, depth = 0, parentMs = 0, maxMs = Infinity, offsetMs = null) => {
    const parts = (byParent.get(id) ?? []).toSorted((a, b) => a.startMs - b.startMs);
    return parts.flatMap((span) => {
      const seemsMs = offsetMs === null ? 0 : span.startMs - offsetMs;
      const latestMs = parentMs + Math.max(0, maxMs - span.durationMs);
      const fromMs = Math.max(parentMs, seemsMs > parentMs + maxMs ? latestMs : seemsMs);
      const rest = below(span.id, depth + 1, fromMs, span.durationMs, span.startMs - fromMs);
      return [{ span, depth, fromMs }, ...rest];
    });
  };
  return below(null);
}

export function Slow({ members, marks, source }) {
  const place = useRef(null);
  const [{ report, atMs, error }, setState] = useState({});
  useEffect(() => {
    let timer = 0;
    let isAsking = false;
    const refresh = async () => {
      if (document.hidden || isAsking) return;
      isAsking = true;
      try {
        setState({ report: await ask("slowest"), atMs: Date.now() });
      } catch ({ code, message }) {
        const error = code === "forbidden" ? "this panel requires permission to read all keys" : message;
        setState((before) => ({ ...before, error: sentence(error) }));
      }
      isAsking = false;
    };
    const observer = new IntersectionObserver((entries) => {
      clearInterval(timer);
      if (!entries.at(-1).isIntersecting) return;
      refresh();
      timer = setInterval(refresh, EVERY_MS);
    });
    observer.observe(place.current);
    return () => {
      clearInterval(timer);
      observer.disconnect();
    };
  }, []);
  const markOf = new Map(members.map(({ id, address }) => [address, marks.get(id)]));
  const asOf = error && report ? moment(atMs) : timeIfOld(source, atMs);
  const requests = (report?.requests ?? []).map(stepsOf).filter(({ length }) => length > 0)
    .sort(([a], [b]) => b.span.durationMs - a.span.durationMs);
  return html`
    <section class="slow" aria-labelledby="slow" ref=${place}>
      <header>
        <${Heading} id="slow" title="Slowest requests" asOf=${asOf} />
      </header>
      ${error && html`<p class="error">${error}</p>`}
      ${!report && !error && html`<p>Asking the members…</p>`}
      ${report && html`<${Coverage} report=${report} isOld=${asOf !== null} />`}
      ${requests.map((steps, index) =>
        html`<${Request} key=${idOf(steps[0].span)} ...${{ steps, index, markOf }} />`
      )}
    </section>
  `;
}

/** Says which members the list covers. */
function Coverage({ report: { requests, silent }, isOld }) {
  const where = silent.length > 0 ? "the members that responded" : "all members";
  let text = `From the last ten minutes, on ${where}.`;
  if (isOld) text = `The last known list${requests.length === 0 ? " was empty. It" : ""} covered ${where}.`;
  else if (requests.length === 0) text = `No slow requests in the last ten minutes, on ${where}.`;
  return html`
    <p>${text}</p>
    ${silent.length > 0 &&
      html`<p class="error">No response from ${named(silent)}. Requests made there are not included.</p>`}
  `;
}

function idOf({ node, id, name, durationMs, attributes: { key } }) {
  return `${node} ${id} ${name} ${key} ${durationMs}`;
}

function Request({ steps, index, markOf }) {
  const [{ span: whole }] = steps;
  const maxMs = Math.max(...steps.map(({ fromMs, span }) => fromMs + span.durationMs));
  const { key, user, cause } = whole.attributes;
  const name = [whole.name, key && keyText(keyOf(key)), user && `by ${user}`, cause && `(${cause})`].filter(
    Boolean,
  ).join(" ");
  const line = html`<strong>${duration(whole.durationMs)}</strong> ${name} at ${whole.node},
    ${" "}${clock(whole.startMs)}${
      whole.error !== null && html`, <span class="error">${whole.error}</span>`
    }`;
  if (steps.length === 1) return html`<p class="request">${line}</p>`;
  return html`
    <details open=${index === 0}>
      <summary class="request">${line}</summary>
      <ol>
        ${steps.map((step) =>
          html`<${Step} key=${step.span.id} ...${{ step, maxMs, mark: markOf.get(step.span.node) }} />`
        )}
      </ol>
    </details>
  `;
}

function Step({ step: { span, depth, fromMs }, maxMs, mark }) {
  const { name, node, durationMs, error, attributes } = span;
  const percent = (ms) => `${100 * ms / maxMs}%`;
  const details = Object.entries(attributes).map(([key, value]) => `${key.replaceAll("_", " ")}: ${value}`);
  return html`
    <li title=${[...details, error].filter(Boolean).join("\n")}>
      <span style=${{ paddingLeft: `${depth}em` }}>${name} <small>${mark?.letter || node}</small></span>
      <span class="lane"><span class=${`bar ${error === null ? "" : "failed"}`}
        style=${{ ...mark?.colour, left: percent(fromMs), width: percent(durationMs) }} /></span>
      <span class="figure">${duration(durationMs)}</span>
    </li>
  `;
}
