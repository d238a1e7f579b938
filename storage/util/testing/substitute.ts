/**
 * Plants bugs in the product, which has no hooks for that.
 *
 * A test that is declared with {@link testWithSubstitutes} runs in a child process. An import map replaces each module
 * of the product there by a copy with one more export, which assigns to the module's functions and classes. Imports are
 * live bindings, so {@link substitute} changes a function for all its callers, also for those in its own module.
 *
 * All such tests of one file share one child process, because a process takes a second to load the product. It
 * runs a test when `deno test` asks for it, so `--filter` works as usual.
 *
 * @example
 * ```ts ignore
 * import * as mergeModule from "../merge.ts";
 *
 * testWithSubstitutes("planted bug: a merge keeps only the local object", () => {
 *   substitute(mergeModule, (original) => ({ merge: (local) => original.merge(local, local) }));
 *   // ... run a scenario, and assert that the loss is noticed
 * });
 * ```
 *
 * @module
 */

import { type ChildProcess, fork } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import process from "node:process";
import { fileURLToPath, pathToFileURL } from "node:url";
import { replaceMethod, restoreMethods } from "../../../net/test_cluster/instruments/methods.ts";
import * as assertModule from "../assert.ts";
import denoJson from "../../../deno.json" with { type: "json" };
import { TEST_V8_FLAGS } from "./v8_flags.ts";

const ROOT = new URL("../../../", import.meta.url);
/** The folders whose modules the import map replaces. */
const REPLACED = ["actors/", "net/", "storage/"];
/** The export that a replaced module has in addition. */
const ASSIGN = "assignForTest";
/** Deno reports a test at the place that this property of its function names. */
const LOCATION = Symbol.for("Deno.test.location");
/** Matches the URL of a module's copy in a stack. The group is the module's path, with dots for slashes. */
const COPY = /file:\S*\/dist\/substitutes\/\w+\.(\S+)(?=\.ts:)/g;

/** Some exports of a module. An export `valueOf` is left out, because every object has a method of that name. */
type Substitutes<M> = Partial<Omit<M, "valueOf">>;
type Assign = (name: string, value: unknown) => void;

const bodies = new Map<string, () => unknown>();
const undos: (() => void)[] = [];
let child: ChildProcess | undefined;

/** Declares a test in which {@link substitute} works. The substitutes end with the test. */
export function testWithSubstitutes(title: string, body: () => unknown): void {
  if (bodies.has(title)) throw new Error(`two tests have the title "${title}"`);
  if (bodies.size === 0) Deno.test.afterAll(() => void child?.kill("SIGKILL"));
  bodies.set(title, body);
  const caller = /file:.*:\d+:\d+/.exec(new Error().stack!.split("\n")[2]!)?.[0];
  // Plain `deno test` may start no process.
  const ignore = Deno.permissions.querySync({ name: "run" }).state !== "granted";
  Deno.test(title, { ignore }, Object.assign(() => runInChild(title), { [LOCATION]: caller }));
}

/**
 * Replaces exported functions or classes of a module, until the test ends or calls {@link removeSubstitutes}.
 *
 * @param module the result of `import * as module`
 * @param make gets the exports as they were before. A substitute calls the original through this argument: an imported
 * name already refers to the substitute.
 * @param options.keepsAssertions by default the assertions of the product are off while a substitute is in place. A
 * planted bug must be found by the checks of the test, and an assertion would stop it before they see it.
 * @throws {Error} outside of {@link testWithSubstitutes}, and for an export that is declared with `const`
 */
export function substitute<M extends object>(
  module: M,
  make: (original: M) => Substitutes<M>,
  options: { readonly keepsAssertions?: boolean } = {},
): void {
  if (!options.keepsAssertions) turnAssertionsOff();
  const assign = (module as Record<string, Assign | undefined>)[ASSIGN];
  if (assign === undefined) throw new Error("substitute() works only in a test of testWithSubstitutes()");
  const original = { ...module };
  for (const [name, value] of Object.entries(make(original))) {
    assign(name, value);
    undos.push(() => assign(name, original[name as keyof M]));
  }
}

/**
 * Replaces a method until the test ends or calls {@link removeSubstitutes}. This needs no import map. In a test of
 * {@link testWithSubstitutes}, it also turns the assertions of the product off.
 *
 * @param owner the prototype of a class, or the class itself for a static method
 * @param make gets the method as it was before
 */
export function substituteMethod<O, N extends keyof O>(
  owner: O,
  name: N,
  make: (original: O[N]) => O[N],
): void {
  turnAssertionsOff();
  replaceMethod(owner, name, make);
}

/** Turns the product's assertions off, like a substitute. Does nothing outside of {@link testWithSubstitutes}. */
export function turnAssertionsOff(): void {
  if (ASSIGN in assertModule) substitute(assertModule, () => ({ assert() {} }), { keepsAssertions: true });
}

/** Puts all original functions back. */
export function removeSubstitutes(): void {
  while (undos.length > 0) undos.pop()!();
  restoreMethods();
}

