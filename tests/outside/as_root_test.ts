/** Commands that root runs on the files of a service. */

import { readdirSync } from "node:fs";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { denamo, freePorts, Scratch, ServerProcess } from "./harness.ts";

const SERVICE = 4321;
const ignore = Deno.uid() !== 0;

async function succeed(...words: string[]): Promise<void> {
  const { code, err } = await denamo(words);
  assertEquals(code, 0, err);
}

/** The files and directories below `directory` that the service does not own. */
function foreignBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => Deno.lstatSync(`${directory}/${name}`).uid !== SERVICE).sort();
}

Deno.test("after a restore, a start and a compaction as root, the service still owns all its files", {
  ignore,
}, async () => {
  using scratch = new Scratch();
  const [home, backup, port] = [`${scratch.path}/home`, `${scratch.path}/backup`, String(freePorts(1)[0])];
  const serve = async (path: string, ...command: string[]) => {
    const server = new ServerProcess(["--port", port, "--storage-path", path, "--partitions", "4"]);
    await server.serving().then(() => succeed(...command, "-p", port)).finally(() => server.kill());
  };
  await serve(`${scratch.path}/lost`, "backup", backup);
  Deno.mkdirSync(home);
  Deno.chownSync(home, SERVICE, SERVICE);
  const data = `${home}/nodes/data`;
  await succeed("restore", "--all", backup, data);
  assertEquals(foreignBelow(home), []);
  await serve(data, "set", "key", "value");
  await succeed("storage", "compact", data);
  assertEquals(foreignBelow(home), []);
});

Deno.test("the service gets the secret and the certificate that root makes for it, but not the authority", {
  ignore,
}, async () => {
  using scratch = new Scratch();
  Deno.chownSync(scratch.path, SERVICE, SERVICE);
  await succeed("secret", "new", `${scratch.path}/cluster.secret`);
  await succeed("certificate", "new", "node1.example", "--directory", scratch.path);
  assertEquals(foreignBelow(scratch.path), ["authority.key", "authority.pem"]);
});
