/**
 * Draws an experiment as a single HTML file. The reader guesses, and then steps through it in a browser. Without
 * JavaScript, all steps are folded below the question.
 */

import { escape } from "../common/html.ts";
import type { Flags, Values } from "../common/flags.ts";
import {
  type Arrow,
  type Column,
  describeAnswer,
  type Experiment,
  letteredChoices,
  letterOf,
  type NodePicture,
  type Played,
  rightChoice,
  type Step,
} from "./lab/experiment.ts";
import { SCRIPT } from "./page_script.ts";
import { STYLE } from "./page_style.ts";
import { locate, SOURCE_NOTE } from "./source.ts";

/** The size of a picture, and the circle on which the nodes stand. */
const [WIDTH, HEIGHT] = [520, 380];
const CENTRE = [WIDTH / 2, HEIGHT / 2 + 10] as const;
const [RADIUS_X, RADIUS_Y] = [180, 105];
/** A box has this width, or more if a line needs it. */
const [BOX_WIDTH, LINE_HEIGHT, LETTER_WIDTH] = [122, 15, 7.5];
/** How far a client stands above or below its node's box. */
const CLIENT_AWAY = 54;
/** The space between a box and an arrow. */
const MARGIN = 4;
/** The length of an arrowhead. */
const HEAD = 9;
/** Each arrow keeps this far to its right, so that two arrows in opposite directions stay apart. */
const LANE = 5;
/** The size of an arrow's number, and its places along the arrow, the best one first. */
const BADGE = 16;
const BADGE_SHARES = [0.5, 0.35, 0.65, 0.2, 0.8];
/** The number of colours for values. */
const HUES = 5;

/** Draw an experiment. Returns the text of an HTML file. */
export function drawHtml(played: Played, of: Experiment, settings: Values<Flags>): string {
  const { columns } = played;
  const choices = letteredChoices(of.guess).map((choice, index) =>
    `<label><input type="radio" name="guess" value="${letterOf(index)}"> ${escape(choice)}</label>`
  );
  const answer = [
    `<p id="answer" data-right="${letterOf(rightChoice(played, of.guess))}"><span id="verdict"></span>`,
    `${escape(describeAnswer(played, of.guess))}</p><p>${escape(of.idea)}</p>`,
  ].join("");
  const hues = new Hues();
  const steps = columns[0]!.steps.map(({ caption }, index) =>
    section(
      `${index + 1}. ${escape(caption)}`,
      columns.map((column) => `<h3>${escape(column.title)}</h3>${drawStep(column.steps[index]!, hues)}`),
    )
  );
  return [
    `<!DOCTYPE html>`,
    `<html lang="en">`,
    `<head>`,
    `<meta charset="utf-8">`,
    `<meta name="viewport" content="width=device-width">`,
    `<title>denamo: ${escape(of.name)}</title>`,
    `<style>${STYLE}</style>`,
    `</head>`,
    `<body>`,
    `<header><h1>${escape(of.question)}</h1><p class="faint">${escape(of.section)}</p></header>`,
    `<main>`,
    `<section><h2>Guess first</h2><p>${escape(of.guess.ask(settings))}</p>${choices.join("")}</section>`,
    `<details><summary>The experiment, and the answer</summary>`,
    ...steps,
    section("Result", columns.map(drawResult), answer),
    `<section><h2>Where it is decided</h2><ul>${
      of.files.map(([path, decides]) => `<li><code>${escape(locate(path))}</code>: ${escape(decides)}</li>`)
        .join("")
    }</ul><p class="faint">${escape(SOURCE_NOTE)}</p><p>${escape(of.exercise)}</p></section>`,
    `</details>`,
    `</main>`,
    `<nav hidden><button id="back">Back</button><span id="place"></span><button id="next">Next</button></nav>`,
    `<script type="module">${SCRIPT}</script>`,
    `</body>`,
    `</html>`,
    ``,
  ].join("\n");
}

function section(title: string, columns: readonly string[], below = ""): string {
  const articles = columns.map((column) => `<article>${column}</article>`).join("\n");
  return `<section><h2>${title}</h2><div class="columns">\n${articles}\n</div>${below}</section>`;
}

