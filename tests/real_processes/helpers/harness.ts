/**
 * Provides the basic tools of the real-process tests: starting denamo servers and commands as child processes, creating
 * temporary directories, and waiting for conditions.
 *
 * The servers exit even if the test runner is killed: they run with `--stop-with-input`, and their standard input is
 * closed when the runner exits.
 */

import { fileURLToPath } from "node:url";
import type { Client } from "../../../mod.ts";
import { eachLine, PERMISSIONS, V8_FLAGS } from "../../../cli/common/local_node.ts";
import { freePorts } from "./ports.ts";

export { freePorts };

/** The root of the repository. */
export const ROOT = new URL("../../..", import.meta.url);

/** How long {@link until} waits for its condition. */
const TIMEOUT_MS = 60_000;

/** Resolves after `ms` milliseconds. Use it only for pauses. To wait for a condition, use {@link until}. */
export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/**
 * Call `probe` until its result is not false, null or undefined, and return the result. If `probe` throws, it is
 * called again. `what` names the condition in the error that is thrown after `timeoutMs`.
 */
export async function until<T>(
  what: string,
  probe: () => T | Promise<T>,
  timeoutMs = TIMEOUT_MS,
): Promise<NonNullable<T>> {
  let last: unknown;
  for (const start = performance.now(); performance.now() - start < timeoutMs; await pause(start)) {
    try {
      last = await probe();
      if (last !== false && last !== null && last !== undefined) return last as NonNullable<T>;
    } catch (error) {
      last = error;
    }
  }
  throw new Error(`waited ${timeoutMs} ms for ${what}; last: ${last}`);
}

/** The pause between two probes grows with the wait, because the probes would otherwise keep a core busy. */
function pause(start: number): Promise<void> {
  return sleep(Math.max(20, Math.min(250, (performance.now() - start) / 10)));
}

/** A temporary directory that is removed at the end of the test. */
export class Scratch implements Disposable {
  /** The path of the directory. */
  readonly path = Deno.makeTempDirSync({ prefix: "denamo-outside-" });

  /** Remove the directory. */
  [Symbol.dispose](): void {
    Deno.removeSync(this.path, { recursive: true });
  }
}

/** The arguments of `deno` that run a program of the repository as `deno task denamo` runs the CLI. */
export function denoRun(program = "cli/main.ts", root = ROOT): string[] {
  const config = fileURLToPath(new URL("deno.json", root));
  // Another checkout runs with its own flags, so that a comparison includes their effect.
  const v8Flags = root === ROOT
    ? [V8_FLAGS]
    : /--v8-flags=[\w=,-]+/.exec(Deno.readTextFileSync(config)) ?? [];
  return [
    "run",
    "--quiet",
    "--config",
    config,
    ...v8Flags,
    ...PERMISSIONS,
    fileURLToPath(new URL(program, root)),
  ];
}

/** The environment variables of every process that is started. */
export const VARIABLES: Readonly<Record<string, string>> = {
  DENO_NO_UPDATE_CHECK: "1",
  NO_COLOR: "1",
  DENAMO_STORAGE_RESERVE: "0", // the directories are removed after each test
};

/** How a command ended. */
export interface CommandResult {
  /** Its exit code. */
  readonly code: number;
  /** All of its standard output. */
  readonly out: string;
  /** All of its standard error. */
  readonly err: string;
}

/** Run `denamo` with these arguments to its end, with `input` as its standard input, and with more `variables`. */
export async function denamo(
  args: readonly string[],
  input = "",
  variables: Readonly<Record<string, string>> = {},
): Promise<CommandResult> {
  const child = new Deno.Command(Deno.execPath(), {
    args: [...denoRun(), ...args],
    env: { ...VARIABLES, ...variables },
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
  }).spawn();
  const writer = child.stdin.getWriter();
  // The program may end without reading its input.
  writer.write(new TextEncoder().encode(input)).then(() => writer.close()).catch(() => {});
  const { code, stdout, stderr } = await child.output();
  return { code, out: new TextDecoder().decode(stdout), err: new TextDecoder().decode(stderr) };
}

/** Run a program in a folder to its end, and return its standard output. Throws with all its output if it fails. */
export async function outputOf(cwd: string, ...command: string[]): Promise<string> {
  const [program, ...args] = command;
  const { success, stdout, stderr } = await new Deno.Command(program!, { args, cwd, env: VARIABLES })
    .output();
  const [out, err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes));
  if (!success) throw new Error(`${command.join(" ")}: ${out}${err}`);
  return out!;
}

/** The directory in which Deno keeps what it has downloaded. */
export async function denoDir(): Promise<string> {
  return JSON.parse(await outputOf(fileURLToPath(ROOT), Deno.execPath(), "info", "--json")).denoDir;
}

/** Options of {@link Running}. */
export interface RunOptions {
  /** The executable; by default the Deno that runs the tests. */
  readonly program?: string;
  /** All of its arguments. */
  readonly args: readonly string[];
  /** The working directory; by default that of the tests. */
  readonly cwd?: string | URL;
  /** More environment variables. */
  readonly variables?: Readonly<Record<string, string>> | undefined;
  /** Gets each line of standard error when it comes. */
  readonly onErr?: (line: string) => void;
}

