import { configureSync, getConfig, type LoggerConfig, resetSync } from "@logtape/logtape";
import { assert, assertEquals, assertMatch } from "../../util/testing/assert.ts";
import { logToStderr, realLog } from "./log.ts";

/** Run `task`, and return the lines that it logs to standard error. */
function linesOf(format: "text" | "json", task: () => void): string[] {
  const lines: string[] = [];
  logToStderr(format, (line) => lines.push(line) > 0);
  task();
  return lines;
}

Deno.test("log: the text format puts time, level, node, message and fields on one line", () => {
  const [line, ...more] = linesOf("text", () => {
    realLog("n1", "info").with({ peer: "n2" }).warn("suspected {peer}", {
      silentMs: 1200,
      cause: new Error("no\nanswer"),
      id: Uint8Array.of(1, 255),
      counter: 5n,
    });
  });
  assertEquals(more, []);
  assert(line);
  assertMatch(
    line,
    /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z WARN {2}n1 suspected \{peer\} peer=n2 silentMs=1200 /,
  );
  assertMatch(line, / cause="no\\nanswer" id=01ff counter=5\n$/);
});

Deno.test("log: JSON lines can be parsed, and a field named `message` does not replace the message", () => {
  const circular: Record<string, unknown> = {};
  circular.self = circular;
  const lines = linesOf("json", () => {
    realLog("n1", "debug").debug("started", { port: 3001, message: "forged", error: new Error("why") });
    realLog("n1", "debug").info("odd", { circular });
  });
  const { time, ...rest } = JSON.parse(lines[0]!);
  assertMatch(time, /Z$/);
  assertEquals(rest, {
    level: "debug",
    node: "n1",
    message: "started",
    port: 3001,
    messageField: "forged",
    error: "why",
  });
  assertEquals(JSON.parse(lines[1]!).message, "odd");
});

Deno.test("log: control characters in a field do not reach the terminal", () => {
  const sent = "\x1b[2J \x7f \x9b2J";
  for (const format of ["text", "json"] as const) {
    const [line] = linesOf(format, () => realLog("n1", "info").info("refused", { name: sent }));
    assert(!/[^\n\P{Cc}]/u.test(line!), format);
    assertMatch(line!, /\\u001b\[2J \\u007f \\u009b2J/);
  }
});

Deno.test("log: audit lines are written at every level except `silent`", () => {
  const lines = linesOf("json", () => {
    for (const level of ["warn", "error", "silent"] as const) {
      const log = realLog(level, level);
      log.info("administration: leave", { audit: "action" });
      log.info("connected to peer");
    }
  });
  assertEquals(lines.map((line) => JSON.parse(line).node), ["warn", "error"]);
});

Deno.test("log: each node of a process has its own log level", () => {
  const lines = linesOf("json", () => {
    for (
      const log of [realLog("loud", "debug"), realLog("calm", "error"), realLog("mute", "silent")]
    ) {
      log.debug("d");
      log.info("i");
      log.warn("w");
      log.error("e");
    }
  });
  const said = lines.map((line) => JSON.parse(line)).map(({ node, message }) => node + message).join(" ");
  assertEquals(said, "loudd loudi loudw loude calme");
});

Deno.test("log: a line goes to standard error unless the application has a sink for the node's category", () => {
  const cases: [logger: LoggerConfig<"app", never>, toApp: string[], toStderr: string[]][] = [
    [{ category: "shop", sinks: ["app"] }, [], ["w", "e"]],
    [{ category: ["denamo", "other node"], sinks: ["app"] }, [], ["w", "e"]],
    [{ category: "denamo", sinks: ["app"] }, ["w", "e"], []],
    [{ category: [], sinks: ["app"], lowestLevel: "warning" }, ["w", "e"], []],
    [{ category: "denamo", sinks: ["app"], lowestLevel: "error" }, ["e"], []],
  ];
  for (const [logger, toApp, toStderr] of cases) {
    const handled: unknown[] = [];
    configureSync({
      sinks: { app: ({ message }) => handled.push(...message) },
      loggers: [logger, { category: ["logtape", "meta"], lowestLevel: "error" }],
    });
    try {
      const before = getConfig();
      const lines = linesOf("json", () => {
        realLog("n1", "info").warn("w");
        realLog("n1", "info").error("e");
      });
      assertEquals([handled, lines.map((line) => JSON.parse(line).message)], [toApp, toStderr]);
      assert(getConfig() === before);
    } finally {
      resetSync();
    }
  }
});

Deno.test("log: a character that changes the direction of text is escaped, in a message and in a field", () => {
  for (const format of ["text", "json"] as const) {
    const [line] = linesOf(format, () => realLog("n1", "info").info("a\u202e", { name: "b\u202e" }));
    assertMatch(line!, /a\\u202e.*b\\u202e/);
  }
});
