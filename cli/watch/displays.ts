/** The two displays of `denamo watch`: a full-screen page, and plain output that is printed line by line. */

import type { Clock } from "../../storage/env/environment.ts";
import { paint } from "../common/paint.ts";
import type { Terminal } from "../common/terminal.ts";
import type { ClusterSnapshot, Observer } from "./observer.ts";
import { drawPage, formatStatusLine, formatTime } from "./page.ts";

/** When not in full-screen mode, `denamo watch` prints the cluster's state this often, and each event at once. */
const LINE_MS = 10_000;

/** Prints the state of the cluster at intervals, and a line for each event. */
export class LineDisplay {
  #isSilent = false;
  #printedAt = -Infinity;

  constructor(readonly terminal: Terminal, readonly clock: Clock) {}

  /** Show the latest state of the cluster. `look` is null if no member answers. */
  show(look: ClusterSnapshot | null): void {
    if (look === null) {
      if (!this.#isSilent) this.#print("no member answers");
      this.#isSilent = true;
      return;
    }
    for (const { text } of look.news) this.#print(text);
    const now = this.clock.now();
    if (this.#isSilent || now >= this.#printedAt + LINE_MS) {
      this.#print(formatStatusLine(look));
      this.#printedAt = now;
    }
    this.#isSilent = false;
  }

  #print(text: string): void {
    this.terminal.out(`${formatTime(this.clock.wall())}  ${text}\n`);
  }
}

/** Maps the input sequence of each scroll key to the number of rows that it scrolls the table of members. */
const STEPS: Readonly<Record<string, number>> = {
  "\x1b[A": -1,
  "\x1bOA": -1,
  "k": -1,
  "\x1b[B": 1,
  "\x1bOB": 1,
  "j": 1,
  "\x1b[5~": -10,
  "\x1b[6~": 10,
};

/** The keys that end the command: q and Ctrl-C. */
const QUIT: readonly string[] = ["q", "Q", "\x03"];

/** Draws a page in the whole window again and again. Only lines that have changed are written, so nothing flickers. */
export class WindowDisplay {
  #last: ClusterSnapshot | null = null;
  #answeredAt: number;
  #skipped = 0;
  #drawn: readonly string[] = [];

  /** Take over the window of the terminal. `onQuit` is called when the user wants to end the command. */
  constructor(readonly terminal: Terminal, readonly observer: Observer, onQuit: () => void) {
    this.#answeredAt = observer.clock.now();
    const onKey = (key: string) => {
      if (QUIT.includes(key[0]!)) return onQuit();
      this.#skipped = Math.max(0, this.#skipped + (STEPS[key] ?? 0));
      this.#draw();
    };
    const onResize = () => {
      this.#drawn = [];
      this.terminal.out("\x1b[2J"); // clear the window
      this.#draw();
    };
    this.terminal.takeWindow(onKey, onResize);
  }

  show(look: ClusterSnapshot | null): void {
    if (look !== null) {
      this.#last = look;
      this.#answeredAt = this.observer.clock.now();
    }
    this.#draw();
  }

  #draw(): void {
    if (this.#last === null) return;
    const { history, clock } = this.observer;
    const silentMs = clock.now() - this.#answeredAt;
    const page = { look: this.#last, history, silentMs, skipped: this.#skipped };
    const { lines, skipped } = drawPage(page, this.terminal, paint(this.terminal.coloured));
    const changed = lines.map((line, row) =>
      line === this.#drawn[row] ? "" : `\x1b[${row + 1};1H${line}\x1b[K`
    );
    this.terminal.out(changed.join(""));
    this.#drawn = lines;
    this.#skipped = skipped;
  }
}
