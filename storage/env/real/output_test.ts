import { assertEquals } from "@std/assert";
import { decodeUtf8 } from "../../util/bytes.ts";
import { Output } from "./output.ts";

Deno.test("output: a text is not lost if it arrives just when the previous write ends", async () => {
  for (let ticks = 0; ticks < 12; ticks++) {
    let written = "";
    const output = new Output({
      write(bytes) {
        written += decodeUtf8(bytes);
        return Promise.resolve(bytes.length);
      },
    });
    output.write("one");
    for (let tick = 0; tick < ticks; tick++) await Promise.resolve();
    output.write(" two");
    await output.flushed();
    assertEquals(written, "one two", `${ticks} ticks of the event loop's microtasks between them`);
  }
});
