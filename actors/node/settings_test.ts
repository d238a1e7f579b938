import { assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import type { NodeOptions } from "./options.ts";
import { resolveSettings } from "./settings.ts";

Deno.test("a node refuses an option that is unknown, misplaced or of the wrong kind, and names it", () => {
  for (
    const [options, name] of [
      [{ zones: "a" }, "zones"],
      [{ secret: "s" }, "secret"],
      [{ path: "data" }, "path"],
      [{ quorum: { W: 3 } }, "quorum.W"],
      [{ quorum: { w: 0 } }, "quorum.w"],
      [{ quorum: { sloppy: "false" } }, "quorum.sloppy"],
      [{ logLevel: "INFO" }, "logLevel"],
      [{ storage: { sync: { intervalMs: "always" } } }, "storage.sync"],
      [{ seeds: "a:3001" }, "seeds"],
      [{ storage: { sync: 100 } }, "storage.sync"],
      [{ storage: { reserve: 0 } }, "storage.reserve"],
      [{ memoryBytes: 512 }, "memoryBytes"],
      [{ http: { port: 80, cert: "" } }, "http.cert"],
    ] as const
  ) assertThrows(() => resolveSettings(options as NodeOptions), RangeError, `${name}: expected`);
});

Deno.test("a program cannot pass a value that the command line refuses", () => {
  for (
    const [options, name] of [
      [{ heartbeat: { interval: 1 } }, "heartbeat.interval"],
      [{ heartbeat: { fanout: 17 } }, "heartbeat.fanout"],
      [{ weight: 0 }, "weight"],
      [{ partitions: "8" }, "partitions"],
      [{ zone: "" }, "zone"],
      [{ cluster: "a\nb" }, "cluster"],
      [{ seeds: ["db1"] }, "seeds"],
      [{ advertise: "db1:0" }, "advertise"],
      [{ storage: { path: "" } }, "storage.path"],
      [{ storage: { sync: { intervalMs: 60_001 } } }, "storage.sync"],
      [{ storage: { reserveBytes: 2 ** 41 } }, "storage.reserveBytes"],
      [{ resp: { port: 0 } }, "resp.port"],
      [{ http: { host: "::1" } }, "http.port"],
      [{ tracing: { endpoint: "ftp://a/b" } }, "tracing.endpoint"],
      [{ tracing: { endpoint: "http://a/b", sample: 2 } }, "tracing.sample"],
    ] as const
  ) assertThrows(() => resolveSettings(options as NodeOptions), RangeError, `${name}: expected`);
});

Deno.test("a node refuses a spelling that only the command line forgives, and shows the right one", () => {
  for (
    const [options, message] of [
      [{ seeds: ["a:1", " b:2"] }, 'seeds: expected the spelling ["a:1","b:2"], not ["a:1"," b:2"]'],
      [{ host: "[::1]" }, 'host: expected the spelling "::1", not "[::1]"'],
      [{ resp: { port: 1, host: "[::1]" } }, 'resp.host: expected the spelling "::1"'],
    ] as const
  ) assertThrows(() => resolveSettings(options), RangeError, message);
  const secrets = ["only-for-fixtures-Vq83kZr1Lw7TnB5xHd\n"];
  const { message } = assertThrows(() => resolveSettings({ secrets }), RangeError, "ends with a newline");
  assertEquals(message.includes("Vq83"), false);
});
