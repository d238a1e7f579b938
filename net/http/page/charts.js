/** Charts of the last hours. They stop updating while the mouse is over them, or the user has selected a range. */

import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "./preact.js";
import { useEscape } from "./controls.js";
import { Mark } from "./ring.js";
import { Heading } from "./source.js";
import { SYMBOLS } from "./story.js";
import { clock, counted, duration, number } from "./words.js";

/** The ranges to choose from, in minutes. */
const RANGES = [5, 30, 120, 600];

/** How long the cursor stays after a tap. Unlike a mouse, a finger cannot leave the chart. */
const TAP_MS = 5_000;

/** Writes the numbers of an axis, such as `1.2K`. */
const SHORT = new Intl.NumberFormat("en", { notation: "compact" });
const perSecond = (value) => `${SHORT.format(value)}/s`;

/**
 * The charts, in the order of the figures in `Sample.members`. `meaning` explains the figure in a sentence, and `unit`
 * writes a value with its unit. `whyUnknown` replaces `meaning` if members have reported, but not this figure.
 */
const CHARTS = [
  {
    title: "Requests",
    lines: ["reads", "writes", "failures"],
    unit: perSecond,
    value: ({ reads, writes, failures }) => `${number(reads + writes + failures)} per second`,
    meaning: (
      { reads, writes, failures },
    ) => html`<i class="line" /> ${number(reads)} reads <i class="line dashed" /> ${number(writes)} writes
        <i class="line failed" /> ${number(failures)} failures`,
  },
  {
    title: "Latency",
    lines: ["p99Ms"],
    unit: (ms) => ms < 1_000 ? `${SHORT.format(ms)} ms` : `${SHORT.format(ms / 1_000)} s`,
    value: ({ p99Ms }) => duration(p99Ms),
    meaning: () => "99th percentile (p99) on the slowest member",
    whyUnknown: "Too few requests to measure.",
  },
  {
    title: "Hints",
    lines: ["hints"],
    unit: (count) => `${SHORT.format(count)} write${count === 1 ? "" : "s"}`,
    value: ({ hints }) => counted(Math.round(hints), "write"),
    meaning: hintsInWords,
  },
  {
    title: "Repairs",
    lines: ["repairs"],
    unit: perSecond,
    value: ({ repairs }) => `${number(repairs)} per second`,
    meaning: () => "stale replicas brought up to date",
  },
];

/**
 * Returns a caption that explains hints, or why this cluster has none: a fallback must be a member that does not own
 * the key, and a small cluster has no such member.
 */
export function hintsInWords({ hints }, { members, quorum }) {
  if (hints > 0 || members.length > quorum.n) return "writes stored for members that are down";
  return "No fallback nodes exist to keep hints, since every member owns every key. Repair delivers missed writes.";
}

/** The charts show at least this much time. */
const MIN_MS = 60_000;
const MAX_POINTS = 180;
/** The room to the right of a chart. A time label is centred on its tick, which may be at the end of the axis. */
const HALF_LABEL_PX = 26;
/** The index of the latency in a member's array of figures. */
const LATENCY = 1;

/**
 * Returns the samples of a range. If there are many, adjacent samples are merged.
 * @returns {import("../../../actors/messages/overview.ts").Sample[]}
 */
export function thinned(samples, { fromMs, toMs }) {
  const intervalMs = Math.max(1, (toMs - fromMs) / MAX_POINTS);
  const inRange = samples.filter(({ atMs }) => atMs >= fromMs - intervalMs && atMs <= toMs + intervalMs);
  // Align the groups to absolute time, not to the start of the range, or the lines would jitter as it moves.
  const groups = Map.groupBy(inRange, ({ atMs }) => Math.floor(atMs / intervalMs)).values();
  return [...groups].map(merged);
}

/** Merges samples into one, which has their maximum latency and the averages of their other figures. */
function merged(samples) {
  const figures = ["reads", "writes", "failures", "p99Ms", "hints", "repairs"]
    .map((name) => [name, combined(samples.flatMap((sample) => sample[name] ?? []), name === "p99Ms")]);
  return {
    ...Object.fromEntries(figures),
    atMs: samples.at(-1)?.atMs,
    members: joinMembers(samples),
    partial: samples.findLast(({ partial }) => partial)?.partial,
  };
}

