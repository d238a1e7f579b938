/** Tests of `denamo import --from` with a mock of Redis 8.12, in which the members of a set can expire. */

import { type AddressInfo, createServer, type Socket } from "node:net";
import { CommandReader } from "../../net/redis/protocol/command_reader.ts";
import { bulk, type RedisReply, ReplyError, ReplyWriter } from "../../net/redis/datatypes/reply.ts";
import { decodeUtf8 } from "../../storage/util/bytes.ts";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";

const NEVER = -1;
/** A member with this time to live expires right after `SMEMBERS` has returned it. */
const ALMOST_GONE = 0;

interface MockOptions {
  readonly version: string;
  /** The count of keys with expiring members in `INFO`. */
  readonly subexpiry: number;
  /** The time to live of each member of each set. */
  readonly sets: Record<string, Record<string, number>>;
}

function replyTo([name, key = "", ...rest]: string[], { version, subexpiry, sets }: MockOptions): RedisReply {
  const members = Object.keys(sets[key] ?? {});
  if (name === "SPTTL" && version === "8.12.0") {
    const [keyword, count, ...asked] = rest;
    assertEquals([keyword!.toUpperCase(), Number(count)], ["MEMBERS", asked.length]);
    return asked.map((member) => sets[key]![member] ?? -2);
  }
  switch (name) {
    case "INFO":
      return bulk(
        `redis_version:${version}\r\nused_memory:1000\r\n# Keyspace\r\n` +
          `db0:keys=${Object.keys(sets).length},expires=0,avg_ttl=0,subexpiry=${subexpiry}\r\n`,
      );
    case "SCAN":
      return [bulk("0"), Object.keys(sets).map(bulk)];
    case "TYPE":
      return "set";
    case "SCARD":
      return members.length;
    case "MEMORY":
      return 100;
    case "PTTL":
      return NEVER;
    case "SMEMBERS":
      for (const member of members) if (sets[key]![member] === ALMOST_GONE) delete sets[key]![member];
      return members.map(bulk);
    default:
      return new ReplyError(`ERR unknown command '${name}'`);
  }
}

function serve(socket: Socket, options: MockOptions): void {
  const reader = new CommandReader();
  let queued: RedisReply[] | null = null;
  const answer = (words: string[]): RedisReply => {
    if (words[0] === "MULTI") {
      queued = [];
      return "OK";
    }
    if (words[0] === "EXEC") {
      const replies = queued;
      queued = null;
      return replies;
    }
    if (queued === null) return replyTo(words, options);
    queued.push(replyTo(words, options));
    return "QUEUED";
  };
  socket.on("data", (chunk: Uint8Array) => {
    const writer = new ReplyWriter();
    for (const byte of chunk) {
      reader.space()[0] = byte;
      reader.fed(1);
      const command = reader.next();
      if (command !== null) writer.write(answer(command.map((word) => decodeUtf8(word))));
    }
    socket.write(writer.result);
  });
}

async function importFrom(options: MockOptions): Promise<CliWorld & { code: number }> {
  await using server = createServer((socket) => serve(socket, options));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const world = new CliWorld();
  return Object.assign(world, { code: await run(["import", "--from", `redis://127.0.0.1:${port}`], world) });
}

function test(name: string, fn: () => Promise<void>): void {
  // ioredis keeps a timer after it has disconnected.
  Deno.test({ name, sanitizeOps: false, sanitizeResources: false, fn });
}

test("import --from lists a set whose members expire, whether or not INFO counts it", async () => {
  const lasting = Object.fromEntries(Array.from({ length: 600 }, (_, n) => [`m${n}`, NEVER]));
  const sets = { lasting, expiring: { ...lasting, last: 60_000 } };
  for (const subexpiry of [0, 1]) {
    const { code, stderr, store } = await importFrom({ version: "8.12.0", subexpiry, sets });
    assertEquals([code, [...store.keys()]], [8, ["lasting"]]);
    const reason = "a set member has its own time to live, which denamo supports only for whole keys";
    assertEquals(JSON.parse(stderr), { notCopied: { database: 0, key: "expiring", reason } });
  }
});

test("import --from does not copy a member that expires while its set is read", async () => {
  const sets = { set: { stays: NEVER, goes: ALMOST_GONE } };
  const { code, store } = await importFrom({ version: "8.12.0", subexpiry: 1, sets });
  const stored = decodeUtf8(store.get("set")![0]!);
  assertEquals([code, stored.includes("stays"), stored.includes("goes")], [0, true, false]);
});

test("import --from copies the sets of an older Redis, in which only hash fields expire", async () => {
  const sets = { one: { a: NEVER }, other: { b: NEVER } };
  const { code, stderr, store } = await importFrom({ version: "7.4.0", subexpiry: 1, sets });
  assertEquals([code, stderr, store.size], [0, "", 2]);
});
