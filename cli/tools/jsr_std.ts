/**
 * `deno task jsr-std` switches the import map from `deno-std`, the standard library as republished on npm, to
 * `jsr:@std`, and updates both lock files. A checkout needs only npm, but a release must depend on the original.
 */

import denoJson from "../../deno.json" with { type: "json" };

/** Returns the text of a manifest in which each `@std` import names its package on JSR. */
export function withJsrStd(manifest: string): string {
  return manifest.replaceAll(/"(@std\/[\w-]+)([^"]*)": ?"npm:[^"]+"/g, '"$1$2": "jsr:$1@^1.0.0$2"');
}

/** Whether this checkout already imports the standard library from JSR. */
export const HAS_JSR_STD: boolean = denoJson.imports["@std/assert"].startsWith("jsr:");

if (import.meta.main) {
  const path = new URL("../../deno.json", import.meta.url);
  Deno.writeTextFileSync(path, withJsrStd(Deno.readTextFileSync(path)));
  for (const folder of ["../../", "../../tests/"]) {
    const cwd = new URL(folder, import.meta.url);
    const { code } = await new Deno.Command(Deno.execPath(), { args: ["install"], cwd }).spawn().status;
    if (code !== 0) Deno.exit(code);
  }
}
