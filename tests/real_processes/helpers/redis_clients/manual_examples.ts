/**
 * Turns the examples of `cli/docs/develop/redis-clients.md` into programs. Each program reads one Redis command per
 * line, and runs it without waiting for earlier commands, as a web server does with its requests. When a command
 * completes, the program prints its {@link CommandOutcome} as JSON.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import type { Fleet } from "../fleet.ts";
import { outputOf, ROOT, Running, Scratch } from "../harness.ts";

const PAGE = Deno.readTextFileSync(new URL("cli/docs/develop/redis-clients.md", ROOT));

/** How a command ended. */
export interface CommandOutcome {
  /** The line that the program read. */
  readonly command: string;
  /** The client's error; empty if the command succeeded. */
  readonly error: string;
  readonly waitedMs: number;
}

const IOREDIS_LOOP = `
import { createInterface } from "node:readline";
redis.on("error", () => {});
createInterface({ input: process.stdin }).on("close", () => process.exit()).on("line", async (command) => {
  const start = performance.now();
  const error = await redis.call(...command.split(" ")).then(() => "", String);
  console.log(JSON.stringify({ command, error, waitedMs: performance.now() - start }));
});`;

const DJANGO_SETUP = `
from django.conf import settings
settings.configure(CACHES=CACHES)
from django.core.cache import cache
redis = cache.client.get_client()`;

const PYTHON_LOOP = `
import json, os, sys, threading, time
def run(command):
    start, error = time.monotonic(), ""
    try:
        redis.execute_command(*command.split())
    except Exception as exception:
        error = f"{type(exception).__name__}: {exception}"
    outcome = {"command": command, "error": error, "waitedMs": 1000 * (time.monotonic() - start)}
    os.write(1, f"{json.dumps(outcome)}\\n".encode())
for line in sys.stdin:
    threading.Thread(target=run, args=[line.strip()], daemon=True).start()`;

const GO_PROGRAM = `
package main
import ("bufio"; "context"; "encoding/json"; "net"; "os"; "strings"; "time"; "github.com/redis/go-redis/v9")
func main() {
  EXAMPLE
  for input := bufio.NewScanner(os.Stdin); input.Scan(); {
    go func(command string) {
      start, text, words := time.Now(), "", []any{}
      for _, word := range strings.Fields(command) { words = append(words, word) }
      if err := client.Do(context.Background(), words...).Err(); err != nil && err != redis.Nil { text = err.Error() }
      outcome := map[string]any{"command": command, "error": text, "waitedMs": time.Since(start).Milliseconds()}
      json.NewEncoder(os.Stdout).Encode(outcome)
    }(input.Text())
  }
}`;

/** Starts the examples under a heading, with these ports as their sentinels. Returns the programs by library. */
export async function startExamples(
  stack: AsyncDisposableStack,
  heading: string,
  ports: readonly number[],
): Promise<Record<string, Running>> {
  const examples = examplesUnder(heading);
  assertEquals(examples.length, 4, `the number of examples under "${heading}"`);
  const [ioredis, python, django] = examples.map((text) => withPorts(text, ports));
  // go-redis uses whichever sentinel replies first. It gets only the first port, and discovers the others.
  const go = withPorts(examples[3]!, ports.map(() => ports[0]!));
  const { path } = stack.use(new Scratch());
  for (const file of ["go.mod", "go.sum"]) {
    Deno.copyFileSync(new URL(`go_redis/${file}`, import.meta.url), `${path}/${file}`);
  }
  Deno.writeTextFileSync(`${path}/main.go`, GO_PROGRAM.replace("EXAMPLE", go));
  await outputOf(path, "go", "build", "-buildvcs=false", "-o", "example", ".");
  const start = (program: string, ...args: string[]) => stack.use(new Running({ program, args }));
  return {
    ...startIoredis(stack, ioredis!),
    "redis-py": start("python3", "-c", python + PYTHON_LOOP),
    "django-redis": start("python3", "-c", django + DJANGO_SETUP + PYTHON_LOOP),
    "go-redis": start(`${path}/example`),
  };
}

/** Like {@link startExamples}, for the example with TLS and a secured fleet. */
export function startTlsExample(
  stack: AsyncDisposableStack,
  { security }: Fleet,
  ports: readonly number[],
): Record<string, Running> {
  const { path } = stack.use(new Scratch());
  Deno.writeTextFileSync(`${path}/shop.user`, JSON.stringify(security.login));
  Deno.writeTextFileSync(`${path}/authority.pem`, security.ca);
  const sentinels = JSON.stringify(ports.map((port) => ({ host: "127.0.0.1", port })));
  const example = examplesUnder("Passwords and TLS")[0]!
    .replaceAll("/etc/denamo", path)
    .replace(/sentinels: .*/, `sentinels: ${sentinels},`);
  return startIoredis(stack, example);
}

function startIoredis(stack: AsyncDisposableStack, example: string): Record<string, Running> {
  const start = (config: string, text: string) =>
    stack.use(new Running({ args: ["eval", "--config", config, text + IOREDIS_LOOP], cwd: ROOT }));
  return {
    "ioredis 5": start("tests/deno.json", example.replace('"ioredis"', '"ioredis-5"')),
    "ioredis 6": start("deno.json", example),
  };
}

function examplesUnder(heading: string): string[] {
  const section = PAGE.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
  return Array.from(section.matchAll(/^```\w[^\n]*\n(.*?)^```$/gms), ([, text]) => text!);
}

function withPorts(example: string, ports: readonly number[]): string {
  return example.replaceAll(/\b638(\d)\b/g, (_, index) => `${ports[index]}`);
}