function combined(values, isLatency) {
  if (values.length === 0) return null;
  return isLatency ? Math.max(...values) : values.reduce((sum, value) => sum + value) / values.length;
}

function joinMembers(samples) {
  const all = samples.flatMap(({ members = {} }) => Object.entries(members));
  return Object.fromEntries([...Map.groupBy(all, ([ordinal]) => ordinal)].map(([ordinal, some]) => {
    const joined = CHARTS.map((_, index) =>
      combined(some.flatMap(([, figures]) => figures[index] ?? []), index === LATENCY)
    );
    return [ordinal, joined];
  }));
}

/** Returns the lines of a chart of cluster totals. The line for failures is drawn only where failures occurred. */
function totalLines({ lines }) {
  return lines.map((name, index) => ({
    colour: ["line", "second", "bad"][index],
    isFilled: index === 0,
    isDashed: index === 1,
    figure: (sample) => name === "failures" && sample[name] === 0 ? null : sample[name],
  }));
}

/** One line for each member. It has a gap where the member did not report. */
function memberLines(chart, marks) {
  const index = CHARTS.indexOf(chart);
  const byOrdinal = new Map([...marks.values()].map((mark) => [mark.ordinal, mark]));
  return [...byOrdinal.values()].sort((a, b) => a.ordinal - b.ordinal).map((mark) => (
    { mark, colour: mark.name, figure: ({ members }) => members?.[mark.ordinal]?.[index] ?? null }
  ));
}

/** Shows all charts. They share one time range and one cursor. */
export function Charts({ samples, news, marks, overview, asOf }) {
  const [wantsEach, setWantsEach] = useState(false);
  const [minutes, setMinutes] = useState(RANGES[1]);
  const [chosen, setChosen] = useState(null);
  const [pointed, setPointed] = useState(null);
  const [isHovered, setHovered] = useState(false);
  const tapTimer = useRef(0);
  const held = useRef(samples);
  if (pointed === null || !isHovered) held.current = samples;
  useEscape(chosen !== null, () => setChosen(null));
  useEscape(pointed !== null && !isHovered, () => setPointed(null));
  const onPointerUp = ({ pointerType }) => {
    clearTimeout(tapTimer.current);
    if (pointerType !== "mouse") tapTimer.current = setTimeout(() => setPointed(null), TAP_MS);
  };
  const toMs = held.current.at(-1).atMs;
  // A node that has just started has little history, so shorten the range to fit it, down to `MIN_MS`.
  const sinceMs = Math.min(held.current[0].atMs, toMs - MIN_MS);
  const range = chosen ?? { fromMs: Math.max(sinceMs, toMs - minutes * 60_000), toMs };
  const shown = useMemo(() => thinned(held.current, range), [held.current, range.fromMs, range.toMs]);
  const isRange = chosen !== null && pointed === null;
  const isInRange = ({ atMs }) => atMs >= range.fromMs && atMs <= range.toMs;
  const sample = shown[pointed ?? -1] ??
    (chosen ? merged(held.current.filter(isInRange)) : held.current.at(-1));
  const near = pointed === null ? null : nearest(news, sample.atMs, (range.toMs - range.fromMs) / 60);
  const hasEach = samples.at(-1).members !== undefined && marks.size > 1;
  const isEach = wantsEach && hasEach;
  const choose = (minutes) => {
    setChosen(null);
    setMinutes(minutes);
  };
  let when = "";
  if (pointed !== null) when = html`<strong>${clock(sample.atMs)}</strong> ${near?.text}`;
  else if (chosen) when = `${clock(range.fromMs)} to ${clock(range.toMs)}`;
  return html`
    <section class="charts" aria-labelledby="figures">
      <header>
        <${Heading} id="figures" title="Charts" asOf=${asOf} />
        <span class="when" aria-live="off">${when}</span>
        ${hasEach && html`
          <div class="choice" role="group" aria-label="Chart series">
            <button aria-pressed=${!isEach} onClick=${() => setWantsEach(false)}>Cluster</button>
            <button aria-pressed=${isEach} onClick=${() => setWantsEach(true)}>Per member</button>
          </div>
        `}
        <div class="choice" role="group" aria-label="Time range">
          ${RANGES.map((rangeMinutes) => html`
            <button aria-pressed=${chosen === null && rangeMinutes === minutes} onClick=${() =>
              choose(rangeMinutes)}>
              ${rangeMinutes < 60 ? `${rangeMinutes} min` : `${rangeMinutes / 60} h`}</button>
          `)}
        </div>
      </header>
      <div class="grid" onPointerEnter=${({ pointerType }) => setHovered(pointerType === "mouse")}
        onPointerLeave=${() => setHovered(false)} onPointerUp=${onPointerUp}>
        ${CHARTS.map((chart) => {
          const lines = isEach ? memberLines(chart, marks) : totalLines(chart);
          return html`
            <figure key=${chart.title}>
              <${Caption} ...${{ chart, lines, sample, overview, isEach, isRange }} />
              <${Chart} key=${lines.map(({ colour }) => colour).join()} samples=${shown} onChoose=${setChosen}
                onPoint=${setPointed} isPointed=${pointed !== null} ...${{ chart, lines, news, range }} />
            </figure>
          `;
        })}
      </div>
    </section>
  `;
}

