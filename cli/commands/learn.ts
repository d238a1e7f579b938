import { command } from "../common/command.ts";

/** The experiments import the whole node and the simulator, so they are loaded on demand. */
const load = () => import("../learn/commands.ts");

export const learn = command({
  name: "learn",
  summary: "Explore the ideas of the Dynamo paper in experiments with simulated nodes",
  details:
    "Without a name, it lists the experiments. Each asks for your guess, and then shows a naive solution next to\n" +
    "denamo. It needs no running node. denamo learn EXPERIMENT --help shows what you can change.",
  examples: ["learn", "learn quorum", "learn quorum --r 1 --w 3"],
  flags: {},
  words: ["[EXPERIMENT]"],
  loadSubcommands: async () => (await load()).EXPERIMENT_COMMANDS,
  run: async (_flags, { terminal }) => terminal.out((await load()).overview(terminal)),
});
