/**
 * `deno task compile` makes `dist/denamo`, one executable file for this machine. `deno task compile:all` makes a file
 * for each platform, and their checksums. `deno compile` appends the program to a runtime (denort), which it downloads.
 * Without a network, set `DENORT_BIN` to the path of the runtime; for `compile:all`, to a directory with all runtimes.
 */

import { createHash } from "node:crypto";
import { readFileSync, rmSync, statSync } from "node:fs";
import configuration from "../../deno.json" with { type: "json" };
import { COMMIT_FILE, readCommit } from "../commands/version.ts";
import { PERMISSIONS, V8_FLAGS } from "../common/local_node.ts";
import { collectNotices } from "./notices.ts";

/** Maps each target platform of `deno compile` to the file name of the compiled program. */
export const TARGETS: Readonly<Record<string, string>> = {
  "x86_64-unknown-linux-gnu": "denamo-linux-x64",
  "aarch64-unknown-linux-gnu": "denamo-linux-arm64",
  "x86_64-apple-darwin": "denamo-macos-x64",
  "aarch64-apple-darwin": "denamo-macos-arm64",
  "x86_64-pc-windows-msvc": "denamo-windows-x64.exe",
  "aarch64-pc-windows-msvc": "denamo-windows-arm64.exe",
};

const OWN_NAME = Deno.build.os === "windows" ? "denamo.exe" : "denamo";

const ROOT = new URL("../../", import.meta.url);

/** Matches the URL of Deno's runtime `denort` in the error message that Deno prints if the download fails. */
const DOWNLOAD = /https?:\S+\/denort-\S+\.zip/;

/** How long a compiled file may take to print its version. */
const RUN_MS = 60_000;

export interface CompileOptions {
  readonly all?: boolean;
  readonly denort?: string | undefined;
  readonly directory: string;
  /** The path of the program `deno`. Only tests set it. */
  readonly deno?: string;
  readonly say: (text: string) => void;
}

/** Compile denamo. Returns the exit code: 0 if all files were made. */
export async function compile(options: CompileOptions): Promise<number> {
  const { all = false, denort = "", directory, say } = options;
  if (all && isFile(denort)) {
    say(`DENORT_BIN names one runtime, but each platform needs its own.\n${advice(all)}`);
    return 1;
  }
  Deno.mkdirSync(new URL("dist", ROOT), { recursive: true });
  Deno.writeTextFileSync(new URL(COMMIT_FILE, ROOT), readCommit(ROOT) ?? "");
  const outputs = all ? Object.entries(TARGETS) : [[Deno.build.target, OWN_NAME] as const];
  let [made, needsAdvice, sums] = [0, false, ""];
  for (const [target, name] of outputs) {
    const output = `${directory}/${name}`;
    const runtime = all && denort !== "" ? findRuntime(denort, target) : denort;
    const isMissing = runtime !== "" && !isFile(runtime);
    const problem = isMissing
      ? `DENORT_BIN is ${denort}, and there is no file ${runtime}`
      : await compileOne(target, runtime, output, options.deno) ??
        (target === Deno.build.target ? await removeIfBroken(output) : null);
    if (problem === null) {
      say(`${output} is ready\n`);
      made++;
      if (all) sums += `${sha256(output)}  ${name}\n`;
    } else {
      say(`${output} was not made: ${problem}\n`);
      needsAdvice ||= isMissing || DOWNLOAD.test(problem);
    }
  }
  if (made > 0) Deno.writeTextFileSync(`${directory}/NOTICES.txt`, await collectNotices());
  if (sums !== "") Deno.writeTextFileSync(`${directory}/SHA256SUMS`, sums);
  if (needsAdvice) say(`\n${advice(all)}`);
  return made === outputs.length ? 0 : 1;
}

/** Compile denamo for one platform. Returns an error message; null if there was no error. */
async function compileOne(target: string, runtime: string, output: string, deno: string = Deno.execPath()) {
  const options = ["--quiet", "--no-check", V8_FLAGS, "--exclude-unused-npm", "--include", COMMIT_FILE];
  // Disable the code cache: it is kept in the temporary directory, where any user could plant bytecode.
  options.push("--no-code-cache");
  const { success, stderr } = await new Deno.Command(deno, {
    args: ["compile", ...options, ...PERMISSIONS, "--target", target, "--output", output, "cli/main.ts"],
    cwd: ROOT,
    env: { DENO_NO_UPDATE_CHECK: "1", ...(runtime !== "" && { DENORT_BIN: runtime }) },
  }).output();
  if (success) return null;
  const problem = new TextDecoder().decode(stderr).trim();
  const [download] = DOWNLOAD.exec(problem) ?? [];
  return download === undefined ? problem : `${download} could not be downloaded`;
}

/**
 * Runs a compiled binary, and removes it unless it prints denamo's version. The check is needed because `deno compile`
 * accepts any file as the runtime, and just appends the program to it. Returns an error message, or null on success.
 */
async function removeIfBroken(output: string): Promise<string | null> {
  let problem: string;
  try {
    const options: Deno.CommandOptions = { args: ["version"], signal: AbortSignal.timeout(RUN_MS) };
    const { code, stdout, stderr } = await new Deno.Command(output, options).output();
    const [out, err] = [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes).trim());
    if (code === 0 && out!.startsWith(`denamo ${configuration.version} (deno `)) return null;
    problem = `"${output} version" exited with ${code} and printed ${JSON.stringify(err || out)}`;
  } catch (error) {
    problem = String(error);
  }
  rmSync(output, { force: true });
  return `the file does not run: ${problem}; the runtime must be the denort of Deno ${Deno.version.deno}`;
}

function advice(all: boolean): string {
  const source = `of Deno ${Deno.version.deno}, on a machine that reaches the internet`;
  return all
    ? `Download denort-TARGET.zip for each platform, ${source}.\n` +
      "Unpack each into a directory denort-TARGET. Name the directory that has them all:\n" +
      "DENORT_BIN=/path/to/directory deno task compile:all\n"
    : `Download denort-${Deno.build.target}.zip, ${source}.\n` +
      "Unpack it, and name the file: DENORT_BIN=/path/to/denort deno task compile\n";
}

/** Returns the path of the runtime for a platform. `directory` contains the runtimes of all platforms. */
function findRuntime(directory: string, target: string): string {
  return `${directory}/denort-${target}/${target.includes("windows") ? "denort.exe" : "denort"}`;
}

function isFile(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFile() ?? false;
}

/** Returns the checksum of a file, in hexadecimal. */
export function sha256(path: string): string {
  return createHash("sha256").update(readFileSync(path)).digest("hex");
}

if (import.meta.main) {
  const say = (text: string) => void Deno.stderr.writeSync(new TextEncoder().encode(text));
  const [all, denort] = [Deno.args.includes("--all"), Deno.env.get("DENORT_BIN")];
  Deno.exit(await compile({ all, denort, directory: "dist", say }));
}
