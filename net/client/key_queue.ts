/**
 * Orders the calls that one client makes on the same key. A write waits for all earlier calls, and a read waits for
 * earlier writes. Otherwise two concurrent updates would both read the old value, and one change would be lost or
 * become a sibling.
 */

/** Whether a call changes its key. */
export type TurnKind = "read" | "write";

/** The calls on one key that are running or waiting. */
interface Line {
  readers: number;
  isWriting: boolean;
  readonly waiting: Set<{ readonly kind: TurnKind; readonly begin: () => void }>;
}

/** Keeps the calls on each key in order: a write waits for all earlier calls, a read for earlier writes. */
export class KeyQueue {
  readonly #lines = new Map<string, Line>();

  /** Returns null if a call on `key` may begin now. Otherwise calls `begin` later, and returns a cancel function. */
  ask(key: string, kind: TurnKind, begin: () => void): (() => void) | null {
    let line = this.#lines.get(key);
    if (line === undefined) this.#lines.set(key, line = { readers: 0, isWriting: false, waiting: new Set() });
    if (line.waiting.size === 0 && mayBegin(line, kind)) {
      enter(line, kind);
      return null;
    }
    const waiting = { kind, begin };
    line.waiting.add(waiting);
    return () => {
      if (line.waiting.delete(waiting)) this.#next(key, line);
    };
  }

  end(key: string, kind: TurnKind): void {
    const line = this.#lines.get(key)!;
    if (kind === "write") line.isWriting = false;
    else line.readers--;
    this.#next(key, line);
  }

  #next(key: string, line: Line): void {
    for (const waiting of line.waiting) {
      if (!mayBegin(line, waiting.kind)) return;
      line.waiting.delete(waiting);
      enter(line, waiting.kind);
      waiting.begin();
    }
    if (line.readers === 0 && !line.isWriting) this.#lines.delete(key);
  }
}

function mayBegin({ readers, isWriting }: Line, kind: TurnKind): boolean {
  return !isWriting && (kind === "read" || readers === 0);
}

function enter(line: Line, kind: TurnKind): void {
  if (kind === "write") line.isWriting = true;
  else line.readers++;
}
