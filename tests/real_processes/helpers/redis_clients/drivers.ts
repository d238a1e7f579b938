/**
 * Builds and calls drivers: small programs through which tests use the Redis libraries of other languages. A driver
 * reads one line with a method and its arguments, and prints the result as JSON. A JSON string denotes an error.
 */

import { delimiter } from "node:path";
import { fileURLToPath } from "node:url";
import { isInstalled, outputOf, Running, Scratch, until } from "../harness.ts";

/** Calls a method, and returns its result. Rejects with its error. */
export async function callDriver<T>(driver: Running, ...words: string[]): Promise<T> {
  const count = driver.out.length;
  await driver.type(words.join(" "));
  const result = JSON.parse(await until(`the result of ${words[0]}`, () => driver.out[count]));
  if (typeof result === "string") throw new Error(result);
  return result;
}

/** Whether this machine has the tools for {@link buildJedis}. */
export function canBuildJedis(): boolean {
  return ["mvn", "javac", "java"].every(isInstalled);
}

/** Fetches Jedis, and compiles `jedis/Main.java`. Returns a function that starts it. */
export async function buildJedis(
  stack: AsyncDisposableStack,
): Promise<(mode: "cluster" | "sentinel", addresses: readonly string[]) => Running> {
  const { path } = stack.use(new Scratch());
  const source = fileURLToPath(new URL("jedis", import.meta.url));
  await outputOf(source, "mvn", "-B", "-q", "dependency:build-classpath", `-Dmdep.outputFile=${path}/jars`);
  const classPath = path + delimiter + Deno.readTextFileSync(`${path}/jars`);
  await outputOf(source, "javac", "--release", "25", "-cp", classPath, "-d", path, "Main.java");
  // The optimizing compiler would only take CPU time from the nodes.
  const flags = ["-XX:TieredStopAtLevel=1", "-cp", classPath];
  return (mode, addresses) =>
    stack.use(new Running({ program: "java", args: [...flags, "Main", mode, ...addresses] }));
}
