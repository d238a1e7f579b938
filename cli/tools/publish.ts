/**
 * `deno task publish`: publishes the package. Its arguments go to `deno publish`.
 *
 * JSR refuses packages that import text (https://github.com/jsr-io/jsr/issues/1478). So the task publishes a temporary
 * copy, in which `net/http/page/texts.ts` contains the texts themselves.
 */

import { cpSync } from "node:fs";
import denoJson from "../../deno.json" with { type: "json" };
import * as texts from "../../net/http/page/texts.ts";
import { PACKAGER } from "./packager.ts";

/** Runs `deno publish` on a copy of the package that has this manifest. Returns the exit code. */
export async function publish(
  manifest: object,
  args: string[],
  env: Record<string, string> = {},
): Promise<number> {
  const cwd = Deno.makeTempDirSync({ prefix: "denamo-publish-" });
  try {
    for (const path of [...denoJson.publish.include, "deno.lock"]) {
      cpSync(new URL(`../../${path}`, import.meta.url), `${cwd}/${path}`, { recursive: true });
    }
    Deno.writeTextFileSync(`${cwd}/deno.json`, JSON.stringify(manifest, null, 2));
    const lines = Object.entries(texts)
      .map(([name, text]) => `export const ${name}: string = ${JSON.stringify(text)};\n`);
    Deno.writeTextFileSync(`${cwd}/net/http/page/texts.ts`, lines.join(""));
    const command = new Deno.Command(Deno.execPath(), { args: [...PACKAGER, "publish", ...args], cwd, env });
    return (await command.spawn().status).code;
  } finally {
    Deno.removeSync(cwd, { recursive: true });
  }
}

if (import.meta.main) Deno.exit(await publish(denoJson, Deno.args));