/**
 * Like {@link substitute}, but only for the calls that one file makes directly. All other callers get the original, and
 * so do the substitutes themselves. Every call reads the stack, which takes some microseconds.
 *
 * @param caller the end of the file's path, such as `replica_store/records.ts`
 */
export function substituteIn<M extends object>(caller: string, module: M, functions: Substitutes<M>): void {
  type Callable = (...parameters: unknown[]) => unknown;
  const file = `.${caller.replaceAll("/", ".")}:`; // the name of a module's copy has dots for slashes
  for (const [name, replaced] of Object.entries(functions)) {
    const original = module[name as keyof M];
    const choose: Callable = (...parameters) => {
      const isCaller = new Error().stack!.split("\n", 3)[2]!.replaceAll("/", ".").includes(file);
      return ((isCaller ? replaced : original) as Callable)(...parameters);
    };
    substitute(module, () => ({ [name]: choose }) as Substitutes<M>);
  }
}

/** In the child process: runs the test of each title that arrives, and replies with the stack of its error, if any. */
function serveTests(testFile: string): void {
  process.on("disconnect", () => Deno.exit(0));
  process.on("message", async (title: string) => {
    let stack: string | undefined;
    try {
      const seed = Deno.env.get("FAST_CHECK_SEED");
      if (seed !== undefined) (await import("fast-check")).configureGlobal({ seed: Number(seed) });
      await import(testFile); // `Deno.test` does nothing in `deno run`
      await bodies.get(title)!();
    } catch (error) {
      stack = error instanceof Error ? error.stack ?? error.message : String(error);
    }
    removeSubstitutes();
    process.send!({ stack });
  });
}

function runInChild(title: string): Promise<void> {
  const running = child ??= fork(fileURLToPath(import.meta.url), [Deno.mainModule], {
    execArgv: ["run", "--quiet", "--allow-all", "--no-lock", TEST_V8_FLAGS, "--import-map", writeImportMap()],
  }).on("exit", () => child = undefined);
  return new Promise((resolve, reject) => {
    const onExit = (code: number | null) =>
      reject(new Error(`the child process ended with the code ${code}`));
    running.once("exit", onExit).once("message", ({ stack }: { readonly stack?: string }) => {
      running.off("exit", onExit);
      if (stack === undefined) resolve();
      else reject(new Error(stack.replaceAll(COPY, (_, path) => ROOT.href + path.replaceAll(".", "/"))));
    }).send(title);
  });
}

/** Writes the copies of the modules, and the import map that leads to them. Returns the path of the map. */
function writeImportMap(): string {
  const imports: Record<string, string> = {};
  for (const [name, target] of Object.entries(denoJson.imports)) {
    imports[name.startsWith(".") ? new URL(name, ROOT).href : name] = target;
  }
  for (const url of REPLACED.flatMap((folder) => modulesBelow(new URL(folder, ROOT)))) {
    const source = Deno.readTextFileSync(url);
    const names = Array.from(
      source.matchAll(/^export (?:async )?(?:function\*?|class) (\w+)/gm),
      (m) => m[1],
    );
    if (names.length === 0 || source.includes("import.meta")) continue;
    const cases = [...new Set(names)].map((name) =>
      `if (_name === "${name}") return void (${name} = _value);`
    );
    const copy =
      source.replaceAll(/(?<=(?:from |import\(|import )")\.[^"]+/g, (path) => new URL(path, url).href) +
      `export function ${ASSIGN}(_name, _value) { ${cases.join(" ")} ` +
      `throw new Error(_name + " is not an exported function or class"); }\n`;
    imports[url.href] =
      pathToFileURL(writeOnce(url.href.slice(ROOT.href.length).replaceAll("/", "."), copy)).href;
  }
  return writeOnce("import_map.json", JSON.stringify({ imports }));
}

function modulesBelow(folder: URL): URL[] {
  return Array.from(Deno.readDirSync(folder)).flatMap(({ name, isDirectory }) => {
    if (isDirectory) return name === "testing" ? [] : modulesBelow(new URL(`${name}/`, folder));
    return name.endsWith(".ts") && !name.endsWith("_test.ts") ? [new URL(name, folder)] : [];
  });
}

/** Writes a file whose name depends on its text, so that Deno compiles it once, and parallel tests can share it. */
function writeOnce(name: string, text: string): string {
  const folder = fileURLToPath(new URL("dist/substitutes", ROOT));
  const path = `${folder}/${createHash("sha256").update(text).digest("hex").slice(0, 16)}.${name}`;
  if (existsSync(path)) return path;
  Deno.mkdirSync(folder, { recursive: true });
  const unfinished = Deno.makeTempFileSync({ dir: folder });
  Deno.writeTextFileSync(unfinished, text);
  try {
    Deno.renameSync(unfinished, path);
  } catch (error) {
    if (!existsSync(path)) throw error;
    Deno.removeSync(unfinished); // another test was faster, and Windows may refuse to replace a file that is open
  }
  return path;
}

if (import.meta.main) serveTests(Deno.args[0]!);
