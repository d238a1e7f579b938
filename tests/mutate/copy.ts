/**
 * Two temporary copies of the project: a plain one, and one in which every mutant has a switch. A mutant is a
 * change of one place in the code. The working tree is only read.
 */

import { dirname, join } from "node:path";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { findMutants, folderOf, type Mutant } from "./mutants.ts";
import { runDeno } from "./processes.ts";
import { switchable } from "./switchable.ts";

/** The two copies of the project. */
export class ProjectCopy implements Disposable {
  readonly #root: string = Deno.makeTempDirSync({ prefix: "denamo-mutate-" });
  /** The plain copy. A file in it gets one mutant at a time, to see whether that compiles. */
  readonly plain: string = join(this.#root, "plain");
  /** The copy in which every mutant can be switched on by its number. */
  readonly switched: string = join(this.#root, "switched");
  /** All files of the project. */
  readonly files: readonly string[];
  /** All mutants; the index of a mutant is its number. */
  mutants: readonly Mutant[] = [];
  readonly #versions = new Map<string, number>();

  /** @param source the root of the project */
  constructor(source: string) {
    this.files = filesOf(source);
    for (const file of this.files) {
      for (const copy of [this.plain, this.switched]) {
        Deno.mkdirSync(dirname(join(copy, file)), { recursive: true });
        Deno.copyFileSync(join(source, file), join(copy, file));
      }
    }
  }

  /** Find all mutants and write them to the second copy. */
  async prepare(): Promise<void> {
    const files = this.files.filter((file) => folderOf(file) !== undefined);
    const mutants = await findMutants(this.plain, files);
    this.mutants = mutants;
    const config = JSON.parse(this.read("deno.json"));
    config.compilerOptions.noUnusedParameters = false; // when a call is removed, its parameters may be unused
    Deno.writeTextFileSync(join(this.plain, "deno.json"), JSON.stringify(config));
    for (const [file, changes] of Map.groupBy(mutants, ({ file }) => file)) {
      const first = mutants.indexOf(changes[0]!);
      const module = `${"../".repeat(file.split("/").length - 1)}tests/mutate/switch.ts`;
      Deno.writeTextFileSync(join(this.switched, file), switchable(this.read(file), changes, first, module));
    }
  }

  /** The text of a file as it is in the project. */
  read(file: string): string {
    return Deno.readTextFileSync(join(this.plain, file));
  }

  /** A number that changes with the text of any of these files. */
  versionOf(...files: readonly string[]): number {
    const name = files.join();
    const known = this.#versions.get(name);
    if (known !== undefined) return known;
    const version = murmur3(encodeUtf8(files.map((file) => this.read(file)).join("\n")), 0);
    this.#versions.set(name, version);
    return version;
  }

  /** The mutants with which the project does not compile. They need no test, because nobody can commit them. */
  async findBroken(mutants: readonly Mutant[]): Promise<Set<Mutant>> {
    const broken = new Set<Mutant>();
    const byFile = [...Map.groupBy(mutants, ({ file }) => file).values()];
    // Compile one mutant of every file at once. The compiler names the files that have errors.
    for (let round = 0; byFile.some((own) => own.length > round); round++) {
      const some = byFile.flatMap((own) => own[round] ?? []);
      const sources = some.map(({ file }) => this.read(file));
      some.forEach(({ file, start, end, text }, index) => {
        const source = sources[index]!;
        Deno.writeTextFileSync(join(this.plain, file), source.slice(0, start) + text + source.slice(end));
      });
      const { errors } = await runDeno(["check", ...some.map(({ file }) => file)], { cwd: this.plain });
      some.forEach((mutant, index) => {
        if (errors.includes(`/${mutant.file}:`)) broken.add(mutant);
        Deno.writeTextFileSync(join(this.plain, mutant.file), sources[index]!);
      });
    }
    return broken;
  }

  /** Remove both copies. */
  [Symbol.dispose](): void {
    Deno.removeSync(this.#root, { recursive: true });
  }
}

/** The files that git tracks, and new ones that it does not ignore. */
function filesOf(root: string): string[] {
  const { stdout } = new Deno.Command("git", {
    args: ["ls-files", "--cached", "--others", "--exclude-standard"],
    cwd: root,
  }).outputSync();
  const listed = new TextDecoder().decode(stdout).split("\n").filter((file) => file !== "");
  return listed.filter((file) => {
    try {
      return Deno.statSync(join(root, file)).isFile;
    } catch {
      return false; // deleted, and not committed yet
    }
  });
}
