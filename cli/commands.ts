/** All commands. `denamo help` loads them and must be fast, so a command imports large modules only when it runs. */

import { type Command, command, CommandError, EXIT } from "./common/command.ts";
import { backup } from "./commands/backup.ts";
import { bench } from "./commands/bench.ts";
import { cluster } from "./commands/cluster.ts";
import { demo } from "./commands/demo.ts";
import { health } from "./commands/health.ts";
import {
  cancel,
  forceRemove,
  joinCluster,
  leave,
  rebalance,
  replace,
  restoreVotes,
} from "./commands/member_commands.ts";
import { del, get, ping, put } from "./commands/key_commands.ts";
import { restore } from "./commands/restore.ts";
import { certificateNew, secretNew } from "./commands/secrets.ts";
import { server } from "./commands/server.ts";
import { background, status } from "./commands/status.ts";
import { storageCompact, storageDump, storageStats, storageVerify } from "./commands/storage.ts";
import { userAdd, userList, userPassword, userRemove } from "./commands/user.ts";
import { exportKeys, importKeys } from "./commands/transfer.ts";
import { version } from "./commands/version.ts";
import { clusterState, explain, ring } from "./commands/view_commands.ts";
import { watch } from "./watch/watch.ts";
import { completionScript, type Shell, SHELLS } from "./completions.ts";
import { run } from "./run.ts";

const help = command({
  name: "help",
  summary: "Show help for a command",
  examples: ["help put"],
  flags: {},
  words: ["[COMMAND]", "[ACTION]"],
  run: (_flags, context, words): Promise<number> => run([...words, "--help"], context),
});

const completions = command({
  name: "completions",
  summary: "Print a script with which a shell completes commands and flags when you press Tab",
  details: "The first line of the script says how to use it.",
  examples: ["completions bash", "completions fish > ~/.config/fish/completions/denamo.fish"],
  flags: {},
  words: [SHELLS.join("|")],
  run(_flags, { terminal }, [shell]) {
    if (!SHELLS.includes(shell as Shell)) {
      throw new CommandError(`expected one of ${SHELLS.join(", ")}, not "${shell}"`, EXIT.usage);
    }
    terminal.out(completionScript(shell as Shell, COMMANDS));
  },
});

/** All commands, in the order in which help lists them. */
export const COMMANDS: readonly Command[] = [
  ...[server, joinCluster, leave, replace, forceRemove, rebalance, cancel, restoreVotes],
  ...[put, get, del, ping, health, watch, clusterState, status, ring, explain],
  ...[secretNew, certificateNew, userAdd, userPassword, userRemove, userList],
  ...[storageVerify, storageStats, storageCompact, storageDump, background],
  ...[backup, restore, exportKeys, importKeys, bench, cluster, demo, completions, help, version],
];
