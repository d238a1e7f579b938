/**
 * Draws comments, error messages and test titles at random, so that somebody who does not know the project can say
 * which of them are hard to understand.
 *
 *     deno task wording [SEED]
 *
 * Without a seed, the hash of the last commit decides.
 */

import { SimulatedRandom } from "../actors/simulated/random.ts";

/** The kinds of texts: how many are drawn, whether from tests or from the product, and the pattern of one. */
const KINDS = [
  { name: "comments", count: 50, isTest: false, pattern: /\/\*\*.*?\*\/|(?:^ *\/\/ (?!deno-)[^\n]*\n)+/gms },
  {
    name: "error messages",
    count: 10,
    isTest: false,
    pattern: /new \w*(?:Error|Failed)\((?:[^()]|\([^()]*\))*?["`](?=[\w${}.']+:? ).*?;$/gms,
  },
  {
    name: "test titles",
    count: 10,
    isTest: true,
    pattern: /(?:Deno\.test|testWithSubstitutes)\(\s*["`](.*)["`],/g,
  },
];

function git(...args: string[]): string {
  const { stdout } = new Deno.Command("git", { args }).outputSync();
  return new TextDecoder().decode(stdout).trim();
}

const seed = Deno.args[0] ?? git("rev-parse", "HEAD");
const files = git("ls-files", "*.ts").split("\n").map((path) => ({
  path,
  isTest: path.startsWith("tests/") || path.includes("/testing/") || path.endsWith("_test.ts"),
  text: Deno.readTextFileSync(path),
}));
const lines = [`seed ${seed}`];
for (const { name, count, isTest, pattern } of KINDS) {
  const random = new SimulatedRandom(`${seed}/${name}`);
  const all = files.filter((file) => file.isTest === isTest).flatMap(({ path, text }) =>
    [...text.matchAll(pattern)].map((found) => {
      const line = text.slice(0, found.index).split("\n").length;
      const next = text.slice(found.index + found[0].length).trimStart().split("\n")[0];
      return `${path}:${line}\n${found[0].trimEnd()}\n${name === "comments" ? `  -> ${next}\n` : ""}`;
    })
  );
  lines.push(`\n=== ${count} of ${all.length} ${name}\n`);
  for (let drawn = 0; drawn < count; drawn++) lines.push(all.splice(random.integer(all.length), 1)[0]!);
}
await new Blob([lines.join("\n"), "\n"]).stream().pipeTo(Deno.stdout.writable);
