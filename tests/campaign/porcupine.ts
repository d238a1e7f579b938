/**
 * Lets Porcupine (github.com/anishathalye/porcupine) decide whether a history is linearizable. We did not write this
 * checker, so it does not share our mistakes. `porcupine/commands.go` and `porcupine/transactions.go`
 * tell it what the calls mean.
 */

import { fileURLToPath } from "node:url";
import { runs, Scratch } from "../real_processes/helpers/harness.ts";
import { isRead, type RecordedCommand } from "./linearizable_commands.ts";

/** A call that was answered, or that is in doubt. A call that has certainly had no effect is not recorded. */
export interface RecordedCall {
  /** The number of the client, from 0. */
  readonly client: number;
  /** The key, or the group of keys of a transaction. It must be fit for a file name, and is absent at first. */
  readonly key: string;
  readonly command: RecordedCommand | "transaction";
  /** The value to write or to append, or the steps of a transaction; empty for the other commands. */
  readonly argument: string;
  /** Whole microseconds on one clock for all clients: before the call was sent, and after it had ended. */
  readonly startUs: number;
  readonly endUs: number;
  /**
   * The reply as text, `nil`, `WRONGTYPE`, or `no integer` if INCR refused the value. An array has commas between its
   * parts. Null if the call is in doubt.
   */
  readonly reply: string | null;
  /** Set if a node has reported the doubt. The call must then not take effect after a later acknowledged write. */
  readonly isReported?: true;
}

/** Porcupine's verdicts on the keys of a history. */
export interface KeyVerdicts {
  /** The number of keys. */
  readonly keys: number;
  /** The keys whose calls are not linearizable. */
  readonly wrong: readonly string[];
  /** The keys for which Porcupine ran out of time. */
  readonly undecided: readonly string[];
}

const SOURCE = fileURLToPath(new URL("porcupine", import.meta.url));
/** How long Porcupine may search for an order of the calls of one key. */
const KEY_LIMIT_MS = 60_000;

/** Whether this machine has Go, and has Porcupine or can download it. */
export function canBuildPorcupine(): boolean {
  return runs("sh", ["-c", 'cd "$0" && go mod download', SOURCE]);
}

/** The compiled checker. Disposing of it removes the program. */
export class Porcupine implements Disposable {
  readonly #scratch = new Scratch();
  readonly #program = `${this.#scratch.path}/porcupine`;

  private constructor() {}

  /** Compiles the checker. Rejects with the words of the compiler if that fails. */
  static async build(): Promise<Porcupine> {
    using stack = new DisposableStack();
    const porcupine = stack.use(new Porcupine());
    await output("go", ["build", "-buildvcs=false", "-o", porcupine.#program, "."], []);
    stack.move();
    return porcupine;
  }

  /**
   * Checks each key of a history. If a key is wrong or undecided, `directory` is created. It gets the calls of these
   * keys as `history.json`, and Porcupine's picture `KEY.html` for up to three wrong keys.
   */
  async check(
    calls: readonly RecordedCall[],
    directory: string,
    limitMs = KEY_LIMIT_MS,
  ): Promise<KeyVerdicts> {
    const byKey = Map.groupBy(calls, ({ key }) => key);
    // A long history does not fit in one string.
    const parts = byKey.values().map((part) =>
      JSON.stringify(
        part.map((call) => ({ ...call, isRead: call.command !== "transaction" && isRead(call.command) })),
      )
    );
    const said = await output(this.#program, [`${limitMs}ms`, directory], parts);
    const verdicts: Record<string, string> = JSON.parse(said);
    const keys = [...byKey.keys()];
    const suspects = calls.filter(({ key }) => verdicts[key] !== "Ok");
    if (suspects.length > 0) {
      Deno.mkdirSync(directory, { recursive: true });
      const lines = suspects.map((call) => JSON.stringify(call));
      Deno.writeTextFileSync(`${directory}/history.json`, `[\n${lines.join(",\n")}\n]\n`);
    }
    return {
      keys: keys.length,
      wrong: keys.filter((key) => verdicts[key] === "Illegal"),
      undecided: keys.filter((key) => verdicts[key] !== "Illegal" && verdicts[key] !== "Ok"),
    };
  }

  [Symbol.dispose](): void {
    this.#scratch[Symbol.dispose]();
  }
}

/** Runs a program with this input, and returns its output. Go runs in the folder of our source. */
async function output(program: string, args: string[], input: Iterable<string>): Promise<string> {
  const pipes = { stdin: "piped", stdout: "piped", stderr: "piped" } as const;
  const child = new Deno.Command(program, { args, ...pipes, ...program === "go" && { cwd: SOURCE } }).spawn();
  // If the program ends before it has read its input, its exit code tells that.
  const sent = ReadableStream.from(input).pipeThrough(new TextEncoderStream()).pipeTo(child.stdin).catch(
    () => {},
  );
  const [{ success, stdout, stderr }] = await Promise.all([child.output(), sent]);
  if (!success) throw new Error(`${program} failed: ${new TextDecoder().decode(stderr)}`);
  return new TextDecoder().decode(stdout);
}