function drawResult({ title, result: { isKept, text } }: Column): string {
  return `<h3>${escape(title)}</h3><p class="${isKept ? "good" : "bad"}">${isKept ? "✓" : "✗"} ${
    escape(text)
  }</p>`;
}

function drawStep({ nodes, messages, calls }: Step, hues: Hues): string {
  const isRing = nodes.every(({ name, share }) => name !== "" && share === undefined);
  const lines = [...Map.groupBy(calls, (call) => call)].map(([call, same]) =>
    `<li>${escape(call)}${same.length > 1 ? ` (${same.length} times)` : ""}</li>`
  );
  return `${isRing ? drawRing(nodes, messages, hues) : drawList(nodes)}<ul class="calls">${
    lines.join("")
  }</ul>`;
}

// --- a ring of nodes, with messages between them ---------------------------------------------------------------

type Point = readonly [x: number, y: number];

/** The texts of messages do not fit between the nodes. So each arrow has a number, and a list explains the numbers. */
function drawRing(nodes: readonly NodePicture[], messages: readonly Arrow[], hues: Hues): string {
  const boxes = new Map<string, Box>(nodes.map(({ name, holds }, index) => {
    const angle = 2 * Math.PI * index / nodes.length - Math.PI / 2;
    return [name, {
      x: CENTRE[0] + RADIUS_X * Math.cos(angle),
      y: CENTRE[1] + RADIUS_Y * Math.sin(angle),
      width: Math.max(BOX_WIDTH, ...holds.map((line) => line.length * LETTER_WIDTH)),
      height: (Math.max(1, holds.length) + 1) * LINE_HEIGHT + 10,
    }];
  }));
  for (const { from, to } of messages) {
    if (boxes.has(from)) continue;
    const { x, y, height } = boxes.get(to)!;
    boxes.set(from, {
      x,
      y: y + Math.sign(y - CENTRE[1]) * (height / 2 + CLIENT_AWAY),
      width: 40,
      height: 14,
    });
  }
  const groups = groupMessages(messages);
  const taken = [...boxes.values()];
  const arrows = groups.map((same, index) => ({
    open: `<g class="${isLost(same) ? "arrow lost" : "arrow"}">`,
    ...drawArrow(boxes.get(same[0]!.from)!, boxes.get(same[0]!.to)!, index + 1, taken),
  }));
  return [
    `<svg viewBox="0 0 ${WIDTH} ${HEIGHT}" role="img">`,
    ...arrows.map(({ open, line }) => `${open}${line}</g>`),
    ...arrows.map(({ open, badge }) => `${open}${badge}</g>`), // after all lines, so that no line crosses a number
    ...nodes.map((node) => drawNode(node, boxes.get(node.name)!, hues)),
    ...[...boxes].slice(nodes.length).map(([name, { x, y }]) =>
      `<text class="client" x="${round(x)}" y="${round(y + 4)}">${escape(name)}</text>`
    ),
    `</svg>`,
    `<ol class="messages">${groups.map(describeArrow).join("")}</ol>`,
  ].join("\n");
}

function drawNode({ name, isUp, holds }: NodePicture, box: Box, hues: Hues): string {
  const lines = holds.length > 0 ? holds : ["nothing"];
  const { x, y, height } = box;
  const top = y - height / 2;
  const text = lines.map((line, index) =>
    `<text class="${line === "nothing" ? "faint" : `value${hues.of(line)}`}" x="${round(x)}" y="${
      round(top + (index + 2) * LINE_HEIGHT + 2)
    }">${escape(line)}</text>`
  );
  return [
    `<g class="${isUp ? "node" : "node down"}">`,
    drawBox(box),
    `<text class="name" x="${round(x)}" y="${round(top + LINE_HEIGHT)}">${escape(name)}${
      isUp ? "" : " (down)"
    }</text>`,
    ...text,
    `</g>`,
  ].join("");
}

/** A machine or a number in the picture. `x` and `y` are its middle. */
interface Box {
  readonly x: number;
  readonly y: number;
  readonly width: number;
  readonly height: number;
}

