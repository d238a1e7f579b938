/** Charts of the last hours. They hold still while the reader points at them or has chosen a range. */

import { html, useEffect, useMemo, useRef, useState } from "./preact.js";
import { SYMBOLS } from "./story.js";
import { clock, counted, duration, number } from "./words.js";

/** The ranges to choose from, in minutes. */
const RANGES = [5, 30, 120, 600];

/** `meaning` explains the figure in a sentence. */
const CHARTS = [
  {
    title: "Requests",
    lines: ["reads", "writes", "failures"],
    value: ({ reads, writes, failures }) => `${number(reads + writes + failures)} a second`,
    meaning: ({ reads, writes, failures }) =>
      html`<i class="line" /> ${number(reads)} reads <i class="line dashed" /> ${number(writes)} writes
        <i class="line failed" /> ${number(failures)} failures`,
  },
  {
    title: "Latency",
    lines: ["p99Ms"],
    value: ({ p99Ms }) => p99Ms === null ? "unknown" : duration(p99Ms),
    meaning: ({ p99Ms }) =>
      p99Ms === null ? "There were too few requests." : "1 request in 100 took longer, at the slowest member",
  },
  {
    title: "Hints",
    lines: ["hints"],
    value: ({ hints }) => counted(Math.round(hints), "write"),
    meaning: () => "kept for members that are away",
  },
  {
    title: "Repairs",
    lines: ["repairs"],
    value: ({ repairs }) => `${number(repairs)} a second`,
    meaning: () => "copies that were outdated, and are up to date now",
  },
];

/** Writes the numbers of an axis, such as `1.2K`. */
const SHORT = new Intl.NumberFormat("en", { notation: "compact" });
/** The charts show at least this much time. */
const LEAST_MS = 60_000;
const MOST_POINTS = 180;

/**
 * Returns the samples of a range. If there are many, neighbours are joined: the result has the longest of their
 * latencies, and the averages of their other figures.
 * @returns {import("../../../actors/messages/overview.ts").Sample[]}
 */
export function thinned(samples, { fromMs, toMs }) {
  const stepMs = Math.max(1, (toMs - fromMs) / MOST_POINTS);
  const inRange = samples.filter(({ atMs }) => atMs >= fromMs - stepMs && atMs <= toMs + stepMs);
  // The groups must not depend on the range, or the lines would tremble while it moves.
  const groups = Map.groupBy(inRange, ({ atMs }) => Math.floor(atMs / stepMs)).values();
  return [...groups].map((some) => {
    const mean = (name) => some.reduce((sum, sample) => sum + sample[name], 0) / some.length;
    const latencies = some.flatMap(({ p99Ms }) => p99Ms ?? []);
    const names = ["reads", "writes", "failures", "hints", "repairs"];
    return {
      ...Object.fromEntries(names.map((name) => [name, mean(name)])),
      atMs: some.at(-1).atMs,
      p99Ms: latencies.length === 0 ? null : Math.max(...latencies),
    };
  });
}

/** All charts have the same range and the same pointer. */
export function Charts({ samples, news }) {
  const [minutes, setMinutes] = useState(RANGES[1]);
  const [chosen, setChosen] = useState(null);
  const [pointed, setPointed] = useState(null);
  const held = useRef(samples);
  if (pointed === null) held.current = samples;
  const toMs = held.current.at(-1).atMs;
  // A node that has just started knows only a short past.
  const sinceMs = Math.min(held.current[0].atMs, toMs - LEAST_MS);
  const range = chosen ?? { fromMs: Math.max(sinceMs, toMs - minutes * 60_000), toMs };
  const shown = useMemo(() => thinned(held.current, range), [held.current, range.fromMs, range.toMs]);
  const sample = shown[pointed ?? -1] ?? held.current.at(-1);
  const near = pointed === null ? null : nearest(news, sample.atMs, (range.toMs - range.fromMs) / 60);
  const choose = (minutes) => {
    setChosen(null);
    setMinutes(minutes);
  };
  return html`
    <section class="charts" aria-labelledby="figures">
      <header>
        <h2 id="figures">All members together</h2>
        <span class="when" aria-live="off">${pointed !== null
          ? html`<strong>${clock(sample.atMs)}</strong> ${near?.text}`
          : chosen
          ? `${clock(range.fromMs)} to ${clock(range.toMs)}`
          : ""}</span>
        <div class="choice" role="group" aria-label="Range of the charts">
          ${RANGES.map((one) =>
            html`
              <button aria-pressed=${chosen === null && one === minutes} onClick=${() => choose(one)}>
                ${one < 60 ? `${one} min` : `${one / 60} h`}</button>
            `
          )}
        </div>
      </header>
      <div class="grid">
        ${CHARTS.map((chart) =>
          html`
            <figure key=${chart.title}>
              <figcaption><h3>${chart.title}</h3> <strong>${chart.value(sample)}</strong>
                <span>${chart.meaning(sample)}</span></figcaption>
              <${Chart} samples=${shown} onChoose=${setChosen} onPoint=${setPointed}
                ...${{ chart, news, range }} />
            </figure>
          `
        )}
      </div>
    </section>
  `;
}

