import { assertEquals, assertThrows } from "../util/testing/assert.ts";
import { DiskError } from "../env/environment.ts";
import { segmentPath } from "../journal/segments.ts";
import { EngineError } from "./engine.ts";
import { OpenFiles } from "./open_files.ts";
import { simulatedWorld } from "../testing/worlds.ts";

Deno.test("open files: at the limit of open files, the least recently used one is closed", () => {
  const world = simulatedWorld(1);
  const { disk } = world.place();
  disk.makeDirectory("data");
  for (let n = 1; n <= 4; n++) {
    disk.open(segmentPath("data", n), { write: true, create: true }).write(Uint8Array.of(n), 0);
  }
  let opened = "";
  world.disk.beforeEach = (operation, path) => {
    if (operation === "open") opened += Number(path.slice(5, 15));
  };
  const files = new OpenFiles(disk, (n) => segmentPath("data", n), 3);
  const read = (n: number) => {
    const into = new Uint8Array(1);
    files.read(n, into, 0);
    assertEquals(into[0], n);
  };
  for (const n of [1, 2, 3, 1, 2, 3]) read(n);
  assertEquals(opened, "123");
  for (const n of [1, 4, 1, 3, 2]) read(n); // 4 replaces 2, then 2 replaces 4
  assertEquals(opened, "12342");
  files.closeWhere((n) => n < 3);
  for (const n of [3, 1]) read(n);
  assertEquals(opened, "123421");
  files.closeWhere(() => true);
  disk.remove(segmentPath("data", 1));
  assertEquals(assertThrows(() => read(1), DiskError).code, "not-found");
  files.close();
  assertEquals(assertThrows(() => read(2), EngineError).code, "closed");
});
