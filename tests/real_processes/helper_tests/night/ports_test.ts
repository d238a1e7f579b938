/**
 * Tests the helper `../../helpers/ports.ts`: processes that allocate ports concurrently must never get the same port.
 */

import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Scratch } from "../../helpers/harness.ts";

Deno.test("processes that choose ports at the same time get different ports", async () => {
  using scratch = new Scratch(); // for a counter of their own, so that they do not use up the ports of other tests
  const program = `
    import { freePorts } from "${import.meta.resolve("../../helpers/ports.ts")}";
    console.log(JSON.stringify(Array.from({ length: 200 }, () => freePorts(2)).flat()));`;
  const ports = await Promise.all([1, 2, 3].map(async () => {
    const options = { args: ["eval", program], env: { TMPDIR: scratch.path } };
    const { stdout } = await new Deno.Command(Deno.execPath(), options).output();
    return JSON.parse(new TextDecoder().decode(stdout)) as number[];
  }));
  assertEquals(new Set(ports.flat()).size, 1_200);
});
