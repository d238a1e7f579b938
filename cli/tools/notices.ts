/** Generates `NOTICES.txt`, because the licences of the bundled dependencies require shipping their texts. */

/** The part of the output of `deno info --json` that is used here. */
interface Info {
  readonly modules: readonly { readonly npmPackage?: string }[];
  readonly npmPackages: Readonly<
    Record<string, { readonly dependencies: readonly string[]; readonly localPath: string }>
  >;
}

/** Maps each npm package that `entry` needs, as `name@version`, to its directory. Leaves out the standard library. */
export async function listPackages(entry = "cli/main.ts"): Promise<Map<string, string>> {
  const args = ["info", "--json", new URL(`../../${entry}`, import.meta.url).href];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args }).output();
  const { modules, npmPackages } = JSON.parse(new TextDecoder().decode(stdout)) as Info;
  const names = new Set(modules.flatMap(({ npmPackage }) => npmPackage ?? []));
  for (const name of names) { // the loop also visits names that are added during it
    npmPackages[name]!.dependencies.forEach((dependency) => names.add(dependency));
  }
  const sorted = [...names].filter((name) => !name.startsWith("deno-std@")).sort();
  // Deno appends the peer dependencies to a package's version, after an underscore.
  return new Map(sorted.map((name) => [name.replace(/(@[\d.]+)_.*/, "$1"), npmPackages[name]!.localPath]));
}

/** Returns the text of `NOTICES.txt` for the program, or for `entry`. Throws if a package has no licence file. */
export async function collectNotices(entry?: string): Promise<string> {
  const read = (path: string) => Deno.readTextFileSync(new URL(path, import.meta.url));
  const others = read("other_notices.txt").replaceAll("{DENO_VERSION}", Deno.version.deno);
  const sections = [`== denamo ==\n\n${read("../../LICENSE")}`, others];
  for (const [name, directory] of await listPackages(entry)) {
    const files = Array.from(Deno.readDirSync(directory), (entry) => entry.name)
      .filter((file) => /^(licen[cs]e|notice|copyright)/i.test(file)).sort();
    if (files.length === 0) throw new Error(`${name} has no licence file`);
    sections.push(`== ${name} ==`, ...files.map((file) => Deno.readTextFileSync(`${directory}/${file}`)));
  }
  return sections.map((section) => `${section.trimEnd()}\n`).join("\n");
}
