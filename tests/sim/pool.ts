/**
 * A pool of worker processes that simulate histories in parallel. If a history crashes its process or never ends, only
 * that process is lost. The history is reported as a failure with its seed, and a new process takes over.
 */

import { eachLine } from "../../cli/common/local_node.ts";
import { STOPS } from "../../cli/common/before_loading.ts";
import { TEST_V8_FLAGS } from "../../storage/util/testing/v8_flags.ts";
import type { Plan } from "./plans/plan.ts";
import { brokenOff, type HistoryVerdict, VERDICT } from "./checkers/verdict.ts";

/** Options of a {@link Pool}. */
export interface PoolOptions {
  /** The number of processes. */
  readonly workers: number;
  /**
   * The time limit of a history in real milliseconds. Default: two minutes. A history usually takes half a second.
   */
  readonly limitMs?: number;
  /** The arguments with which `deno` starts a worker process. By default it runs `worker.ts`. */
  readonly program?: readonly string[];
}

const LIMIT_MS = 120_000;
/**
 * The default arguments of a worker. It needs `--allow-read` to load the Lua interpreter when the first script runs.
 */
const PROGRAM = [
  "run",
  "--quiet",
  "--no-prompt",
  "--allow-read",
  TEST_V8_FLAGS,
  new URL("./worker.ts", import.meta.url).href,
];
/** How many characters from the end of a worker's standard error are kept for the report of a crash. */
const LAST_WORDS = 2_000;

/** Simulates histories in parallel worker processes. */
export class Pool implements AsyncDisposable {
  readonly #options: PoolOptions;
  readonly #idle: Worker[] = [];
  readonly #all = new Set<Worker>();
  readonly #waiting: ((worker: Worker) => void)[] = [];

  /** @param options the number of processes, and their limits */
  constructor(options: PoolOptions) {
    this.#options = options;
  }

  /** How many histories are simulated at the same time. */
  get workers(): number {
    return this.#options.workers;
  }

  /** Simulates and checks a plan as soon as a worker is free, and returns the result. */
  async run(plan: Plan): Promise<HistoryVerdict> {
    const worker = await this.#take();
    const verdict = await worker.run(plan, this.#options.limitMs ?? LIMIT_MS);
    if (!worker.isUp) this.#all.delete(worker);
    const next = this.#waiting.shift();
    if (next) next(worker.isUp ? worker : this.#start());
    else if (worker.isUp) this.#idle.push(worker);
    return worker.isStopped ? await this.run(plan) : verdict;
  }

  async #take(): Promise<Worker> {
    const idle = this.#idle.pop();
    if (idle) return idle;
    if (this.#all.size < this.#options.workers) return this.#start();
    return await new Promise((resolve) => this.#waiting.push(resolve));
  }

  #start(): Worker {
    const worker = new Worker(this.#options.program ?? PROGRAM);
    this.#all.add(worker);
    return worker;
  }

  /** Kills all worker processes, including the busy ones. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#all].map((worker) => worker.end()));
  }
}

/** A worker process, which simulates one plan at a time. */
class Worker {
  /** Whether the process can take another plan. */
  isUp = true;
  /**
   * Whether a stop signal such as Ctrl-C ended the process before it had installed its signal handlers. The history is
   * not to blame in that case, so the pool runs it again.
   */
  isStopped = false;
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;
  readonly #over: Promise<unknown>;
  #onVerdict: (verdict: HistoryVerdict) => void = () => {};
  #onOver = () => {};
  #lastWords = "";

  constructor(program: readonly string[]) {
    this.#process = new Deno.Command(Deno.execPath(), {
      args: [...program],
      env: { DENO_NO_UPDATE_CHECK: "1" },
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    const outputs: Promise<void>[] = [
      eachLine(this.#process.stdout, (line) => {
        if (line.startsWith(VERDICT)) this.#onVerdict(JSON.parse(line.slice(VERDICT.length)));
        else Deno.stderr.writeSync(new TextEncoder().encode(`${line}\n`)); // code inside a node has printed something
      }),
      eachLine(this.#process.stderr, (line) => {
        this.#lastWords = `${this.#lastWords}${line}\n`.slice(-LAST_WORDS);
      }),
    ];
    this.#over = Promise.all([this.#process.status, ...outputs]).then(([{ code, signal }]) => {
      this.isStopped = signal !== null && STOPS.includes(signal);
      this.#lastWords += signal === null ? `exit code ${code}` : `ended by ${signal}`;
      this.#onOver();
    });
  }

  async run(plan: Plan, limitMs: number): Promise<HistoryVerdict> {
    const { promise, resolve } = Promise.withResolvers<HistoryVerdict>();
    const fail = (checker: string, detail: string) => {
      this.isUp = false;
      resolve(brokenOff(plan, checker, detail));
    };
    this.#onVerdict = resolve;
    this.#onOver = () => fail("the history took its process along", this.#lastWords);
    const limit = setTimeout(
      () => fail("the history does not end", `no end within ${limitMs / 1_000} s of real time`),
      limitMs,
    );
    this.#input.write(new TextEncoder().encode(`${JSON.stringify(plan)}\n`)).catch(() => {}); // reported by `#onOver`
    const verdict = await promise;
    clearTimeout(limit);
    if (!this.isUp) await this.end();
    return verdict;
  }

  async end(): Promise<void> {
    this.isUp = false;
    try {
      this.#process.kill("SIGKILL");
    } catch {
      // The process has already ended.
    }
    await this.#input.abort().catch(() => {});
    await this.#over;
  }
}
