/**
 * Runs `denamo server` with crash injection: each line of standard input names an actor, which is then crashed. The
 * process exits when its standard input is closed.
 */

import { realEnvironment } from "../../../net/sockets/real_environment.ts";
import type { Context } from "../../../cli/common/command.ts";
import { run } from "../../../cli/run.ts";
import { RealTerminal } from "../../../cli/common/terminal.ts";
import { Client, Node } from "../../../mod.ts";

async function crashOnRequest(node: Node, terminal: RealTerminal): Promise<void> {
  let rest = "";
  for await (const text of Deno.stdin.readable.pipeThrough(new TextDecoderStream())) {
    const names = (rest + text).split("\n");
    rest = names.pop()!;
    for (const name of names) node.crash(name);
  }
  terminal.exit(3);
}

if (import.meta.main) {
  const terminal = new RealTerminal();
  const context: Context = {
    terminal,
    connect: (addresses) => Client.connect(addresses),
    async startNode(options) {
      const node = await Node.start(options);
      void crashOnRequest(node, terminal);
      return node;
    },
    environment: () => Promise.resolve(realEnvironment({ node: "crash-on-request" })),
  };
  terminal.exit(await run(Deno.args, context));
}
