import { simulatedWorld } from "../testing/worlds.ts";
import { assertEquals } from "../util/testing/assert.ts";
import { readRangeNote, writeRangeNote } from "./segment_range.ts";

Deno.test("range: no flipped bit turns the repeated range into another one", () => {
  const world = simulatedWorld(1);
  const { disk, directory } = world.place();
  disk.makeDirectory(directory);
  assertEquals(readRangeNote(disk, directory), null);
  writeRangeNote(disk, directory, { first: 7, last: 12 });
  assertEquals(readRangeNote(disk, directory), { first: 7, last: 12 });
  const files = world.disk.snapshot();
  const path = `${directory}/range`;
  const bytes = files.get(path)!;
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    using file = disk.open(path, { write: true });
    file.write(bytes.with(bit >> 3, bytes[bit >> 3]! ^ (1 << bit % 8)), 0);
    assertEquals(readRangeNote(disk, directory), null, `bit ${bit}`);
  }
});