/** The figure of a sample in words. It says so if the figure is unknown, or leaves out some members. */
function Caption({ chart, lines, sample, overview, isEach, isRange }) {
  const isKnown = sample[chart.lines[0]] !== null;
  const { partial } = sample;
  let meaning = "Nothing was measured at this time.";
  if (isKnown) meaning = chart.meaning(sample, overview);
  else if (sample.reads !== null) meaning = chart.whyUnknown;
  return html`
    <figcaption><h3>${chart.title}</h3> <strong>${isKnown ? chart.value(sample) : "unknown"}</strong>
      ${isKnown && isRange && html`<small>${chart === CHARTS[LATENCY] ? "at most" : "on average"}</small>`}
      ${isKnown && partial?.counted > 0 &&
        html`<small class="warning">${
          isRange && "at times "
        }on ${partial.counted} of ${partial.members} members</small>`}
      ${isEach ? html`<${Legend} ...${{ chart, lines, sample }} />` : html`<p>${meaning}</p>`}</figcaption>
  `;
}

function Legend({ chart, lines, sample }) {
  return html`
    <ul class="legend">
      ${lines.map(({ mark, figure }) =>
        html`<li><${Mark} mark=${mark} /> ${figure(sample) === null ? "–" : chart.unit(figure(sample))}</li>`
      )}
    </ul>
  `;
}

/** Returns the marked cluster event that is nearest to `atMs`; null if none is within `withinMs`. */
function nearest(news, atMs, withinMs) {
  const distance = (event) => Math.abs(event.atMs - atMs);
  const [first] = news.filter(isMarked).sort((a, b) => distance(a) - distance(b));
  return first && distance(first) <= withinMs ? first : null;
}

function isMarked({ kind }) {
  return kind !== "problem";
}

/** The library `uPlot` draws the chart. This component only passes it the new data. */
function Chart({ chart, lines, samples, news, range, isPointed, onChoose, onPoint }) {
  const place = useRef(null);
  const plot = useRef(null);
  const props = useRef({});
  props.current = { lines, samples, news, onChoose, onPoint };
  useEffect(() => {
    const element = place.current;
    const create = () => {
      plot.current?.destroy();
      const data = dataOf(props.current);
      plot.current = new globalThis.uPlot(optionsOf(chart, element, props), data, element);
    };
    create();
    const observer = new ResizeObserver(() =>
      plot.current.setSize({ width: widthOf(element), height: element.clientHeight })
    );
    observer.observe(element);
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.addEventListener("change", create);
    return () => {
      scheme.removeEventListener("change", create);
      observer.disconnect();
      plot.current.destroy();
    };
  }, []);
  useEffect(() => {
    plot.current.setData(dataOf(props.current), false);
    plot.current.setScale("x", { min: range.fromMs / 1_000, max: range.toMs / 1_000 });
  }, [samples]);
  useLayoutEffect(() => {
    // Hide the cursor before the next data arrives. Otherwise `uPlot` would report it again.
    if (!isPointed) plot.current?.setCursor({ left: -10, top: -10 }, false);
  }, [isPointed]);
  const onKeyDown = (event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    const { cursor, data } = plot.current;
    const index = Math.min(data[0].length - 1, Math.max(0, (cursor.idx ?? data[0].length - 1) + step));
    plot.current.setCursor({ left: plot.current.valToPos(data[0][index], "x"), top: 10 });
  };
  const label = `${chart.title}. The arrow keys move the pointer.`;
  return html`
    <div class="plot" ref=${place} tabindex="0" role="img" aria-label=${label} onKeyDown=${onKeyDown}
      onBlur=${() => onPoint(null)} />
  `;
}

