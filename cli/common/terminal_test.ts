import { assert, assertEquals, assertMatch, assertThrows } from "../../storage/util/testing/assert.ts";
import { NEEDS_UNIX } from "../../storage/util/testing/systems.ts";
import { RealTerminal } from "./terminal.ts";
import { Exited } from "../testing/world.ts";

/** A stream that takes at most `atOnce` bytes in one write. It throws `failure` when it holds `space` bytes. */
class Pipe {
  readonly bytes: number[] = [];
  constructor(readonly atOnce: number, readonly space: number, readonly failure: Error) {}

  writeSync(bytes: Uint8Array): number {
    if (this.bytes.length >= this.space) throw this.failure;
    this.bytes.push(...bytes.subarray(0, this.atOnce));
    return Math.min(bytes.length, this.atOnce);
  }

  get text(): string {
    return new TextDecoder().decode(Uint8Array.from(this.bytes));
  }
}

class Stage extends RealTerminal {
  override exit(code: number): never {
    throw new Exited(code);
  }
}

const FULL = new Error("No space left on device (os error 28)");

/** The exit code that `task` ends the process with, if it does. */
function exitOf(task: () => void): number | undefined {
  try {
    task();
    return undefined;
  } catch (error) {
    assert(error instanceof Exited);
    return error.code;
  }
}

Deno.test("terminal: if a write takes only a part of the text, the rest is written too", () => {
  const stdout = new Pipe(3, Infinity, FULL);
  new Stage(stdout, stdout).out("a long line\n");
  assertEquals(stdout.text, "a long line\n");
});

Deno.test("terminal: if output cannot be written, it prints one line to standard error and exits with 1", () => {
  for (const write of [(t: Stage) => t.out("text"), (t: Stage) => t.outBytes(Uint8Array.of(1, 2, 3))]) {
    const stderr = new Pipe(100, Infinity, FULL);
    assertEquals(exitOf(() => write(new Stage(new Pipe(1, 2, FULL), stderr))), 1);
    const line = "denamo: cannot write to standard output: No space left on device (os error 28)\n";
    assertEquals(stderr.text, line);
  }
});

Deno.test("terminal: if standard output cannot be written, the error message begins with the name of the program", () => {
  const stderr = new Pipe(100, Infinity, FULL);
  assertEquals(exitOf(() => new Stage(new Pipe(1, 2, FULL), stderr, "sim").out("text")), 1);
  assertMatch(stderr.text, /^sim: cannot write to standard output: /);
});

Deno.test("terminal: it does not fail if nobody reads its output any more, or if standard error cannot be written", () => {
  const gone = new Pipe(1, 0, new Deno.errors.BrokenPipe());
  const left = new Stage(gone, gone);
  assertEquals(left.abandoned, false);
  assertEquals(exitOf(() => left.out("text")), undefined);
  assertEquals(left.abandoned, true);
  const full = new Pipe(1, 0, FULL);
  assertEquals(exitOf(() => new Stage(full, full).err("text")), undefined);
});

Deno.test(
  "the group may read a secret file, but not change it, and others may do neither",
  NEEDS_UNIX,
  () => {
    const path = Deno.makeTempFileSync();
    const readWith = (mode: number) => {
      Deno.chmodSync(path, mode);
      return new RealTerminal().readSecret(path);
    };
    try {
      Deno.writeTextFileSync(path, "secret");
      for (const mode of [0o400, 0o600, 0o440, 0o640]) assertEquals(readWith(mode), "secret");
      for (const mode of [0o444, 0o660, 0o602]) assertThrows(() => readWith(mode), Error, "chmod 600");
    } finally {
      Deno.removeSync(path);
    }
  },
);
