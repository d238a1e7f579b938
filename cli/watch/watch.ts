import { formatAddress } from "../../storage/env/address.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { command, WHERE } from "../common/command.ts";
import { connectTo } from "../common/node_client.ts";
import { LineDisplay, WindowDisplay } from "./displays.ts";
import { Observer } from "./observer.ts";

const LOOK_MS = 1_000;

export const watch = command({
  name: "watch",
  summary: "Watch the cluster live: problems and what to do about them, load, moves, events",
  details:
    "Press q to end it. If the node at -p dies, another member is asked. If standard output is not a terminal, the\n" +
    "command prints one line every ten seconds, and one line for each event.",
  examples: ["watch -p 3001", "watch | tee events.log"],
  flags: WHERE,
  async run(flags, context) {
    const { terminal } = context;
    const { clock } = await context.environment();
    {
      await using client = await connectTo(flags, context);
      await client.admin("overview", {}); // fails with a clear message if this user has no permission
    }
    const observer = new Observer(formatAddress(flags), context, clock);
    const { promise: quit, resolve: end } = Promise.withResolvers<"quit">();
    const unlisten = terminal.onStop(() => end("quit"));
    const display = terminal.interactive
      ? new WindowDisplay(terminal, observer, () => end("quit"))
      : new LineDisplay(terminal, clock);
    try {
      while (!terminal.abandoned) {
        const nextAt = clock.now() + LOOK_MS;
        const look = await Promise.race([observer.look(), quit]);
        if (look === "quit") break;
        display.show(look);
        if (await Promise.race([sleep(clock, nextAt - clock.now()), quit]) === "quit") break;
      }
    } finally {
      terminal.giveWindow();
      unlisten();
      observer.close();
    }
  },
});
