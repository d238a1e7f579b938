import { assertEquals } from "@std/assert";
import { decodeUtf8 } from "../../util/bytes.ts";
import { Output } from "./output.ts";

Deno.test("output: a text is not lost if it arrives just when the previous write ends", async () => {
  for (let turns = 0; turns < 12; turns++) {
    let written = "";
    const output = new Output({
      write(bytes) {
        written += decodeUtf8(bytes);
        return Promise.resolve(bytes.length);
      },
    });
    output.write("one");
    for (let turn = 0; turn < turns; turn++) await Promise.resolve();
    output.write(" two");
    await output.flushed();
    assertEquals(written, "one two", `${turns} turns of the event loop's microtasks between them`);
  }
});
