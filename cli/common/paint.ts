/** Colours, tables and bars for a terminal. All functions return text and print nothing. */

import { stripVTControlCharacters, styleText } from "node:util";
import { format as formatBytes } from "@std/fmt/bytes";

const HUES = ["cyan", "yellow", "magenta", "green", "blue", "red"] as const;

/** Functions that give text a colour, or leave it unchanged. */
export type Paint = ReturnType<typeof paint>;

/** Create a {@link Paint}, with colours or without. */
export function paint(coloured: boolean) {
  // The caller has decided whether the terminal shows colours, so `styleText` must not decide it again.
  const style = (name: typeof HUES[number] | "bold" | "dim") => (text: string): string =>
    coloured && text !== "" ? styleText(name, text, { validateStream: false }) : text;
  return {
    green: style("green"),
    yellow: style("yellow"),
    red: style("red"),
    bold: style("bold"),
    dim: style("dim"),
    /** Gives `text` the colour number `index` of a small palette. Used to show each node in its own colour. */
    nth: (index: number, text: string) => style(HUES[index % HUES.length]!)(text),
  };
}

/** The width of a text in columns. Colour codes have no width. */
export function width(text: string): number {
  return [...stripVTControlCharacters(text)].length;
}

/** A table with aligned columns. If a heading begins with `>`, its column is aligned to the right. */
export function table(paint: Paint, headings: readonly string[], rows: readonly (readonly string[])[]) {
  const names = headings.map((heading) => heading.replace(/^>/, ""));
  const widths = names.map((name, column) =>
    Math.max(width(name), ...rows.map((row) => width(row[column] ?? "")))
  );
  const line = (cells: readonly string[]) =>
    cells.map((cell, column) => {
      const gap = " ".repeat(widths[column]! - width(cell));
      return headings[column]!.startsWith(">") ? gap + cell : cell + gap;
    }).join("  ").trimEnd();
  return [names.map(paint.dim), ...rows].map((cells) => line(cells) + "\n").join("");
}

/** A bar for a value from 0 to 1, with a precision of an eighth of a character. A full bar has `columns` characters. */
export function bar(share: number, columns: number): string {
  const eighths = Math.round(Math.min(1, Math.max(0, share)) * columns * 8);
  const rest = eighths % 8;
  return "█".repeat(Math.floor(eighths / 8)) + (rest > 0 ? "▏▎▍▌▋▊▉"[rest - 1] : "");
}

/** Cut a text that is wider than `columns`. Colour codes are kept, and have no width. */
export function clip(text: string, columns: number): string {
  if (width(text) <= columns) return text;
  let left = columns - 1;
  const cut = (match: string, colour?: string) => {
    if (colour) return match;
    const room = left;
    left--;
    if (room > 0) return match;
    return room === 0 ? "…" : "";
  };
  return text.replace(/(\p{Cc}\[\d*m)|./gu, cut);
}

/** Break a text without colours into lines of at most `columns` characters. A longer word gets a line of its own. */
export function wrap(text: string, columns: number): string[] {
  const lines: string[] = [];
  for (const word of text.split(" ")) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && width(longer) <= columns) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}

/** A duration for people: `240 ms`, `3.2 s`, `5 min`, `2 h 5 min`, `3 d 4 h`. */
export function duration(ms: number): string {
  if (ms < 999.5 || !Number.isFinite(ms)) return `${Math.round(ms)} ms`;
  if (ms < 59_950) return `${(ms / 1000).toFixed(1)} s`;
  const { days, hours, minutes } = Temporal.Duration.from({ minutes: Math.max(1, Math.floor(ms / 60_000)) })
    .round({ largestUnit: ms < 48 * 3_600_000 ? "hours" : "days" });
  if (days > 0) return `${days} d ${hours} h`;
  if (hours > 0) return `${hours} h ${minutes} min`;
  return `${minutes} min`;
}

/** A number of bytes for people, such as `1.5 MiB`. */
export function size(bytes: number): string {
  if (bytes < 1024 || !Number.isFinite(bytes)) return `${bytes} B`;
  const options = { binary: true, locale: "en", minimumFractionDigits: 1, maximumFractionDigits: 1 };
  return formatBytes(bytes, options).replace(",", "").replace("kiB", "KiB"); // IEC 80000-13 specifies a capital K
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** The first 8 digits of an id. They are enough to tell nodes apart. */
export function brief(id: string): string {
  return id.slice(0, 8);
}
