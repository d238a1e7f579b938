/** Runs one victim of a kill campaign. */

import { fileURLToPath } from "node:url";
import type { Orders } from "./kill_victim.ts";
import { counting, killing, type SystemCall } from "./strace.ts";

/** How a run ends: with a kill at the `n`-th `call`, or normally, with all calls written to the file `countIn`. */
export type KillPoint = { readonly call: SystemCall; readonly n: number } | { readonly countIn: string };

/** The result of a run. */
export interface RunResult {
  /** Whether the victim was killed. Else it has done all its operations. */
  readonly wasKilled: boolean;
  /** Whether the victim had begun to open the engine. */
  readonly hadBegun: boolean;
  /** The numbers of the operations that the victim has acknowledged. */
  readonly done: readonly number[];
}

const VICTIM = fileURLToPath(new URL("./kill_victim.ts", import.meta.url));
const CONFIG = fileURLToPath(new URL("../../deno.json", import.meta.url));

/** Run a victim to its end. If it fails by itself, throw its error output. */
export async function runVictim(orders: Orders, fate: KillPoint): Promise<RunResult> {
  const victim = [
    Deno.execPath(),
    ...["run", "--quiet", "--no-check", "--no-prompt", "--config", CONFIG],
    ...[`--allow-read`, `--allow-write=${orders.directory}`],
    ...[VICTIM, JSON.stringify(orders)],
  ];
  const args = "call" in fate ? killing(fate.call, fate.n, victim) : counting(fate.countIn, victim);
  const { success, signal, stdout, stderr } = await new Deno.Command("strace", {
    args,
    env: { DENO_NO_UPDATE_CHECK: "1", NO_COLOR: "1" },
    stdin: "null",
    stdout: "piped",
    stderr: "piped",
  }).output();
  const said = new TextDecoder().decode(stdout).split("\n");
  const wasKilled = signal === "SIGKILL";
  if (!success && !wasKilled) {
    throw new Error(`the victim ended by itself: ${new TextDecoder().decode(stderr).trim()}`);
  }
  return {
    wasKilled,
    hadBegun: said.includes("begun"),
    done: said.filter((line) => /^\d+$/.test(line)).map(Number),
  };
}
