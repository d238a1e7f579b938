/** Draws the charts of the page as SVG. Each has a white background of its own, so it is readable on a dark page. */

import { type CustomSeriesRenderItemAPI, init } from "echarts";

/** One pair of axes. */
export interface ChartPanel {
  /** The quantity on the y axis, with its unit. */
  readonly title: string;
  readonly isLogarithmic?: boolean;
  /** By name, one value for each x. A name has the same colour in all panels. NaN leaves a gap. */
  readonly series: Readonly<Record<string, readonly number[]>>;
  /** For the kind `ranges`: the lowest and the highest measurement behind each value of `series`. */
  readonly ranges?: Readonly<Record<string, readonly (readonly [number, number])[]>>;
}

export interface PaperChart {
  readonly title: string;
  readonly source: "Simulated" | "Real processes";
  readonly setup: string;
  /**
   * `time`: lines over seconds, in panels below each other. `nodes`: lines over the size of the cluster, in panels side
   * by side. `load`: the same over the offered load. `bars`: one group of bars for each x, in panels side by side.
   * `ranges`: such bars with their spread, in panels below each other.
   */
  readonly kind: "time" | "nodes" | "load" | "bars" | "ranges";
  readonly xs: readonly (number | string)[];
  readonly panels: readonly ChartPanel[];
  /** The events to mark in a chart of the kind `time`. */
  readonly events?: readonly ChartEvent[];
}

export interface ChartEvent {
  readonly name: string;
  readonly atS: number;
}

/** The palette of Okabe and Ito, whose colours also differ for colour-blind readers. */
const COLOURS = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#555555"];
const TEXT = { color: "#24292f", fontSize: 12 };
const WIDTH = 820;
/** The heights of the title with the legend, and of the name of the x axis. */
const HEAD = 88, FOOT = 20;
/** The height of a line in a setup that has several. */
const LINE = 17;
const BAR_GAPS = { barGap: "10%", barCategoryGap: "20%" };

export function drawSvg(chart: PaperChart): string {
  const { title, source, setup, kind, panels } = chart;
  const isStacked = kind === "time" || kind === "ranges";
  const extraHeight = LINE * (setup.split("\n").length - 1);
  const subtextStyle = extraHeight > 0 ? { ...TEXT, lineHeight: LINE } : TEXT;
  const head = HEAD + extraHeight;
  const [width, height] = isStacked ? [WIDTH, 170] : [WIDTH / panels.length, 270];
  const corners = panels.map((_, at) =>
    isStacked ? { left: 0, top: head + at * height } : { left: at * width, top: head }
  );
  const size = { width: WIDTH, height: corners.at(-1)!.top + height + FOOT };
  const canvas = init(null, null, { renderer: "svg", ssr: true, ...size });
  canvas.setOption({
    animation: false,
    backgroundColor: "#ffffff",
    color: COLOURS,
    title: [
      { text: title, subtext: `${source}: ${setup}`, left: 10, top: 8, subtextStyle },
      ...corners.map(({ left, top }, at) => ({
        text: panels[at]!.title,
        left: left + 10,
        top,
        textStyle: TEXT,
      })),
    ],
    legend: {
      left: 10,
      top: 60 + extraHeight,
      icon: "roundRect",
      itemHeight: 6,
      itemWidth: 18,
      itemGap: 30,
      textStyle: TEXT,
    },
    grid: corners.map(({ left, top }) => ({
      left: left + 56,
      top: top + 38,
      width: width - 80,
      height: height - 64,
    })),
    xAxis: panels.map((_, at) => ({
      gridIndex: at,
      nameLocation: "middle",
      nameGap: 26,
      ...xAxisOf(chart, at),
    })),
    yAxis: panels.map(({ isLogarithmic }, at) => ({
      gridIndex: at,
      type: isLogarithmic ? "log" : "value",
      splitNumber: 4,
    })),
    series: panels.flatMap<object>((_, at) => kind === "ranges" ? rangesOf(chart, at) : seriesOf(chart, at)),
  });
  const svg = canvas.renderToSVGString();
  canvas.dispose();
  // An image needs no styles for hovering. The prefix of the ids would depend on the charts that were drawn before.
  return svg.replace(/<style.*<\/style>/s, "").replaceAll(/ (class|ecmeta_\w+)="[^"]*"/g, "").replaceAll(
    /zr\d+-/g,
    "",
  );
}

function xAxisOf({ kind, xs, panels }: PaperChart, panel: number) {
  if (kind === "bars" || kind === "ranges") return { type: "category", data: xs, axisLabel: { interval: 0 } };
  const common = { max: xs.at(-1), splitLine: { show: false }, axisLine: { onZero: false } };
  if (kind === "time") {
    const name = panel === panels.length - 1 ? "seconds" : "";
    return { ...common, type: "value", name, axisLabel: { showMaxLabel: false } };
  }
  if (kind === "load") return { ...common, type: "value", name: "offered load ÷ capacity" };
  const marks = { customValues: xs };
  return { ...common, type: "log", name: "nodes", min: xs[0], axisLabel: marks, axisTick: marks };
}

function seriesOf({ kind, xs, panels, events = [] }: PaperChart, panel: number) {
  const markLine = {
    symbol: "none",
    lineStyle: { color: "#777777" },
    label: { ...TEXT, fontSize: 11, show: panel === 0, formatter: "{b}" },
    data: events.map(({ name, atS }) => ({ name, xAxis: atS })),
  };
  return Object.entries(panels[panel]!.series).map(([name, values], at) => ({
    name,
    xAxisIndex: panel,
    yAxisIndex: panel,
    data: values.map((value, x) => [xs[x], Number(value.toPrecision(3))]),
    clip: false,
    ...kind === "bars"
      ? { type: "bar", label: { ...TEXT, fontSize: 11, show: true, position: "top" } }
      : { type: "line", symbol: kind === "time" ? "none" : "circle" },
    ...at === 0 && { markLine },
  }));
}

/** Each bar has a line from its lowest to its highest measurement, and its value stands above that line. */
function rangesOf({ panels }: PaperChart, panel: number) {
  const { series, ranges } = panels[panel]!;
  return Object.entries(series).flatMap(([name, values], at, { length: count }) => {
    const renderItem = ({ dataIndex }: { dataIndex: number }, api: CustomSeriesRenderItemAPI) => {
      const [low, high] = ranges![name]![dataIndex]!.map((value) => api.coord([dataIndex, value]));
      const x = low![0]! + api.barLayout({ ...BAR_GAPS, count })![at]!.offsetCenter;
      const text = values[dataIndex]!.toLocaleString("en", { maximumSignificantDigits: 3 });
      const children = [
        { type: "line", shape: { x1: x, x2: x, y1: low![1], y2: high![1] }, style: { stroke: TEXT.color } },
        {
          type: "text",
          x,
          y: high![1]! - 13,
          style: { text, align: "center", fill: TEXT.color, fontSize: 11 },
        },
      ];
      return { type: "group", children };
    };
    const common = { name, xAxisIndex: panel, yAxisIndex: panel, clip: false };
    return [
      { ...common, ...BAR_GAPS, type: "bar", data: values },
      { ...common, type: "custom", z: 3, renderItem, data: ranges![name]!.map(([, high], x) => [x, high]) },
    ];
  });
}
