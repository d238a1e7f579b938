/**
 * Runs Deno's Windows build under Wine. `.ci/windows` prepares that build, and `WINDOWS_DENO` contains its path.
 *
 * The paths of the checkout, the home directory and the temporary directory all contain a space, to expose quoting
 * bugs.
 */

import { cpSync, existsSync } from "node:fs";
import { dirname } from "node:path";
import { denoDir, isInstalled, outputOf, ROOT, Running, Scratch } from "./harness.ts";

const WINDOWS_DENO = Deno.env.get("WINDOWS_DENO") ?? "";
export const HAS_WINE = WINDOWS_DENO !== "" && isInstalled("wine");

const SOURCES = "actors cli net storage tests mod.ts deno.json deno.lock".split(" ");

/** Returns the name under which Wine's programs find an absolute path. */
export function windowsPath(path: string): string {
  return `Z:${path.replaceAll("/", "\\")}`;
}

/** A new Windows with a checkout of denamo. Disposing ends all its processes, and removes it. */
export class Wine implements AsyncDisposable {
  readonly #scratch = new Scratch();
  readonly #prefix = `${this.#scratch.path}/wine`;
  readonly #cache = `${this.#scratch.path}/cache`;
  /** The working directory of all commands. */
  readonly checkout = `${this.#scratch.path}/my denamo`;
  readonly #variables = [
    `WINEPREFIX=${this.#prefix}`,
    `DENO_DIR=${windowsPath(this.#cache)}`,
    `WINEPATH=${windowsPath(dirname(WINDOWS_DENO))}`,
    "WINEDEBUG=-all",
    "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=", // no dialogs, and no entries in the user's menu
    "USER=Ann Lee",
  ];

  async install(): Promise<void> {
    for (const name of SOURCES) cpSync(new URL(name, ROOT), `${this.checkout}/${name}`, { recursive: true });
    for (const path of [this.#prefix, this.#cache]) Deno.mkdirSync(path);
    const downloads = await denoDir();
    for (const name of ["npm", "remote"]) {
      if (existsSync(`${downloads}/${name}`)) {
        Deno.symlinkSync(`${downloads}/${name}`, `${this.#cache}/${name}`);
      }
    }
    // Wine's services stay for a minute after the last program. They must not inherit a pipe, which would not end.
    await this.#run("sh", "-c", "{ wineserver -p60 && wine winecfg -v win10; } >/dev/null 2>&1");
    // esbuild looks for this library only in the system's folder.
    const library = "bcryptprimitives.dll";
    Deno.copyFileSync(
      `${dirname(WINDOWS_DENO)}/${library}`,
      this.linuxPath(`C:/windows/system32/${library}`),
    );
  }

  /** Returns the name under which the test finds an absolute path of Wine's programs. */
  linuxPath(path: string): string {
    return `${this.#prefix}/dosdevices/${path[0]!.toLowerCase()}${path.slice(1).replaceAll("\\", "/")}`;
  }

  /** Runs `deno` to its end, and returns its standard output. Throws if it fails. */
  deno(...args: string[]): Promise<string> {
    return this.#run("wine", WINDOWS_DENO, ...args);
  }

  /** Starts `deno`. Wine turns SIGINT into a Ctrl-C for this process alone. */
  start(...args: string[]): Running {
    const command = [...this.#variables, "wine", WINDOWS_DENO, ...args];
    return new Running({ program: "env", args: command, cwd: this.checkout });
  }

  /** Counts the processes of Deno. Wine's own tools would start a desktop, which keeps their output open. */
  async countProcesses(): Promise<number> {
    const script = 'cat $(grep -lsF "$WINEPREFIX" /proc/[0-9]*/environ | sed s/environ/cmdline/) || true';
    return (await this.#run("sh", "-c", script)).split("deno.exe").length - 1;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _scratch = this.#scratch;
    await this.#run("sh", "-c", "wineserver -k; wineserver -w");
  }

  #run(...command: string[]): Promise<string> {
    return outputOf(this.checkout, "env", ...this.#variables, ...command);
  }
}