/** A process that runs until the test stops it, or until it ends by itself. */
export class Running implements AsyncDisposable {
  /** Lines of standard output. */
  readonly out: string[] = [];
  /** Lines of standard error. */
  readonly err: string[] = [];
  /** Resolves to the exit code when the process and its output have ended. A signal gives 128 plus its number. */
  readonly ended: Promise<number>;
  /** Whether the process is running. */
  alive = true;
  readonly #process: Deno.ChildProcess;
  readonly #input: WritableStreamDefaultWriter<Uint8Array>;

  /** Start the process. */
  constructor({ program = Deno.execPath(), args, cwd, variables, onErr }: RunOptions) {
    this.#process = new Deno.Command(program, {
      args: [...args],
      env: { ...VARIABLES, ...variables },
      ...(cwd !== undefined && { cwd }),
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    this.#input = this.#process.stdin.getWriter();
    this.#input.closed.catch(() => {}); // the pipe breaks when the process ends
    const output = [
      eachLine(this.#process.stdout, (line) => this.out.push(line)),
      eachLine(this.#process.stderr, (line) => {
        this.err.push(line);
        onErr?.(line);
      }),
    ];
    this.ended = this.#process.status.then(async ({ code }) => {
      this.alive = false;
      await Promise.all(output);
      await this.#input.close().catch(() => {});
      return code;
    });
  }

  /** The process id. */
  get pid(): number {
    return this.#process.pid;
  }

  /** Send a signal, unless the process has ended. */
  signal(signal: Deno.Signal): void {
    if (this.alive) this.#process.kill(signal);
  }

  /** Write a line to the standard input of the process. */
  async type(line: string): Promise<void> {
    await this.#input.write(new TextEncoder().encode(`${line}\n`));
  }

  /** End the process with `kill -9`. Resolves when it has ended. */
  async kill(): Promise<void> {
    this.signal("SIGKILL");
    await this.ended;
  }

  /** Wait for a line of standard output that matches. Rejects if the process ends without such a line. */
  async said(pattern: RegExp): Promise<RegExpExecArray> {
    return await until(`${pattern} from ${this.#process.pid}`, () => {
      for (const line of this.out) {
        const match = pattern.exec(line);
        if (match) return match;
      }
      return this.alive ? null : new RegExpMiss();
    }).then((found) => {
      if (found instanceof RegExpMiss) throw new Error(`it ended without ${pattern}: ${this.err.join("\n")}`);
      return found;
    });
  }

  /** Kill the process; see {@link Running.kill}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }
}

/** Says that the process has ended, so that the line can no longer come. */
class RegExpMiss {}

/** Options of a {@link ServerProcess}. */
export interface ServerOptions extends Pick<RunOptions, "cwd" | "variables" | "onErr"> {
  /** A program that runs instead of the CLI, with the same arguments. */
  readonly program?: string | undefined;
  /** The checkout whose source runs. Default: this one. */
  readonly root?: URL | undefined;
  /** The limit of open files. */
  readonly files?: number;
  /** More flags for Deno. */
  readonly runtimeFlags?: readonly string[];
}

/** A node in its own process. */
export class ServerProcess extends Running {
  /** Start `denamo server` with these flags. */
  constructor(
    flags: readonly string[],
    { program, root, files, runtimeFlags = [], ...more }: ServerOptions = {},
  ) {
    // Another program reads its standard input itself, and ends with it.
    const stop = program === undefined ? ["--stop-with-input"] : [];
    const args = [...denoRun(program, root).toSpliced(1, 0, ...runtimeFlags), "server", ...stop, ...flags];
    const limit = ["-c", `ulimit -n ${files} && exec "$0" "$@"`, Deno.execPath()];
    super({
      ...files === undefined ? { args } : { program: "sh", args: [...limit, ...args] },
      ...more,
    });
  }

  /** Resolves to the port when the node serves requests. */
  async serving(): Promise<number> {
    return Number((await this.said(/^denamo: serving on 127\.0\.0\.1:(\d+)$/))[1]);
  }
}

/**
 * Join a node to the cluster of the member at `known`. All members must agree. On a busy machine they may not be
 * connected to each other yet, so a join that fails is tried again.
 */
export async function joined(client: Client, known: string): Promise<void> {
  await until(`a node that may join ${known}`, async () => {
    const outcome = await client.admin("join", { known }, { timeoutMs: 30_000 });
    if (!outcome.ok) throw new Error(outcome.message);
    return true;
  });
}

/** Appends the first bytes of a record to the newest log in a directory, as a power cut leaves them. */
export function tearLog(directory: string): void {
  const logs = [...Deno.readDirSync(directory)].map(({ name }) => name).filter((name) =>
    name.endsWith(".seg")
  );
  Deno.writeFileSync(`${directory}/${logs.sort().at(-1)}`, new Uint8Array(64).fill(7, 0, 4), {
    append: true,
  });
}

/** Whether this machine has a program. */
export function isInstalled(program: string): boolean {
  return runs("sh", ["-c", `command -v ${program}`]);
}

/** Whether a command succeeds. */
export function runs(program: string, args: readonly string[]): boolean {
  try {
    return new Deno.Command(program, { args: [...args] }).outputSync().success;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

/** Returns a random text as `denamo secret new` makes it. It also serves as a password. */
export function newSecret(): string {
  return crypto.getRandomValues(new Uint8Array(32)).toBase64({ alphabet: "base64url" });
}
