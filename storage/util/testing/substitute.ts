/**
 * Plants bugs in the product, which has no hooks for that.
 *
 * A test that is declared with {@link testWithSubstitutes} runs in a child process. An import map replaces each module
 * of the product there by a copy with one more export, which assigns to the module's functions and classes. Imports are
 * live bindings, so {@link substitute} changes a function for all its callers, also for those in its own module.
 *
 * All such tests of one file share one child process, because a process takes a second to load the product. To run
 * only some of them, set the environment variable `ONLY` to a part of their titles.
 *
 * @example
 * ```ts ignore
 * import * as mergeModule from "../merge.ts";
 *
 * testWithSubstitutes("planted bug: a merge keeps only the local object", () => {
 *   substitute(mergeModule, (honest) => ({ merge: (local) => honest.merge(local, local) }));
 *   // ... run a scenario, and assert that the loss is noticed
 * });
 * ```
 *
 * @module
 */

import { createHash } from "node:crypto";
import * as assertModule from "../assert.ts";
import denoJson from "../../../deno.json" with { type: "json" };

const ROOT = new URL("../../../", import.meta.url);
/** The folders whose modules the import map replaces. */
const REPLACED = ["actors/", "net/", "storage/"];
/** The export that a replaced module has in addition. */
const ASSIGN = "assignForTest";
/** Only the tests whose title contains this text run. The child process does not know the `--filter` of `deno test`. */
const ONLY = Deno.env.get("ONLY") ?? "";

/** Some exports of a module. An export `valueOf` is left out, because every object has a method of that name. */
type Substitutes<M> = Partial<Omit<M, "valueOf">>;
type Assign = (name: string, value: unknown) => void;
/** The stack of the error for each failed test, and null for each test that has passed. */
type Results = Record<string, string | null>;

const bodies = new Map<string, () => unknown>();
const undos: (() => void)[] = [];
let results: Promise<Results> | undefined;

/** Declares a test in which {@link substitute} works. The substitutes end with the test. */
export function testWithSubstitutes(title: string, body: () => unknown): void {
  if (bodies.has(title)) throw new Error(`two tests have the title "${title}"`);
  bodies.set(title, body);
  Deno.test(title, { ignore: !title.includes(ONLY) }, async () => {
    const error = (await (results ??= runChild()))[title];
    if (error !== null) throw new Error(error ?? "the child process did not run this test");
  });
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
  make: (honest: M) => Substitutes<M>,
  options: { readonly keepsAssertions?: boolean } = {},
): void {
  if (!options.keepsAssertions) turnAssertionsOff();
  const assign = (module as Record<string, Assign | undefined>)[ASSIGN];
  if (assign === undefined) throw new Error("substitute() works only in a test of testWithSubstitutes()");
  const honest = { ...module };
  for (const [name, value] of Object.entries(make(honest))) {
    assign(name, value);
    undos.push(() => assign(name, honest[name as keyof M]));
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
  make: (honest: O[N]) => O[N],
): void {
  turnAssertionsOff();
  const honest = owner[name];
  owner[name] = make(honest);
  undos.push(() => owner[name] = honest);
}

/** Turns the product's assertions off, like a substitute. Does nothing outside of {@link testWithSubstitutes}. */
export function turnAssertionsOff(): void {
  if (ASSIGN in assertModule) substitute(assertModule, () => ({ assert() {} }), { keepsAssertions: true });
}

/** Puts all original functions back. */
export function removeSubstitutes(): void {
  while (undos.length > 0) undos.pop()!();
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
    const honest = module[name as keyof M];
    const choose: Callable = (...parameters) => {
      const isCaller = new Error().stack!.split("\n", 3)[2]!.replaceAll("/", ".").includes(file);
      return ((isCaller ? replaced : honest) as Callable)(...parameters);
    };
    substitute(module, () => ({ [name]: choose }) as Substitutes<M>);
  }
}

/** In the child process: runs the tests of a file, and writes their results to the file `output`. */
async function runTests(testFile: string, output: string): Promise<never> {
  await import(testFile); // `Deno.test` does nothing in `deno run`
  const found: Results = {};
  for (const [title, body] of bodies) {
    if (!title.includes(ONLY)) continue;
    try {
      await body();
      found[title] = null;
    } catch (error) {
      found[title] = error instanceof Error ? error.stack ?? error.message : String(error);
    }
    removeSubstitutes();
  }
  Deno.writeTextFileSync(output, JSON.stringify(found));
  Deno.exit(0);
}

async function runChild(): Promise<Results> {
  const output = Deno.makeTempFileSync();
  try {
    const flags = ["--quiet", "--allow-all", "--no-lock", "--import-map", writeImportMap()];
    const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
      args: ["run", ...flags, import.meta.url, Deno.mainModule, output],
    }).output();
    if (stdout.length > 0) await Deno.stdout.write(stdout);
    if (!success) throw new Error(`the child process failed: ${new TextDecoder().decode(stderr)}`);
    return JSON.parse(Deno.readTextFileSync(output));
  } finally {
    Deno.removeSync(output);
  }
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
    const copy = source.replaceAll(/(?<=(?:from |import\(|import )")\.[^"]+/g, (path) =>
      new URL(path, url).href) +
      `export function ${ASSIGN}(_name, _value) { ${cases.join(" ")} ` +
      `throw new Error(_name + " is not an exported function or class"); }\n`;
    imports[url.href] = `file://${writeOnce(url.href.slice(ROOT.href.length).replaceAll("/", "."), copy)}`;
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
  const folder = new URL("dist/substitutes", ROOT).pathname;
  const path = `${folder}/${createHash("sha256").update(text).digest("hex").slice(0, 16)}.${name}`;
  try {
    Deno.statSync(path);
  } catch {
    Deno.mkdirSync(folder, { recursive: true });
    const unfinished = Deno.makeTempFileSync({ dir: folder });
    Deno.writeTextFileSync(unfinished, text);
    Deno.renameSync(unfinished, path);
  }
  return path;
}

// Without `await`: the test file imports this module, so this module must finish loading first.
if (import.meta.main) void runTests(Deno.args[0]!, Deno.args[1]!);
