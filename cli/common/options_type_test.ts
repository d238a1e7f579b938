/** Generates `actors/node/options.ts` from the table of settings. */

import { wrap } from "./paint.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { GROUPS, nest, type OptionRow, OPTIONS, switchOf } from "../../actors/node/settings_table.ts";

const HEADER =
  "// Generated from settings_table.ts by: UPDATE_MANUAL=1 deno test -A cli/common/options_type_test.ts";

function comment(text: string): string {
  const lines = wrap(`${text}.`, 108);
  return lines.length === 1 ? `/** ${lines[0]} */` : `/**\n * ${lines.join("\n * ")}\n */`;
}

function block(members: Record<string, string>): string {
  return `{\n${Object.values(members).join("\n").replace(/^/gm, "  ")}\n}`;
}

function property(
  path: string,
  { optionKind, help, doc = help, byDefault, defaultText = "none", toOption }: OptionRow,
): string {
  const { type = "string", expected } = optionKind;
  const isRequired = switchOf(path) === path;
  const sentences = [doc];
  if (/number|string(\[\])?$/.test(type)) sentences.push(`Expects ${expected}`);
  if (!isRequired && !/by default/i.test(doc)) {
    sentences.push(`Default: ${typeof byDefault === "number" ? toOption!(byDefault) : defaultText}`);
  }
  return `${comment(sentences.join(". "))}\nreadonly ${path.split(".").at(-1)}${
    isRequired ? "" : "?"
  }: ${type};`;
}

function source(): string {
  const named: string[] = [];
  const properties = Object.entries(OPTIONS).map(([path, row]) => [path, property(path, row)] as const);
  const all = nest(properties, (members, name) => {
    assert(name in GROUPS, `add the prefix ${name} to GROUPS in actors/node/settings_table.ts`);
    const { doc, type, needs } = GROUPS[name]!;
    if (type !== undefined) named.push(`${comment(doc)}\nexport interface ${type} ${block(members)}`);
    const [byDefault, off] = needs === undefined ? ["", ""] : [". Default: none", " | undefined"];
    return `${comment(doc + byDefault)}\nreadonly ${name}?: ${type ?? block(members)}${off};`;
  });
  const main = `${comment("The options of a node")}\nexport interface NodeOptions ${block(all)}`;
  return [HEADER, main, ...named].join("\n\n") + "\n";
}

Deno.test("the type NodeOptions is generated from the table of settings; UPDATE_MANUAL=1 rewrites it", () => {
  const path = new URL("../../actors/node/options.ts", import.meta.url);
  if (Deno.env.get("UPDATE_MANUAL") === "1") Deno.writeTextFileSync(path, source());
  assertEquals(Deno.readTextFileSync(path), source());
});
