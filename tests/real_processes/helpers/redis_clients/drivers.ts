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

/** Whether this machine has the tools for {@link buildJava}. */
export function canBuildJava(): boolean {
  return ["mvn", "javac", "java"].every(isInstalled);
}

/** Fetches a library, and compiles the `Main.java` of its folder into `path`. Returns the arguments of `java`. */
export async function buildJava(library: "jedis" | "redisson", path: string): Promise<string[]> {
  const source = fileURLToPath(new URL(library, import.meta.url));
  await outputOf(source, "mvn", "-B", "-q", "dependency:build-classpath", `-Dmdep.outputFile=${path}/jars`);
  const classPath = path + delimiter + Deno.readTextFileSync(`${path}/jars`);
  await outputOf(source, "javac", "--release", "25", "-cp", classPath, "-d", path, "Main.java");
  // The optimizing compiler would only take CPU time from the nodes.
  return ["-XX:TieredStopAtLevel=1", "-cp", classPath, "Main"];
}

/** Builds the driver for Jedis. Returns a function that starts it. */
export async function buildJedis(
  stack: AsyncDisposableStack,
): Promise<(mode: "cluster" | "sentinel", addresses: readonly string[]) => Running> {
  const args = await buildJava("jedis", stack.use(new Scratch()).path);
  return (mode, addresses) =>
    stack.use(new Running({ program: "java", args: [...args, mode, ...addresses] }));
}
