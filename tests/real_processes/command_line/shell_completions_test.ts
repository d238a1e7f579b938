/**
 * Loads the scripts that `denamo completions` prints into real shells, which must then complete commands, flags, values
 * and paths.
 */

import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { type Shell, SHELLS } from "../../../cli/completions.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { isInstalled, Scratch } from "../helpers/harness.ts";

/** A shell that needs longer than this is ended. */
const TIMEOUT_MS = 60_000;

/** Command lines, and the words that a shell offers for the last word of each. */
const OFFERED: readonly (readonly [line: string, words: readonly string[]])[] = [
  ["denamo stat", ["status"]],
  ["denamo storage ", ["compact", "dump", "stats", "verify"]],
  ["denamo storage v", ["verify"]],
  ["denamo learn rep", ["repair", "replicas"]],
  ["denamo learn repair --without a", ["anti-entropy"]],
  ["denamo status --js", ["--json"]],
  ["denamo put status --tt", ["--ttl"]],
  ["denamo ke", ["keys"]],
  ["denamo list --rev", ["--reverse"]],
  ["denamo server --log-level de", ["debug"]],
  ["denamo server -p 3001 --storage-sync ", ["always", "never"]],
  ["denamo put --key dir", []],
  ["denamo completions ", ["bash", "fish", "zsh"]],
  ["denamo help clu", ["cluster", "cluster-state"]],
  ["denamo storage verify dir", ["directory"]],
  ["denamo server --config-path dir", ["directory"]],
  ["denamo unknown ", []],
];

/** Programs for a shell. Each prints the words that the shell offers for the command line in its first argument. */
const ASK: Readonly<Record<Shell, string>> = {
  bash: `source ./script
    COMP_WORDS=($1)
    [[ $1 == *' ' ]] && COMP_WORDS+=('')
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
    _denamo
    printf '%s\\n' "\${COMPREPLY[@]}"`,
  // Zsh completes only in a terminal, so this program runs a second zsh in one. `compadd` is the command with which
  // zsh adds words. Here it also writes the words that match to a file.
  zsh: `zmodload zsh/zpty
    : >found
    zpty inner zsh -f -i
    zpty -w inner 'autoload -Uz compinit; compinit -u -d ./dump; source ./script; comppostfuncs=(exit); PS1=rea""dy
      compadd() { local -a found; builtin compadd -O found "$@"; print -rl -- $found >>found; builtin compadd "$@" }'
    zpty -r inner line '*ready*'
    zpty -w -n inner "$1"$'\\t'
    while zpty -r inner line; do :; done
    cat found`,
  fish: `source ./script; complete -C $argv[1]`,
};

/** The words that a shell offers, sorted. */
async function offered(shell: Shell, line: string, cwd: string): Promise<string[]> {
  const program = shell === "fish" ? ["-N", "-c", ASK.fish, line] : ["-c", ASK[shell], shell, line];
  const { stdout } = await new Deno.Command(shell, {
    args: program,
    cwd,
    stdin: "null",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).output();
  // Fish prints a tab and a description after each word.
  const words = new TextDecoder().decode(stdout).split("\n").map((line) => line.split("\t")[0]!);
  return [...new Set(words.map((word) => word.replace(/\/$/, "")))].filter((word) => word !== "").sort();
}

for (const shell of SHELLS) {
  Deno.test({
    name: `completions ${shell}: the shell offers commands, flags, values and paths`,
    ignore: !isInstalled(shell),
    async fn() {
      using scratch = new Scratch();
      const world = new CliWorld();
      assertEquals(await run(["completions", shell], world), 0);
      Deno.writeTextFileSync(`${scratch.path}/script`, world.stdout);
      Deno.mkdirSync(`${scratch.path}/directory`);
      for (const [line, words] of OFFERED) {
        assertEquals(await offered(shell, line, scratch.path), words, line);
      }
    },
  });
}
