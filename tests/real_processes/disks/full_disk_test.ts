/**
 * Lets clients fill the small file system of a real node. The node must refuse writes before they use its reserved
 * space, and deletes and `denamo storage compact` must still work and free space.
 */

import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { denamo, Scratch, ServerProcess, until } from "../helpers/harness.ts";

const MIB = 1024 * 1024;
/** Random bytes, because a full disk compresses its tables. */
const VALUE = crypto.getRandomValues(new Uint8Array(50_000));

/** Mounts a file system of 32 MiB. Returns null if this process may not mount one. */
function mountSmall(path: string): Disposable | null {
  const runs = (program: string, ...args: string[]) =>
    new Deno.Command(program, { args }).outputSync().success;
  try {
    if (!runs("mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", path)) return null;
  } catch {
    return null;
  }
  return { [Symbol.dispose]: () => void runs("umount", "-l", path) };
}

function mayMount(): boolean {
  using scratch = new Scratch();
  using mounted = mountSmall(scratch.path);
  return mounted !== null;
}

Deno.test("on a real full disk, clients leave the reserve, deletes make room, and storage compact works", {
  ignore: !mayMount(),
}, async () => {
  using scratch = new Scratch();
  using _mounted = mountSmall(scratch.path);
  const path = `${scratch.path}/data`;
  await using server = new ServerProcess(["--port", "0", "--storage-path", path, "--storage-reserve", "12"]);
  await using client = await Client.connect([`127.0.0.1:${await server.serving()}`]);
  let count = 0;
  /** Writes until the disk is full. A compaction may hold space for a moment, so a refusal is not yet the end. */
  const fillTo = (min: number) =>
    until(`${min} values`, async () => {
      const put = () => client.put(`k${count}`, VALUE, { timeoutMs: 30_000 }).then(() => true, () => false);
      while (await put()) count++;
      return count >= min || null;
    });
  await fillTo(400);
  assert(count * VALUE.length < 20 * MIB, `${count} values were stored`);
  await until("the whole reserve", () => Deno.statSync(`${path}/reserve.denamo`).size === 12 * MIB || null);
  for (let n = 0; n < 100; n++) await client.delete(`k${n}`, { timeoutMs: 30_000 });
  await fillTo(490);
  for (let n = 100; n < 200; n++) await client.delete(`k${n}`, { timeoutMs: 30_000 });
  await server.kill();
  const { code, err } = await denamo(["storage", "compact", path]);
  assertEquals(code, 0, err);
});
