/** All mutants of the project: every change that `mutators.ts` knows, in every file that decides about data. */

import { pathToFileURL } from "node:url";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { murmur3 } from "../../storage/util/murmur3.ts";
import { runDeno } from "./processes.ts";
import type { Mutation } from "./mutators.ts";

/** One change of one file. */
export interface Mutant extends Mutation {
  /** The file, from the root of the project. */
  readonly file: string;
  /** The line on which the change begins, from 1 on. */
  readonly line: number;
}

/** Folders whose code decides about data. The file of the same name beside a folder belongs to it. */
export const FOLDERS = [
  "storage/journal",
  "storage/lsm",
  "storage/bitcask",
  "actors/dynamo",
  "actors/replica_store",
  "actors/coordinator",
  "actors/key_lister",
  "actors/calls/change_leases",
  "actors/kv/kv",
  "actors/repair",
  "actors/membership",
  "actors/node/trust_keeper",
  "actors/node/trust_record",
] as const;

/** The folder of {@link FOLDERS} to which a file belongs; undefined for tests and for all other files. */
export function folderOf(file: string): string | undefined {
  if (!file.endsWith(".ts") || file.endsWith("_test.ts") || file.includes("/testing/")) return undefined;
  return FOLDERS.find((folder) => file === `${folder}.ts` || file.startsWith(`${folder}/`));
}

/** The mutants of these files, in the order of the text. `root` is a copy of the project with nothing changed. */
export async function findMutants(root: string, files: readonly string[]): Promise<Mutant[]> {
  const config = `${root}/dist/mutators.json`;
  Deno.mkdirSync(`${root}/dist`, { recursive: true });
  const plugins = [`${root}/tests/mutate/mutators.ts`];
  Deno.writeTextFileSync(
    config,
    JSON.stringify({ lint: { plugins, rules: { include: ["mutate/change"], tags: [] } } }),
  );
  const { output, errors } = await runDeno(["lint", "--json", "--config", config, ...files], { cwd: root });
  const found = readDiagnostics(output);
  if (!found || found.errors.length > 0) {
    throw new Error(`no mutants were found: ${errors}${output.slice(0, 2_000)}`);
  }
  const prefix = pathToFileURL(`${root}/`).href;
  return found.diagnostics.map(({ filename, range, message }) => ({
    ...JSON.parse(message) as Mutation,
    file: filename.replace(prefix, ""),
    line: range.start.line,
  }));
}

/** The part of the output of `deno lint --json` that is used here. */
interface Diagnostics {
  readonly diagnostics: readonly {
    readonly filename: string;
    readonly range: { readonly start: { readonly line: number } };
    readonly message: string;
  }[];
  readonly errors: readonly unknown[];
}

function readDiagnostics(output: string): Diagnostics | undefined {
  try {
    return JSON.parse(output);
  } catch {
    return undefined;
  }
}

/** The name of a mutant. It stays the same when other parts of the file change. */
export function nameOf({ file, inside, label }: Pick<Mutant, "file" | "inside" | "label">): string {
  return `${file} ${inside}: ${label}`;
}

/** The mutants in an order that depends on the seed. */
export function shuffled(mutants: readonly Mutant[], seed: string): Mutant[] {
  const rank = (mutant: Mutant) => murmur3(encodeUtf8(`${seed} ${mutant.start} ${nameOf(mutant)}`), 0);
  return mutants.map((mutant) => ({ mutant, at: rank(mutant) }))
    .sort((a, b) => a.at - b.at)
    .map(({ mutant }) => mutant);
}
