/** Runs the README's commands and its example program on free ports. Their output must match what the README shows. */

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { isInstalled, outputOf, ROOT, Running, runs, Scratch } from "../helpers/harness.ts";

const PAGE = Deno.readTextFileSync(new URL("README.md", ROOT));
const BLOCKS = Array.from(
  PAGE.matchAll(/^```(\w+).*\n([^]*?)^```$/gm),
  ([, language, text]) => ({ language, text: text! }),
);
const RUN_PROGRAM = "deno run -A main.ts";
/** `../deno_kv/preload_test.ts` runs this command. */
const RUN_PRELOADED = "deno run -A --unstable-kv --preload @denamo/denamo/kv/preload main.ts";
/** Above the range of `freePorts`, and apart from the fixed ports of other tests. */
const FIRST_PORT = 22_501;

/** Returns a function that replaces the README's ports in a text with those that the cluster has printed. */
async function portsOf(cluster: Running): Promise<(text: string) => string> {
  const patterns = {
    3001: / set -p (\d+)/,
    3002: / --seeds \S+,\S+:(\d+)/,
    3003: / get -p (\d+)/,
    6380: / redis-cli -p (\d+)/,
    8080: / curl \S+:(\d+)/,
  };
  const ports = new Map<string, string>();
  for (const [port, pattern] of Object.entries(patterns)) ports.set(port, (await cluster.said(pattern))[1]!);
  return (text) => text.replace(/\b\d{4}\b/g, (port) => ports.get(port) ?? port);
}

/** Runs each line that begins with `$`. It must print the lines below it. */
async function assertTranscript(text: string, shell: (line: string) => Promise<string>): Promise<void> {
  let context = "";
  for (const step of text.split(/^\$ /m).slice(1)) {
    const [line, ...shown] = step.trimEnd().split("\n");
    // With --no-raw, redis-cli prints to a pipe as it does to a terminal.
    let out = await shell(line!.replace("CONTEXT", context).replace("redis-cli", "redis-cli --no-raw"));
    if (line!.includes("--json")) {
      const found: { values: { value: string }[]; context: string } = JSON.parse(out);
      context = found.context;
      found.values.sort((a, b) => a.value.localeCompare(b.value)); // the order depends on random node ids
      out = JSON.stringify({ ...found, context: "CONTEXT" }).replace(/"crc32c":\d+/g, "…");
    }
    assertEquals(out.trimEnd(), shown.join("\n"), line);
  }
}

Deno.test("the README has no command that its test would skip, apart from the test command", () => {
  assertEquals(BLOCKS.map(({ language }) => language), ["sh", "console", "ts", "console"]);
  assertEquals(BLOCKS[0]!.text.replace(/^npx -y \S+ task | +#.*/gm, ""), "cluster\ntest\n");
  const inline = PAGE.matchAll(/`((?:deno|denamo|redis-cli|curl)\s[^`]+)`/g);
  assertEquals(Array.from(inline, ([, command]) => command), [RUN_PRELOADED, RUN_PROGRAM]);
});

Deno.test("the README's commands and its program print what the page shows", {
  ignore: !["npx", "setsid", "redis-cli", "curl"].every(isInstalled),
}, async () => {
  using scratch = new Scratch();
  await using stack = new AsyncDisposableStack();
  const start = BLOCKS[0]!.text.split("#")[0]!.trim().split(" ");
  const args = [...start, "-p", `${FIRST_PORT}`, "--data", scratch.path];
  const cluster = new Running({ program: "setsid", args, cwd: ROOT });
  stack.defer(async () => {
    runs("sh", ["-c", `kill -TERM -${cluster.pid}`]); // the whole process group
    await cluster.ended;
  });
  const withPorts = await portsOf(cluster);
  const path = `PATH=${dirname(Deno.execPath())}:${Deno.env.get("PATH")}`;
  const shell = (line: string) =>
    outputOf(fileURLToPath(ROOT), "env", path, withPorts("DENAMO_PORT=3001"), "sh", "-c", line);

  assert((await shell(withPorts("curl -fL http://127.0.0.1:8080/"))).includes("<title>"), "the dashboard");
  for (const { language, text } of BLOCKS.slice(1)) {
    if (language === "console") await assertTranscript(withPorts(text), shell);
    else {
      // Other tests list the files of the clone, so the program only borrows its manifest.
      Deno.writeTextFileSync(`${scratch.path}/main.ts`, withPorts(text));
      const out = await shell(RUN_PROGRAM.replace("main.ts", `-c deno.json ${scratch.path}/main.ts`));
      assertEquals(
        out,
        Array.from(text.matchAll(/^console\.log.* \/\/ (.*\n)/gm), ([, line]) => line).join(""),
      );
    }
  }
});
