import { command, CommandError, type Context, EXIT } from "../common/command.ts";
import { booleanFlag, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { Load, type LoadCounts } from "../common/load.ts";
import {
  freePorts,
  type LocalNode,
  makeTemporary,
  removeTemporary,
  settled,
  sleep,
  startNumbered,
  stopAll,
} from "../common/local_node.ts";
import type { NodeClient } from "../common/node_client.ts";
import { type Paint, paint } from "../common/paint.ts";
import { shownFound } from "./key_commands.ts";

export const demo = command({
  name: "demo",
  summary:
    "Demonstrate the main features: joining, siblings, and a node that is killed under load and recovers",
  details: "Exits 1 if any result is wrong.",
  examples: ["demo"],
  flags: {
    clients: withDefault(kind.integer(1, 64), 8, "Clients that write and read while a node is killed"),
    seconds: withDefault(kind.integer(1, 60), 2, "Duration of each load phase"),
    logs: booleanFlag("Show the nodes' logs too"),
  },
  async run(flags, context) {
    const { terminal } = context;
    terminal.neverWait();
    const directory = makeTemporary("denamo-demo-");
    const colours = paint(terminal.coloured);
    const recent: string[] = [];
    const print = (line: string) => {
      if (flags.logs) terminal.out(line);
      else recent.push(line);
      if (recent.length > 200) recent.shift();
    };
    const ports = freePorts(3, 3101); // avoids the ports from 3001, which `denamo cluster` may need meanwhile
    const start = (index: number) => startNumbered(index, ports, directory, colours, print);
    const nodes = ports.map((_, index) => start(index));
    const story = new DemoStory(context, colours);
    const tell = async () => {
      await story.beginning(nodes);
      await story.conflict(nodes);
      await story.crash(nodes, start, flags.clients, flags.seconds * 1000);
      return "finished";
    };
    const stopped = new Promise<string>((resolve) => terminal.onStop(() => resolve("stopped")));
    try {
      if (await Promise.race([tell(), stopped]) === "stopped") return EXIT.failed;
      terminal.out(colours.green("\nDone: all results were correct.\n"));
      return EXIT.done;
    } catch (error) {
      terminal.err(recent.join(""));
      throw new CommandError(error);
    } finally {
      await stopAll(nodes, context);
      await removeTemporary(directory, context);
    }
  },
});

class DemoStory {
  constructor(readonly context: Context, readonly paint: Paint) {}

  async beginning(nodes: readonly LocalNode[]): Promise<void> {
    this.#chapter("Three nodes");
    for (const node of nodes) await node.ready();
    this.#step("start", nodes.map((node) => node.address).join(", "));
    await settled(nodes, this.context);
    this.#step("join", "each of them sees three nodes alive");

    this.#chapter("Write to one node, read from another");
    await this.#at(nodes[0]!, (client) => client.put("foo", "bar"));
    this.#step(`put ${nodes[0]!.name} foo bar`, "Ok");
    const found = await this.#read(nodes[1]!, "foo");
    this.#step(`get ${nodes[1]!.name} foo`, JSON.stringify(found.values));
    expect("the values of foo", found.values, [{ value: "bar", crc32c: 179770161 }]);
  }

  async conflict(nodes: readonly LocalNode[]): Promise<void> {
    this.#chapter("Three concurrent writes become siblings");
    await Promise.all(
      nodes.map((node, index) => this.#at(node, (client) => client.put("foo2", `bar${index + 1}`))),
    );
    this.#step("put foo2 at all three at once", "bar1, bar2, bar3");
    const siblings = await this.#read(nodes[0]!, "foo2");
    this.#step(`get ${nodes[0]!.name} foo2`, JSON.stringify(siblings.values));
    expect("the siblings of foo2, in any order", siblings.values.toSorted((a, b) => a.crc32c - b.crc32c), [
      { value: "bar2", crc32c: 1093081014 },
      { value: "bar1", crc32c: 1383588930 },
      { value: "bar3", crc32c: 3008140469 },
    ]);

    this.#chapter("A write with the siblings' context resolves the conflict");
    this.#step("context", `${siblings.context.toHex().slice(0, 48)}… (${siblings.context.length} bytes)`);
    const { context } = siblings;
    await this.#at(nodes[1]!, (client) => client.put("foo2", "conflicts_resolved", { context }));
    this.#step(`put ${nodes[1]!.name} foo2 conflicts_resolved -c …`, "Ok");
    const resolved = await this.#read(nodes[2]!, "foo2");
    this.#step(`get ${nodes[2]!.name} foo2`, JSON.stringify(resolved.values));
    expect("the values of foo2", resolved.values, [{ value: "conflicts_resolved", crc32c: 3289643150 }]);
  }

  async crash(nodes: LocalNode[], start: (index: number) => LocalNode, clients: number, phaseMs: number) {
    const [survivors, victim] = [nodes.slice(0, 2), nodes[2]!];
    this.#chapter(`kill -9 ${victim.name} while ${clients} clients write and read on the other nodes`);
    const load = new Load(this.context, clients, survivors.map((node) => node.address));
    await sleep(phaseMs);
    this.#tell("before", load.take());

    await victim.kill();
    await sleep(1000);
    this.#tell(`the second after the kill`, load.take());
    await sleep(phaseMs);
    const without = load.take();
    this.#tell(`without ${victim.name}`, without);
    expect(`failed requests more than a second after the kill`, without.failed, 0);

    nodes[2] = start(2);
    await nodes[2].ready();
    await settled(nodes, this.context);
    await sleep(phaseMs);
    const back = load.take();
    this.#tell(`${victim.name} returns`, back);
    expect(`failed requests while ${victim.name} returned`, back.failed, 0);
    await load.stop();

    const wrong = await this.#at(nodes[2], (client) => load.verify(client));
    const found = `${load.acknowledged} acknowledged, ${wrong.length} missing`;
    this.#step(`read all back at ${victim.name}`, found);
    if (wrong.length > 0) throw new Error(wrong.slice(0, 5).join("; "));
  }

  #chapter(title: string): void {
    this.context.terminal.out(`\n${this.paint.bold(title)}\n`);
  }

  #step(what: string, outcome: string): void {
    this.context.terminal.out(`  ${what.padEnd(40)} ${this.paint.dim("→")} ${outcome}\n`);
  }

  #tell(phase: string, tally: LoadCounts): void {
    const perSecond = (count: number) => Math.round(count / (tally.ms / 1000)).toLocaleString("en");
    const failed = tally.failed === 0
      ? "none failed"
      : this.paint.yellow(`${tally.failed} failed within ${Math.round(tally.failingMs)} ms`);
    const rates = `${perSecond(tally.puts)} puts/s, ${perSecond(tally.gets)} gets/s`;
    this.#step(phase, `${rates}, slowest ${Math.round(tally.slowestMs)} ms, ${failed}`);
  }

  async #read(node: LocalNode, key: string) {
    const found = await this.#at(node, (client) => client.get(key));
    return { values: shownFound(found).values, context: found.context };
  }

  async #at<T>(node: LocalNode, task: (client: NodeClient) => Promise<T>): Promise<T> {
    await using client = await this.context.connect(node.address);
    return await task(client);
  }
}

function expect(what: string, actual: unknown, expected: unknown): void {
  const [is, must] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (is !== must) throw new Error(`${what}: expected ${must}, found ${is}`);
}
