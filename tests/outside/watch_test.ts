/** Runs `denamo watch` in a terminal, as a user does. */

import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { denoRun, Trio, until, VARIABLES } from "./harness.ts";

/** Whether the program `script` of util-linux is installed. It runs a command in a terminal of its own. */
function hasScript(): boolean {
  try {
    const { stdout } = new Deno.Command("script", { args: ["--version"] }).outputSync();
    return new TextDecoder().decode(stdout).includes("util-linux");
  } catch {
    return false;
  }
}

/** A shell command that runs in a terminal of 80 by 24 characters. */
class InTerminal implements AsyncDisposable {
  /** Everything that was written to the terminal. */
  text = "";
  readonly ended: Promise<number>;
  readonly #process: Deno.ChildProcess;

  constructor(command: string) {
    this.#process = new Deno.Command("script", {
      args: ["--quiet", "--flush", "--return", "--command", `stty rows 24 cols 80; ${command}`, "/dev/null"],
      env: VARIABLES,
      stdin: "piped",
      stdout: "piped",
    }).spawn();
    this.ended = this.#read().then(async () => (await this.#process.status).code);
  }

  async #read(): Promise<void> {
    const decoder = new TextDecoder();
    for await (const chunk of this.#process.stdout) this.text += decoder.decode(chunk, { stream: true });
  }

  /** Press keys. */
  async press(keys: string): Promise<void> {
    const writer = this.#process.stdin.getWriter();
    await writer.write(new TextEncoder().encode(keys));
    writer.releaseLock();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process.stdin.close().catch(() => {}); // it is closed if the process has ended
    await this.ended;
  }
}

Deno.test({
  name: "watch: it survives the death of the node that it asks, and q leaves the terminal as it was",
  ignore: !hasScript(),
  async fn() {
    await using trio = await Trio.start();
    const command = [Deno.execPath(), ...denoRun(), "watch", "-p", String(trio.ports[0])].join(" ");
    await using terminal = new InTerminal(`${command}; echo "exit code $?"; stty -a`);
    await until("three members in the window", () => terminal.text.includes("3 of 3 alive"));
    await trio.servers[0]!.kill();
    await until("another member that is asked", () => {
      return terminal.text.includes(`${trio.address(0)} does not answer; now asking`);
    });
    await terminal.press("q");
    assertEquals(await terminal.ended, 0);
    const [window, after] = terminal.text.split("\x1b[?1049l"); // ends the use of the whole window
    assert(window!.includes("\x1b[?1049h") && after !== undefined);
    assertMatch(after, /exit code 0/);
    for (const setting of ["icanon", "echo", "isig"]) {
      assertMatch(after, new RegExp(`(?<!-)\\b${setting}\\b`));
    }
  },
});
