import { decodeLatin1, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { ReplyError } from "../datatypes/reply.ts";
import { MISSING_COMMANDS, REFUSALS } from "./refused_commands.ts";
import { COMMANDS, findCommand } from "./command_table.ts";
import { replyBytesOf } from "../client/gather.ts";

const words = (command: string) => command.split(" ").map(encodeUtf8);

Deno.test("no Redis command is listed both as supported and as refused", () => {
  const refused = [...REFUSALS.flatMap(({ commands }) => commands), ...MISSING_COMMANDS];
  const supported = refused.filter((name) => Object.hasOwn(COMMANDS, name));
  assertEquals(supported, [], "remove these commands from net/redis/commands/refused_commands.ts");
});

Deno.test("the keys of a command are found among its arguments", () => {
  const keys = (command: string) => {
    const found = findCommand(words(command));
    assert(!(found instanceof ReplyError));
    return found.keys.map(decodeLatin1);
  };
  assertEquals(keys("GET a"), ["a"]);
  assertEquals(keys("MSET a 1 b 2"), ["a", "b"]);
  assertEquals(keys("DEL a b c"), ["a", "b", "c"]);
  assertEquals(keys("RENAME a b"), ["a", "b"]);
  assertEquals(keys("SORT a GET store STORE b"), ["b", "a"]);
  assertEquals(keys("MEMORY STATS"), []);
  assertEquals(keys("PING"), []);
});

Deno.test("names that every JavaScript object has, such as `constructor`, are not taken for commands", () => {
  for (const name of ["constructor", "__proto__", "toString"]) {
    assert(findCommand(words(name)) instanceof ReplyError);
    assert(findCommand(words(`CLIENT ${name}`)) instanceof ReplyError);
  }
});

Deno.test("the reply to COMMAND counts with its objects, because a transaction may keep thousands of them", () => {
  assert(replyBytesOf(COMMANDS.command!.run(null!, [])) > 1_024 * Object.keys(COMMANDS).length);
});

Deno.test("CONFIG SET is refused with its cause, which for notify-keyspace-events is the missing notifications", () => {
  const refusalOf = (command: string) => `${findCommand(words(command))}`;
  assertMatch(
    refusalOf("CONFIG SET notify-keyspace-events Ex"),
    /ERR keyspace notifications are not supported/,
  );
  assertMatch(refusalOf("config set maxmemory 1"), /ERR CONFIG SET is not supported: .*configuration file/);
});
