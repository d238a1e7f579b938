import { assertThrows } from "../../storage/util/testing/assert.ts";
import { type NodeOptions, resolveSettings } from "./options.ts";

Deno.test("a node refuses an option that is unknown, misplaced or of the wrong kind, and names it", () => {
  for (
    const [options, name] of [
      [{ zones: "a" }, "zones"],
      [{ secret: "s" }, "secret"],
      [{ path: "data" }, "path"],
      [{ quorum: { W: 3 } }, "quorum.W"],
      [{ quorum: { w: 0 } }, "quorum.w"],
      [{ quorum: { sloppy: "false" } }, "quorum.sloppy"],
      [{ conflicts: "lww" }, "conflicts"],
      [{ seeds: "a:3001" }, "seeds"],
      [{ storage: { sync: 100 } }, "storage.sync"],
      [{ storage: { reserve: 0 } }, "storage.reserve"],
      [{ memoryBytes: 512 }, "memoryBytes"],
      [{ http: { port: 80, cert: "" } }, "http.cert"],
    ] as const
  ) assertThrows(() => resolveSettings(options as NodeOptions), RangeError, `${name}: expected`);
});
