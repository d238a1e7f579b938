/**
 * Decides which `deno test` processes `deno task test` starts, and which files each of them runs.
 *
 * Deno runs every test file in an isolate of its own, where the product is loaded and compiled again. That takes longer
 * than the tests of most files. So files of one folder are run as a group: a module that imports them all.
 *
 * Tests of real processes often wait, and simulated tests never do. So the two kinds run side by side.
 */

/** The product. Its tests stand beside the code. */
export const PRODUCT: readonly string[] = [
  "actors",
  "storage",
  "net",
  "cli",
  "mod.ts",
  "README.md",
  "LEARN.md",
];
/** The tests in these folders start real nodes. */
const REAL = ["tests/outside/", "tests/campaign/"];
/** Larger groups would leave cores idle at the end of a run. */
const GROUP_FILES = 12;

/** A file with tests. */
export interface TestFile {
  /** The path below the root of the repository, with slashes. */
  readonly path: string;
  /** Whether it has snapshots. Deno finds them by the name of the file that it runs, so such a file runs alone. */
  readonly hasSnapshots: boolean;
}

/** Every test file is in exactly one of these lists. */
export interface RunPlan {
  /** The files that start real nodes. They run one after the other. */
  readonly real: readonly string[];
  /** The other files that have an isolate of their own. */
  readonly alone: readonly string[];
  /** The files that share an isolate, by the name of their group. */
  readonly groups: ReadonlyMap<string, readonly string[]>;
}

/** Divides test files into those that start real nodes, those that run alone, and groups. */
export function planRun(files: readonly TestFile[]): RunPlan {
  const { real = [], alone = [], grouped = [] } = Object.groupBy(
    files.toSorted((a, b) => a.path < b.path ? -1 : 1),
    ({ path, hasSnapshots }) =>
      REAL.some((folder) => path.startsWith(folder)) ? "real" : hasSnapshots ? "alone" : "grouped",
  );
  const pathsOf = (some: readonly TestFile[]) => some.map(({ path }) => path);
  const groups = new Map<string, string[]>();
  for (const [folder, paths] of Map.groupBy(pathsOf(grouped), folderOf)) {
    const count = Math.ceil(paths.length / GROUP_FILES);
    for (let n = 0; n < count; n++) {
      groups.set(
        `${folder}.${n + 1}`,
        paths.filter((_, at) => at % count === n),
      );
    }
  }
  return { real: pathsOf(real), alone: pathsOf(alone), groups };
}

/** The first two folders of a path, joined by a dot. */
function folderOf(path: string): string {
  return path.split("/").slice(0, -1).slice(0, 2).join(".");
}

/** What the arguments of `deno task test` ask for. */
export interface Selection {
  /** The files and folders whose tests run. Null if `options` names them. */
  readonly paths: readonly string[] | null;
  /** The arguments for `deno test`. */
  readonly options: readonly string[];
  /** Whether the types are checked. */
  readonly checksTypes: boolean;
}

/** Reads the arguments of `deno task test`. */
export function readSelection(given: readonly string[]): Selection {
  const options = given.filter((one) => one !== "--all" && one !== "--no-check");
  // A word after an option may be its value, as in `--reporter dot`.
  const isPath = (one: string) =>
    !one.startsWith("-") && (/[./]/.test(one) || ["tests", ...PRODUCT].includes(one));
  const paths = given.some(isPath) ? null : given.includes("--all") ? [...PRODUCT, "tests"] : PRODUCT;
  return { paths, options, checksTypes: !given.includes("--no-check") };
}
