/**
 * Prevents offline commands that run as root from touching files that another user controls. That user could redirect
 * the command with a symbolic link at any moment, so checking for links is not enough: nobody but root may be able to
 * change the path.
 */

import { existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, realpathSync, statSync } from "node:fs";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { shellWord } from "../../storage/util/shell_word.ts";
import { CommandError, EXIT } from "./command.ts";
import { invocation } from "./local_node.ts";

const ROOT = 0;
const WRITABLE_BY_OTHERS = 0o022;
const STICKY = 0o1000;

/** The path checks for a command that runs as root. A failed check throws a {@link CommandError}. */
export class RootGuard {
  /** @param words the command line without `denamo`, for use in error messages */
  constructor(readonly words: readonly string[]) {}

  /**
   * Throws if another user owns, or can write to, a component of `path` or anything below it. Root's sticky
   * directories, such as `/tmp`, are allowed, but the component of `path` inside one must already exist.
   */
  check(path: string): void {
    this.#check(path, false);
  }

  /**
   * Like {@link check}, for a directory that is yet to be created. If another user could create it first, as in `/tmp`,
   * it is created immediately.
   */
  claim(path: string): void {
    this.#check(path, true);
  }

  /** Returns the command line that reruns this command as `user`. `user` is inserted without shell quoting. */
  commandAs(user: string): string {
    const prefix = Deno.build.os === "linux" ? "runuser --pty" : "sudo";
    return `${prefix} -u ${user} -- ${invocation()} ${this.words.map(shellWord).join(" ")}`;
  }

  #check(path: string, claims: boolean): void {
    const seen = new Set<string>();
    try {
      // Check the path in both normalized and raw form: after a symbolic link, the kernel resolves `..` differently
      // from code that normalizes the path first.
      for (const form of [resolve(path), from(Deno.cwd(), path)]) {
        this.#checkParts(form, claims);
        this.#checkBelow(form, seen);
      }
    } catch (error) {
      throw error instanceof CommandError ? error : new CommandError(error, EXIT.usage);
    }
  }

  /** Checks an absolute path from the top down, so that no other user can change a part after its check. */
  #checkParts(path: string, claims: boolean): void {
    let parent = "/";
    for (const name of path.split("/")) {
      const part = join(parent, name);
      if (isShared(parent) && !isTaken(part)) {
        if (!claims) throw new Error(`${part} does not exist`); // another user could create it after this check
        mkdirSync(part, { mode: 0o700 });
      }
      parent = isTaken(part) ? this.#checkEntry(part) : part;
    }
  }

  #checkBelow(path: string, seen: Set<string>): void {
    if (seen.has(path) || !statSync(path, { throwIfNoEntry: false })?.isDirectory()) return;
    seen.add(path);
    for (const name of readdirSync(path)) this.#checkBelow(this.#checkEntry(`${path}/${name}`), seen);
  }

  /** Checks one file, directory or link. Returns the path to which it leads. */
  #checkEntry(path: string): string {
    const entry = lstatSync(path);
    if (entry.uid !== ROOT) {
      throw new CommandError([
        `refusing to run as root, because another user owns ${path}`,
        `use paths that only root can change, or run: ${this.commandAs(`"$(id -nu ${entry.uid})"`)}`,
      ], EXIT.usage);
    }
    if (entry.isSymbolicLink()) {
      const target = realpathSync(path); // throws if the links form a loop
      this.#checkParts(from(dirname(path), readlinkSync(path)), false);
      return target;
    }
    const isSticky = entry.isDirectory() && (entry.mode & STICKY) !== 0;
    if (isShared(path) && !isSticky) {
      throw new CommandError([
        `refusing to run as root, because other users can write to ${path}`,
        `use paths that only root can change, or run as the node's user: ${this.commandAs("denamo")}`,
      ], EXIT.usage);
    }
    return path;
  }
}

/** Makes `path` absolute, and keeps each `..` in it. */
function from(directory: string, path: string): string {
  return isAbsolute(path) ? path : `${directory}/${path}`;
}

/** Whether anything exists at a path, even if it is only a dangling symbolic link. */
function isTaken(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
}

function isShared(path: string): boolean {
  return existsSync(path) && (statSync(path).mode & WRITABLE_BY_OTHERS) !== 0;
}