/** Rounds down, unlike `clientWidth`, so that a chart is never wider than its container. */
function widthOf(element) {
  return Math.floor(element.getBoundingClientRect().width);
}

function dataOf({ lines, samples }) {
  return [samples.map(({ atMs }) => atMs / 1_000), ...lines.map(({ figure }) => samples.map(figure))];
}

/** The options of `uPlot`. `props` has the newest properties of the chart. */
function optionsOf({ unit }, element, props) {
  const style = getComputedStyle(element);
  // Each colour variable has a light and a dark variant. To find out which one applies, assign the variable
  // to the property `color`, and read back the computed style.
  const colour = (name) => {
    element.style.color = `var(--${name})`;
    return style.color;
  };
  const font = `11px ${style.fontFamily}`;
  const axis = { stroke: colour("quiet"), font, ticks: { show: false } };
  return {
    width: widthOf(element),
    height: element.clientHeight,
    padding: [8, HALF_LABEL_PX, 0, 0],
    legend: { show: false },
    cursor: {
      y: false,
      sync: { key: "time", setSeries: false },
      drag: { x: true, y: false, setScale: false },
      points: { size: 6 },
    },
    scales: { x: { time: true }, y: { range: (_, __, max) => [0, Math.max(1, (max ?? 0) * 1.12)] } },
    series: [
      {},
      ...props.current.lines.map((line) => ({
        stroke: colour(line.colour),
        width: 1.5,
        dash: line.isDashed ? [5, 3] : undefined,
        fill: line.isFilled ? colour("wash") : undefined,
        points: { show: false },
      })),
    ],
    axes: [
      {
        ...axis,
        size: 22,
        space: 70,
        grid: { show: false },
        values: (_, times) => times.map((time) => clock(1_000 * time, time % 60 !== 0)),
      },
      {
        ...axis,
        size: 70,
        space: 32,
        grid: { stroke: colour("rule"), width: 1 },
        values: (_, values) => values.map(unit),
      },
    ],
    hooks: {
      setCursor: [({ cursor }) => {
        const isOver = cursor.left >= 0 && cursor.idx !== null && cursor.idx !== undefined;
        props.current.onPoint(isOver ? cursor.idx : null);
      }],
      setSelect: [(plot) => {
        const { left, width } = plot.select;
        if (width < 4) return;
        const at = (x) => 1_000 * plot.posToVal(x, "x");
        props.current.onChoose({ fromMs: at(left), toMs: at(left + width) });
        plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
      }],
      draw: [(plot) => drawMarks(plot, props.current.news.filter(isMarked), colour)],
    },
  };
}

function drawMarks(plot, news, colour) {
  const { ctx, bbox: { left, top, width, height } } = plot;
  const unit = devicePixelRatio;
  ctx.save();
  ctx.setLineDash([2 * unit, 3 * unit]);
  ctx.lineWidth = unit;
  ctx.font = `${12 * unit}px sans-serif`;
  ctx.textAlign = "center";
  for (const { atMs, isGood } of news) {
    const x = plot.valToPos(atMs / 1_000, "x", true);
    if (x < left || x > left + width) continue;
    const style = colour(isGood === false ? "bad" : "quiet");
    ctx.fillStyle = style;
    ctx.strokeStyle = style;
    ctx.beginPath();
    ctx.moveTo(x, top + 4 * unit);
    ctx.lineTo(x, top + height);
    ctx.stroke();
    ctx.fillText(SYMBOLS.get(isGood), x, top + 3 * unit);
  }
  ctx.restore();
}
