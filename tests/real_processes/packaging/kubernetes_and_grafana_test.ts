/**
 * Type-checks the Kubernetes manifests and the Grafana dashboard in `cli/conf/` against TypeScript definitions of their
 * schemas.
 */

import { fileURLToPath } from "node:url";
import { parseAll } from "@std/yaml";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { ROOT } from "../helpers/harness.ts";

const read = (name: string) => Deno.readTextFileSync(new URL(`cli/conf/${name}`, ROOT));

/** Check the types of a program. */
function check(program: string): void {
  const path = Deno.makeTempFileSync({ suffix: ".ts" });
  try {
    Deno.writeTextFileSync(path, program);
    const args = [
      "check",
      "--quiet",
      "--no-lock",
      "--config",
      fileURLToPath(new URL("tests/deno.json", ROOT)),
      path,
    ];
    const { code, stderr } = new Deno.Command(Deno.execPath(), { args }).outputSync();
    assertEquals(code, 0, new TextDecoder().decode(stderr));
  } finally {
    Deno.removeSync(path);
  }
}

Deno.test("the Kubernetes manifests pass a type check with the types of Kubernetes", () => {
  const types = { Service: "core/v1", PodDisruptionBudget: "policy/v1", StatefulSet: "apps/v1" };
  const documents = parseAll(read("kubernetes.yaml")) as { readonly kind: keyof typeof types }[];
  const lines = documents.map((document, index) =>
    `import type { ${document.kind} as Kind${index} } from "kubernetes-types/${
      types[document.kind]
    }.d.ts";\n` +
    `export const manifest${index}: Kind${index} = ${JSON.stringify(document)};\n`
  );
  check(lines.join(""));
});

Deno.test("the dashboard for Grafana passes a type check with the types of Grafana", () => {
  // In JSON there are texts in place of enums, and no functions.
  check(`
    import type { Dashboard, Panel } from "grafana/dashboard";
    import type { Dataquery } from "grafana/prometheus";
    type Json<T> = T extends string ? \`\${T}\`
      : T extends readonly (infer E)[] ? Json<E>[]
      : T extends object ? { [K in keyof T as T[K] extends () => void ? never : K]: Json<T[K]> }
      : T;
    type Query = Omit<Json<Panel>, "targets"> & { targets: Json<Dataquery>[] };
    type Queries = Omit<Json<Dashboard>, "panels"> & { panels: Query[] };
    export const dashboard: Queries = ${read("grafana.json")};
  `);
});
