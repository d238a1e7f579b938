/**
 * Lets several test files share one isolate of V8.
 *
 * `deno test` starts an isolate for each file, which loads and compiles the product anew. That takes longer than most
 * files' tests. A group is a module that imports some files of one folder. A failure still names its own file and line.
 */

import { globSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** The folders with many short test files, and how many make a group. Larger groups would leave cores idle. */
const MAX_FILES: Readonly<Record<string, number>> = {
  "actors": 32,
  "cli": 16,
  "net": 16,
  "storage": 16,
  "tests/scenarios": 8,
};

/** Snapshots, hooks, global variables and the heap belong to the isolate, so a file that uses them needs its own. */
const NEEDS_ISOLATE = /assertSnapshot|Deno\.test\.(before|after)|globalThis|memoryUsage/;

/**
 * Writes groups into `directory`. Returns the arguments with which `deno test` runs them instead of their files.
 *
 * @param isChosen whether a test file shall run; its path begins at the working directory, and has slashes
 */
export function writeGroups(directory: string, isChosen: (file: string) => boolean): string[] {
  const args: string[] = [];
  for (const [folder, maxFiles] of Object.entries(MAX_FILES)) {
    const files = findPaths(`${folder}/**/*_test.ts`)
      .filter((file) => isChosen(file) && !NEEDS_ISOLATE.test(Deno.readTextFileSync(file)));
    args.push(...files.map(ignore));
    for (let number = 1; files.length > 0; number++) {
      const path = join(directory, `${folder.replaceAll("/", ".")}.${number}.js`);
      const imports = files.splice(0, maxFiles).map((file) => `import "${pathToFileURL(file)}";\n`);
      Deno.writeTextFileSync(path, imports.join(""));
      args.push(path);
    }
  }
  return args;
}

/** Returns the sorted paths that match a pattern. They begin at the working directory, and have slashes. */
export function findPaths(pattern: string): string[] {
  return globSync(pattern, { exclude: ["**/node_modules"] }).map((path) => path.replaceAll("\\", "/")).sort();
}

/** Deno 2.9 ignores only patterns, and no plain paths, if it also runs a folder outside of the manifest's. */
export function ignore(path: string): string {
  return `--ignore=**/${path}`;
}
