import * as fc from "fast-check";
import { anyText } from "../../storage/util/testing/any_text.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { booleanFlag, optional, parseFlags, required, withDefault } from "./flags.ts";
import * as kind from "./kinds.ts";

const FLAGS = {
  port: withDefault(kind.port, 3001, "The port", "p"),
  key: required(kind.text(), "The key", "k"),
  value: optional(kind.text(), "The value", "v"),
  json: booleanFlag("JSON"),
};

function values(...line: string[]) {
  const parsed = parseFlags(line, FLAGS);
  assert(parsed.ok, parsed.ok ? "" : parsed.problem);
  return parsed.values;
}

Deno.test("flags: a value is accepted in every usual spelling, such as -k a, -ka and --key=a", () => {
  for (const line of [["-k", "a"], ["-ka"], ["-k=a"], ["--key", "a"], ["--key=a"]]) {
    assertEquals(values(...line), { port: 3001, key: "a", value: undefined, json: false });
  }
  assertEquals(values("-k", "a", "-v", "-").value, "-");
  assertEquals(values("-k", "a", "-v", "-5").value, "-5");
  assertEquals(values("-k", "a", "-v", "").value, "");
  assertEquals(values("-k", "a", "--value=--json", "--json"), {
    port: 3001,
    key: "a",
    value: "--json",
    json: true,
  });
  assertEquals(values("-k", "007").key, "007");
});

Deno.test("flags: any text that is not a flag itself is returned unchanged as a value", async () => {
  const spellings = new Set(["-p", "--port", "-k", "--key", "-v", "--value", "--json", "--", "--help", "-h"]);
  const word = anyText.filter((text) => !spellings.has(text));
  await fc.assert(fc.property(word, word, fc.integer({ min: 1, max: 65535 }), (key, value, port) => {
    assertEquals(values("-k", key, "-p", String(port), `--value=${value}`), {
      port,
      key,
      value,
      json: false,
    });
  }));
});

Deno.test("flags: for any command line, the parser never throws, and never ignores an unknown flag", async () => {
  const token = fc.oneof(
    fc.constantFrom("-p", "-k", "--key", "--json", "--", "-x", "--nope", "--no-json", "--key=a", "a", "-"),
    fc.string(),
  );
  await fc.assert(fc.property(fc.array(token), (line) => {
    const parsed = parseFlags(line, FLAGS);
    if (!parsed.ok) return assert(parsed.problem.length > 0);
    const before = line.includes("--") ? line.slice(0, line.indexOf("--")) : line;
    for (const [index, text] of before.entries()) {
      const isValue = ["-k", "--key", "-p", "-v"].includes(before[index - 1]!);
      if (!isValue) assert(!["-x", "--nope", "--no-json"].includes(text), `${text} was dropped`);
    }
  }));
});

Deno.test("flags: a flag named _ is refused as unknown", () => {
  for (const given of ["-_", "--_", "--_=1", "-x_"]) {
    const parsed = parseFlags(["-k", "a", given, "word"], FLAGS);
    assertEquals(parsed.ok || parsed.problem, `unknown flag ${given.split("=")[0]}`);
  }
});

Deno.test("flags: positional arguments are returned in order, and everything after `--` is positional", () => {
  const parsed = parseFlags(["one", "-k", "a", "12", "--", "-k", "b"], FLAGS);
  assertEquals(parsed.ok && parsed.positionals, ["one", "12", "-k", "b"]);
});

Deno.test("flags: if a value is not one of the choices, the error suggests the nearest one", () => {
  const flags = {
    level: optional(kind.choice("debug", "warn"), "How much"),
    kinds: optional(kind.list(kind.choice("loss", "delay")), "Which"),
  };
  const problem = (word: string) => {
    const parsed = parseFlags([word], flags);
    return parsed.ok ? "" : parsed.problem;
  };
  assertEquals(
    problem("--level=wran"),
    '--level: expected one of "debug", "warn", not "wran"; did you mean warn?',
  );
  const list = '--kinds: expected a list of one of "loss", "delay", not "loss,dealy"; did you mean delay?';
  assertEquals(problem("--kinds=loss,dealy"), list);
  assertEquals(problem("--level=quiet"), '--level: expected one of "debug", "warn", not "quiet"');
});