/** The point at which a line from the middle of a box to another point leaves the box. */
function edgeOf({ x, y, width, height }: Box, to: Box): Point {
  const [dx, dy] = [to.x - x, to.y - y];
  const share = Math.min((width / 2 + MARGIN) / Math.abs(dx), (height / 2 + MARGIN) / Math.abs(dy));
  return [x + dx * share, y + dy * share];
}

/** The messages from one machine to another, for each such pair, in the order of their first messages. */
function groupMessages(messages: readonly Arrow[]): Arrow[][] {
  return [...Map.groupBy(messages, ({ from, to }) => `${from} ${to}`).values()];
}

function isLost(same: readonly Arrow[]): boolean {
  return same.some(({ hasArrived }) => !hasArrived);
}

/** The line below the picture that explains an arrow. */
function describeArrow(same: readonly Arrow[]): string {
  const texts = new Set(same.map(({ text, hasArrived }) => hasArrived ? text : `${text} ✗ never arrives`));
  const line = `${same[0]!.from} → ${same[0]!.to}: ${[...texts].join(", ")}`;
  return `<li${isLost(same) ? ` class="bad"` : ""}>${escape(line)}</li>`;
}

function overlap(a: Box, b: Box): boolean {
  return 2 * Math.abs(a.x - b.x) < a.width + b.width && 2 * Math.abs(a.y - b.y) < a.height + b.height;
}

/** Draws one arrow, and its number at a place that is free. Adds that place to `taken`. */
function drawArrow(from: Box, to: Box, number: number, taken: Box[]): { line: string; badge: string } {
  const [start, end] = [edgeOf(from, to), edgeOf(to, from)];
  const length = Math.hypot(end[0] - start[0], end[1] - start[1]);
  const [ux, uy] = [(end[0] - start[0]) / length, (end[1] - start[1]) / length];
  const at = (along: number, aside = 0): Point => [
    round(start[0] + ux * along - uy * (LANE + aside)),
    round(start[1] + uy * along + ux * (LANE + aside)),
  ];
  const neck = length - HEAD;
  const places = [0, BADGE].flatMap((aside) => BADGE_SHARES.map((share) => at(share * neck, aside)))
    .map(([x, y]): Box => ({ x, y, width: BADGE + 2, height: BADGE + 2 }));
  const place = places.find((one) => !taken.some((other) => overlap(one, other))) ?? places[0]!;
  taken.push(place);
  const head = [at(length), at(neck, HEAD / 2), at(neck, -HEAD / 2)];
  return {
    line: `<polyline points="${at(0)} ${at(neck)}"/><polygon points="${head.join(" ")}"/>`,
    badge: `${drawBox({ ...place, width: BADGE, height: BADGE })}<text x="${place.x}" y="${
      round(place.y + 4)
    }">${number}</text>`,
  };
}

function drawBox({ x, y, width, height }: Box): string {
  return `<rect x="${round(x - width / 2)}" y="${
    round(y - height / 2)
  }" width="${width}" height="${height}" rx="8"/>`;
}

// --- other pictures --------------------------------------------------------------------------------------------

function drawList(nodes: readonly NodePicture[]): string {
  const rows = nodes.map(({ name, isUp, holds, share }) => {
    if (name === "") return `<div class="dots">${escape(holds.join(""))}</div>`;
    const bar = share === undefined ? "" : `<meter min="0" max="1" value="${share.toFixed(3)}"></meter>`;
    return `<div class="${isUp ? "row" : "row down"}"><b>${escape(name)}</b>${bar}<span>${
      escape(holds.join(", "))
    }</span></div>`;
  });
  return rows.join("\n");
}

/** Gives each value a colour of its own, so that the reader sees at a glance which nodes differ. */
class Hues {
  readonly #known = new Map<string, number>();

  of(line: string): number {
    const value = line.replace(/ \(.*\)$/, "").replace(/^for node\d+: /, "");
    const hue = this.#known.get(value) ?? this.#known.size % HUES;
    this.#known.set(value, hue);
    return hue;
  }
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
