/**
 * Extracts the code blocks from the operator's manual (`cli/docs/operate/`), and runs them on hosts that are network
 * namespaces, so that tests execute exactly the documented commands.
 */

import { dirname } from "node:path";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { ROOT, type Running, until } from "./harness.ts";
import type { Hosts } from "./network_namespaces.ts";

const FOLDER = new URL("cli/docs/operate/", ROOT);

/** The text of all pages for operators. */
export const OPERATOR_PAGES: string = Array.from(
  Deno.readDirSync(FOLDER),
  ({ name }) => Deno.readTextFileSync(new URL(name, FOLDER)),
).join("");

/** The code blocks with shell commands or JSON between a heading and the next one, in order. */
export function blocksOf(title: string): string[] {
  const sections = OPERATOR_PAGES.split(/^##? /m).filter((section) => section.startsWith(`${title}\n`));
  assertEquals(sections.length, 1, `the sections with the title "${title}"`);
  return [...sections[0]!.matchAll(/^```(?:sh|json)\n(.*?)^```$/gms)].map(([, text]) => text!);
}

/** The command that starts a node without systemd. */
export const START_NODE: string = blocksOf("Other systems")[0]!;

/** The line that sets the variable that commands need on a machine with a node. */
export const EXPORT_CONFIG: string = blocksOf("The other nodes")[1]!.split("\n")[0]!;

/** Creates a directory in place of the package. Fewer partitions than usual take less time to move. */
const PROFILE = `mkdir -p /etc/denamo/secret
if [ -f /etc/denamo/denamo.json ]; then ${EXPORT_CONFIG}; fi
export DENAMO_PARTITIONS=16
`;

/** Runs the commands of the page on hosts. Each host has its own directories, and addresses replace host names. */
export class GuideRunner {
  /** The nodes that were started, by host. */
  readonly nodes = new Map<number, Running>();
  readonly #hosts: Hosts;
  readonly #path: string;

  /**
   * @param hosts the machines
   * @param path the directory in which each host gets its own directories
   */
  constructor(hosts: Hosts, path: string) {
    this.#hosts = hosts;
    this.#path = path;
  }

  /** Replace the directories and host names in a text of the page by those of a host. */
  on(host: number, text: string): string {
    return text
      .replace(/\/(etc|var\/lib|var\/backups)\/denamo/g, (path) => `${this.#path}/${host}${path}`)
      .replace(/\bnode(\d)\.example/g, (_, number) => this.#hosts.address(Number(number)));
  }

  /** Run a code block, which must succeed. Returns its output. */
  async run(host: number, block: string): Promise<string> {
    const shell = this.#hosts.shell(host, this.on(host, PROFILE + block));
    const code = await shell.ended;
    assertEquals(code, 0, `${block}${[...shell.out, ...shell.err].join("\n")}`);
    return shell.out.join("\n");
  }

  /** Run a code block again and again until it succeeds. Returns its output. */
  async runUntil(host: number, block: string): Promise<string> {
    return await until(block, async () => ({ said: await this.run(host, block) })).then(({ said }) => said);
  }

  /** Run the code block that starts a node. */
  start(host: number, block: string): void {
    this.nodes.set(host, this.#hosts.shell(host, this.on(host, PROFILE + block)));
  }

  /** Copy a file from the first host to another one. */
  copy(host: number, path: string): void {
    const target = this.on(host, path);
    Deno.mkdirSync(dirname(target), { recursive: true });
    Deno.copyFileSync(this.on(1, path), target);
  }

  /** Write the settings file of a host. Others reach the node at `address`. */
  configure(host: number, settings: string, address = this.#hosts.address(host)): void {
    const own = { advertise: `${address}:3001`, zone: `rack${host}` };
    const text = JSON.stringify({ ...JSON.parse(this.on(host, settings)), ...own });
    Deno.writeTextFileSync(this.on(host, "/etc/denamo/denamo.json"), text);
  }
}