/** The change that is nearest to a time; null if none is near. */
function nearest(news, atMs, withinMs) {
  const distance = (one) => Math.abs(one.atMs - atMs);
  const [first] = news.filter(isMarked).sort((a, b) => distance(a) - distance(b));
  return first && distance(first) <= withinMs ? first : null;
}

function isMarked({ kind }) {
  return kind !== "problem";
}

/** The library `uPlot` draws the chart. This component only passes it the new data. */
function Chart({ chart, samples, news, range, onChoose, onPoint }) {
  const place = useRef(null);
  const plot = useRef(null);
  const props = useRef({});
  props.current = { samples, news, onChoose, onPoint };
  useEffect(() => {
    const element = place.current;
    const create = () => {
      plot.current?.destroy();
      const data = dataOf(chart, props.current.samples);
      plot.current = new globalThis.uPlot(optionsOf(chart, element, props), data, element);
    };
    create();
    const observer = new ResizeObserver(() =>
      plot.current.setSize({ width: element.clientWidth, height: element.clientHeight })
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
    plot.current.setData(dataOf(chart, samples), false);
    plot.current.setScale("x", { min: range.fromMs / 1_000, max: range.toMs / 1_000 });
  }, [samples]);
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

function dataOf({ lines }, samples) {
  // The line of the failures appears only where there are some.
  const valueOf = (sample, line) => line === "failures" && sample[line] === 0 ? null : sample[line];
  return [
    samples.map(({ atMs }) => atMs / 1_000),
    ...lines.map((line) => samples.map((sample) => valueOf(sample, line))),
  ];
}

/** The options of `uPlot`. `props` has the newest properties of the chart. */
function optionsOf({ lines }, element, props) {
  const style = getComputedStyle(element);
  // Each colour of the page has a light and a dark variant. Only the property `color` gets the one that applies.
  const colour = (name) => {
    element.style.color = `var(--${name})`;
    return style.color;
  };
  const font = `11px ${style.fontFamily}`;
  const axis = { stroke: colour("quiet"), font, ticks: { show: false } };
  const strokes = [colour("line"), colour("second"), colour("bad")];
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: {
      y: false,
      sync: { key: "time", setSeries: false },
      drag: { x: true, y: false, setScale: false },
      points: { size: 6 },
    },
    scales: { x: { time: true }, y: { range: (_, __, most) => [0, Math.max(1, (most ?? 0) * 1.12)] } },
    series: [
      {},
      ...lines.map((_, index) => ({
        stroke: strokes[index],
        width: index === 0 ? 1.6 : 1.3,
        dash: index === 1 ? [5, 3] : undefined,
        fill: index === 0 ? colour("wash") : undefined,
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
        size: 38,
        space: 32,
        grid: { stroke: colour("rule"), width: 1 },
        values: (_, values) => values.map((value) => SHORT.format(value)),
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
    ctx.strokeStyle = ctx.fillStyle = colour(isGood === false ? "bad" : "quiet");
    ctx.beginPath();
    ctx.moveTo(x, top + 4 * unit);
    ctx.lineTo(x, top + height);
    ctx.stroke();
    ctx.fillText(SYMBOLS.get(isGood), x, top + 3 * unit);
  }
  ctx.restore();
}
