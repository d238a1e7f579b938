/** Shows the progress of a long command on standard error: as a bar on a terminal, and otherwise as lines. */

import { bar } from "./paint.ts";
import type { Terminal } from "./terminal.ts";

/** How often a line is printed if standard error is not a terminal. */
const LINE_EVERY_MS = 15_000;
const REDRAW_EVERY_MS = 100;
const BAR_COLUMNS = 30;
const CLEAR_LINE = "\r\x1b[K";

type Screen = Pick<Terminal, "watched" | "columns" | "err">;

export class Progress {
  #shownAt: number;

  constructor(readonly terminal: Screen, readonly now = () => performance.now()) {
    this.#shownAt = now();
  }

  /** Show the progress. `share` is the finished part of the work, from 0 to 1, and `text` describes the progress. */
  show(share: number, text: string): void {
    const { watched, columns } = this.terminal;
    const now = this.now();
    if (now - this.#shownAt < (watched ? REDRAW_EVERY_MS : LINE_EVERY_MS)) return;
    this.#shownAt = now;
    // The bar gets only the columns that the text leaves free.
    const room = Math.max(0, Math.min(BAR_COLUMNS, columns - 2 - text.length));
    const line = `${bar(share, room).padEnd(room, "·")} ${text}`.trimStart();
    this.terminal.err(watched ? `${CLEAR_LINE}${line.slice(0, columns - 1)}` : `${text}\n`);
  }

  /** Remove the bar, so that other text can be printed. */
  clear(): void {
    if (this.terminal.watched) this.terminal.err(CLEAR_LINE);
  }
}
