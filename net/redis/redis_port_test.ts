import { sha1Hex } from "./lua/redis_library.ts";
import { MAJORITY_WAIT_MS } from "../../actors/admin/login_gate.ts";
import type { User } from "../../actors/admin_rules/users.ts";
import { concatBytes, encodeUtf8 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../storage/util/testing/assert.ts";
import { COLLECTIONS, COLLECTIONS_3 } from "./testing/collections_dialogue.ts";
import { DIALOGUE } from "./testing/dialogue.ts";
import { BarePorts } from "./testing/ports.ts";
import { encodeCommand, type RedisClient } from "./testing/redis_client.ts";
import { PORT, simulated } from "./testing/simulated.ts";
import { NO_PASSWORD } from "../../actors/admin_rules/testing/users.ts";

const ANN: User = { name: "ann", role: "read", prefixes: [], ...NO_PASSWORD };

/** Start a Redis port whose clients must log in, without the other actors of a node. */
async function lonePort(logIn: (name: string, password: string) => User | null = () => null) {
  const ports = new BarePorts(1, { logIn, isCurrent: () => true });
  const { simulation } = ports;
  await simulation.complete(ports.start(1));
  const connect = () => simulation.complete(ports.connect(1));
  return { simulation, connect };
}

/** Send commands, separated by `|`, to the Redis port of a node whose users must log in. Returns the replies. */
async function answersOf(
  commands: string,
  logIn: (name: string, password: string) => User | null,
): Promise<readonly unknown[]> {
  const { simulation, connect } = await lonePort(logIn);
  return await simulation.complete((await connect()).pipeline(commands.split("|")));
}

Deno.test("strings behave as in Redis, whichever node is asked", async () => {
  await simulated(1, async (connect) => {
    const [a, b] = [await connect(0), await connect(1)];
    let client = a;
    for (const [command, reply] of DIALOGUE) {
      assertEquals([command, await client.ask(command)], [command, reply]);
      client = client === a ? b : a;
    }
    assertEquals(await a.ask("INCRBYFLOAT f 1e999"), "-ERR value is not a valid float");
    assertMatch(await a.ask("BLPOP q 0") as string, /^-ERR BLPOP is not supported: denamo has no blocking/);
  });
});

Deno.test("hashes, sets and sorted sets behave as in Redis, in both versions of the protocol", async () => {
  await simulated(1, async (connect) => {
    const client = await connect(0);
    for (const [protocol, dialogue] of [[2, COLLECTIONS], [3, COLLECTIONS_3]] as const) {
      await client.ask(`HELLO ${protocol}`);
      for (const [command, reply] of dialogue) {
        assertEquals([command, await client.ask(command)], [command, reply]);
      }
    }
  });
});

Deno.test("FAULTS 21: commands that set or read a time to live have the same limits and replies as in Redis", async () => {
  await simulated(2, async (connect, cluster) => {
    const client = await connect(0);
    const invalid = (command: string) => `-ERR invalid expire time in '${command}' command`;
    for (const time of ["0", "-1", "9223372036854775807"]) {
      assertEquals(await client.ask(`SET k v EX ${time}`), invalid("set"));
      assertEquals(await client.ask(`SETEX k ${time} v`), invalid("setex"));
    }
    assertEquals(
      await client.ask("SET k v EX 99999999999999999999"),
      "-ERR value is not an integer or out of range",
    );
    assertEquals(await client.ask("TTL k"), -2);
    assertEquals(await client.ask("SET k v"), "OK");
    assertEquals(await client.ask("TTL k"), -1);
    assertEquals(await client.ask("SET k v PXAT 1"), "OK"); // long ago
    assertEquals(await client.ask("GET k"), null);
    assertEquals(await client.ask("SETEX k 100 v"), "OK");
    assertEquals(await client.ask("APPEND k w"), 2);
    assertEquals(await client.ask("TTL k"), 100);
    await cluster.sleep(40_000);
    assertEquals(await client.ask("TTL k"), 60);
    assertEquals(await client.ask("SET k v KEEPTTL"), "OK");
    assertEquals(await client.ask("TTL k"), 60);
    await cluster.sleep(61_000);
    assertEquals(await client.ask("GET k"), null);
  });
});

Deno.test("in a pipeline, commands with the same key run in order, and all replies arrive in the order of the commands", async () => {
  await simulated(3, async (connect) => {
    const client = await connect(0);
    const commands = Array.from({ length: 50 }, (_, i) => [`SET k${i % 3} ${i}`, `GET k${i % 3}`, "PING"])
      .flat();
    const replies = await client.pipeline(commands);
    assertEquals(replies, Array.from({ length: 50 }, (_, i) => ["OK", `${i}`, "PONG"]).flat());
  });
});

Deno.test("if several clients append to a key at several nodes, no append is lost", async () => {
  await simulated(4, async (connect) => {
    const clients = await Promise.all([0, 1, 2, 0].map(connect));
    await Promise.all(
      clients.map((client, i) => client.pipeline(Array.from({ length: 10 }, () => `APPEND k ${i}`))),
    );
    assertEquals(await clients[0]!.ask("STRLEN k"), 40);
    const kept = await clients[0]!.ask("GET k") as string;
    assertEquals([..."0123"].map((digit) => kept.split(digit).length - 1), [10, 10, 10, 10]);
  });
});

Deno.test("SCAN returns every key of the cluster, whichever nodes are asked", async () => {
  await simulated(10, async (connect) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const all = Array.from({ length: 150 }, (_, i) => `${i % 2 === 0 ? "even" : "odd"}:${i}`);
    await clients[0]!.pipeline([...all.map((key) => `SET ${key} x`), "SET gone x", "DEL gone"]);
    const scan = async (client: (call: number) => RedisClient, options: string) => {
      const found = new Set<string>();
      let cursor = "0";
      let calls = 0;
      do {
        const [next, keys] = await client(calls++).ask(`SCAN ${cursor}${options}`) as [string, string[]];
        for (const key of keys) found.add(key);
        cursor = next;
      } while (cursor !== "0");
      return [...found].toSorted();
    };
    assertEquals(await scan(() => clients[1]!, " COUNT 7"), all.toSorted());
    assertEquals(await scan((call) => clients[call % 3]!, " COUNT 1000"), all.toSorted());
    assertEquals(
      await scan(() => clients[2]!, " MATCH odd:*"),
      all.filter((key) => key.startsWith("odd")).toSorted(),
    );
    assertEquals(await scan(() => clients[2]!, " TYPE list"), []);
    await clients[0]!.ask("HSET hashed a 1");
    assertEquals(await scan(() => clients[2]!, " TYPE hash"), ["hashed"]);
    assertEquals(await scan(() => clients[2]!, " TYPE string"), all.toSorted());
    assertEquals(await clients[1]!.ask("DEL hashed"), 1);
    assertEquals(
      (await clients[0]!.ask("KEYS odd:1?") as string[]).toSorted(),
      ["11", "13", "15", "17", "19"].map((n) => `odd:${n}`),
    );
    assertEquals(await clients[0]!.ask("DBSIZE"), 150);
    assert(all.includes(await clients[0]!.ask("RANDOMKEY") as string));
  });
});

Deno.test("SCAN ends and returns each key once if every call reaches another node, and goes on if a node dies", async () => {
  await simulated(10, async (connect, cluster) => {
    const clients = await Promise.all([0, 1, 2].map(connect));
    const all = Array.from({ length: 200 }, (_, i) => `k${i}`).toSorted();
    await clients[0]!.pipeline(all.map((key) => `SET ${key} x`));
    const scan = async (choose: (call: number) => RedisClient) => {
      const found: string[] = [];
      for (let call = 0, cursor = "0"; call === 0 || cursor !== "0"; call++) {
        assert(call < 1_000, "SCAN does not end");
        const [next, keys] = await choose(call).ask(`SCAN ${cursor} COUNT 1`) as [string, string[]];
        found.push(...keys);
        cursor = next;
      }
      return found.toSorted();
    };
    assertEquals(await scan((call) => clients[call % 3]!), all);
    const found = await scan((call) => {
      if (call === 100) cluster.kill(2);
      return clients[call < 100 ? 2 : call % 2]!;
    });
    assertEquals([...new Set(found)], all);
  });
});

Deno.test("many clients can check at the same time whether keys exist", async () => {
  await simulated(19, async (connect) => {
    const clients = await Promise.all([0, 0, 0, 0].map(connect));
    const commands = Array.from({ length: 40 }, (_, i) => `EXISTS missing${i}`);
    const replies = await Promise.all(clients.map((client) => client.pipeline(commands)));
    assertEquals(new Set(replies.flat()), new Set([0]));
  });
});

Deno.test("FAULTS 19: SCAN with a forged cursor or an absurd count does bounded work", async () => {
  await simulated(11, async (connect) => {
    const client = await connect(0);
    await client.pipeline(Array.from({ length: 40 }, (_, i) => `SET k${i} x`));
    for (const cursor of ["-1", "x", "1.5", "99999999999999999999"]) {
      assertEquals(await client.ask(`SCAN ${cursor}`), "-ERR invalid cursor");
    }
    assertEquals(await client.ask("SCAN 0 COUNT 0"), "-ERR syntax error");
    for (const cursor of ["5", "68719476736123", "9007199254740991"]) {
      const reply = await client.ask(`SCAN ${cursor} COUNT 9007199254740991`) as [string, string[]];
      assert(Array.isArray(reply) && reply[1].length <= 40, `cursor ${cursor}: ${reply}`);
    }
    assertEquals(await client.pipeline(["FLUSHALL", "DBSIZE"]), ["OK", 0]);
  });
});

Deno.test("EXEC returns all replies of a transaction, and runs nothing if a command was refused", async () => {
  await simulated(5, async (connect) => {
    const client = await connect(0);
    assertEquals(
      await client.pipeline(["MULTI", "SET a 1", "GET a", "GET a b", "EXEC", "GET a"]),
      [
        "OK",
        "QUEUED",
        "QUEUED",
        "-ERR wrong number of arguments for 'get' command",
        "-EXECABORT Transaction discarded because of previous errors.",
        null,
      ],
    );
    assertEquals(
      await client.pipeline([
        "SET a 0",
        "MULTI",
        "GET a",
        "SET a 1",
        "UNWATCH",
        "GET a",
        "EXEC",
        "GET a",
        "EXEC",
      ]),
      ["OK", "OK", ...Array(4).fill("QUEUED"), ["0", "OK", "OK", "1"], "1", "-ERR EXEC without MULTI"],
    );
  });
});

Deno.test("a Sentinel client finds the living nodes after one was killed", async () => {
  await simulated(6, async (connect, cluster) => {
    const client = await connect(0);
    const addresses = async () =>
      (await client.ask("SENTINEL SENTINELS mymaster") as string[][]).map((sentinel) => sentinel[3]);
    assertEquals((await addresses()).length, 2);
    cluster.kill(2);
    await cluster.sleep(2_000);
    assertEquals((await addresses()).length, 1);
    const [host, port] = await client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME any") as string[];
    assertEquals(port, String(PORT));
    assert(cluster.addresses.some((address) => address.startsWith(host!)));
    assertEquals(await client.ask("SET still here"), "OK");
  });
});

Deno.test("FAULTS 71: the Redis port of a node that is cut off sends its clients to other nodes", async () => {
  await simulated(23, async (connect, cluster) => {
    const client = await connect(0);
    assertEquals(await client.ask("SET k old"), "OK");
    const { network } = cluster.simulation!;
    network.partition(["node1"], ["node2", "node3"]);
    await cluster.sleep(30_000);
    await assertRejects(() => client.ask("PING"), Error, "the connection is closed");
    const again = await connect(0);
    const ask = (command: string) => again.ask(`SENTINEL ${command}`);
    assertEquals(await ask("GET-MASTER-ADDR-BY-NAME mymaster"), null);
    assertEquals(await ask("MASTER mymaster"), "-ERR No such master with that name");
    assertEquals(await ask("MASTERS"), []);
    network.heal();
    await cluster.sleep(30_000);
    assertEquals((await ask("GET-MASTER-ADDR-BY-NAME mymaster") as string[])[1], String(PORT));
    assertEquals(await again.ask("GET k"), "old");
  });
});

Deno.test("if the other nodes pause for less than a second, commands wait and then succeed", async () => {
  await simulated(21, async (connect, cluster) => {
    const client = await connect(0);
    assertEquals(await client.ask("SET k old"), "OK");
    for (const node of ["node2", "node3"]) cluster.simulation!.pauseNode(node);
    const increments = Array.from({ length: 6 }, (_, i) => `INCR n${i}`); // each node makes some of them
    const replies = client.pipeline(["GET k", "SET k new", "GET k", "DEL k", ...increments]);
    await cluster.sleep(800);
    for (const node of ["node2", "node3"]) cluster.simulation!.resumeNode(node);
    assertEquals(await replies, ["old", "OK", "new", 1, ...increments.map(() => 1)]);
  });
});

Deno.test("if the other nodes pause for longer, changes fail before the pause ends, and CLUSTERDOWN has no effect", async () => {
  await simulated(21, async (connect, cluster) => {
    const client = await connect(0);
    const keys = Array.from({ length: 6 }, (_, i) => `n${i}`);
    assertEquals(await client.ask("SET k old"), "OK");
    for (const node of ["node2", "node3"]) cluster.simulation!.pauseNode(node);
    const replies = await client.pipeline(keys.map((key) => `INCR ${key}`)) as string[];
    for (const node of ["node2", "node3"]) cluster.simulation!.resumeNode(node);
    await cluster.sleep(2_000);
    assert(replies.some((reply) => reply.startsWith("-CLUSTERDOWN")));
    for (const [i, sum] of (await client.pipeline(keys.map((key) => `INCR ${key}`))).entries()) {
      assertMatch(replies[i]!, /^-CLUSTERDOWN|^-ERR .*needs a majority|^-TIMEOUT .* may have taken effect/);
      assert(sum === 1 || sum === 2 && replies[i]!.startsWith("-TIMEOUT"), `${replies[i]}, and then ${sum}`);
    }
  }, { ordered: false });
});

Deno.test("if a node dies, reads at the other nodes end within half a second, and changes in doubt with their leases", async () => {
  await simulated(22, async (connect, cluster) => {
    const [client, other] = [await connect(0), await connect(0)];
    const keys = Array.from({ length: 200 }, (_, i) => `k${i}`);
    const replies = client.pipeline(keys.map((key) => `INCR ${key}`));
    const found = other.pipeline(keys.map((key) => `EXISTS other:${key}`));
    await cluster.sleep(3);
    cluster.kill(1);
    const killedAt = cluster.simulation!.now();
    assertEquals(await found, keys.map(() => 0));
    assert(cluster.simulation!.now() < killedAt + 500);
    const inDoubt = (await replies).filter((reply) => reply !== 1);
    assert(inDoubt.length > 0);
    for (const reply of inDoubt) assertMatch(reply as string, /^-TIMEOUT .* may have taken effect/);
    assert(cluster.simulation!.now() < killedAt + 1_500);
  }, { ordered: false });
});

Deno.test("FAULTS 10: a key or value that is too large gets an error that names the limit, and changes nothing", async () => {
  await simulated(12, async (connect) => {
    const client = await connect(0);
    const [key, value] = [new Uint8Array(LIMITS.keyBytes + 1), new Uint8Array(LIMITS.valueBytes + 1)];
    assertEquals(
      await client.pipeline([
        ["GET", ""],
        ["GET", key],
        ["SET", key, "x"],
        ["SET", "k", value],
        ["APPEND", "k", value],
      ]),
      [
        "-ERR the key is empty; it needs at least 1 byte",
        "-ERR the key has 1025 bytes, the limit is 1024",
        "-ERR the key has 1025 bytes, the limit is 1024",
        "-ERR string exceeds maximum allowed size: the value would have 8388609 bytes, the limit is 8388608",
        "-ERR string exceeds maximum allowed size: the value would have 8388609 bytes, the limit is 8388608",
      ],
    );
    assertEquals(await client.ask("EXISTS k"), 0);
  });
});

Deno.test("FAULTS 12: if a client sends 10,000 commands and reads no replies, the node stops running them", async () => {
  await simulated(13, async (connect, cluster) => {
    const client = await connect(0);
    const text = "x".repeat(1_000);
    const commands = Array.from({ length: 10_000 }, (_, i) => encodeCommand(["ECHO", `${i} ${text}`]));
    await client.write(concatBytes(...commands, encodeCommand(["INCR", "n"])));
    await cluster.sleep(10_000);
    assertEquals(await (await connect(0)).ask("GET n"), null);
    for (const i of commands.keys()) assertEquals(await client.read(), `${i} ${text}`);
    assertEquals(await client.read(), 1);
  });
});

Deno.test("a command waits while many bytes of earlier replies have not been read by its client", async () => {
  await simulated(18, async (connect, cluster) => {
    const [slow, other] = [await connect(0), await connect(0)];
    await slow.pipeline([["SET", "k", new Uint8Array(LIMITS.clientOutputBytes)]]);
    const commands = [...Array.from({ length: 3 }, () => ["GET", "k"]), ["SET", "k", "x"]];
    await slow.write(concatBytes(...commands.map(encodeCommand)));
    await cluster.sleep(5_000);
    assertEquals(await other.ask("STRLEN k"), LIMITS.clientOutputBytes);
    for (const _ of commands) await slow.read();
    assertEquals(await other.ask("STRLEN k"), 1);
  });
});

Deno.test("in a cluster with users, a client must log in, and then has the rights of its user", async () => {
  const users: Record<string, User> = {
    reader: { name: "reader", role: "read", prefixes: ["a:"], ...NO_PASSWORD },
  };
  const sessionOf = (commands: string) =>
    answersOf(commands, (name, password) => password === "right" ? users[name] ?? null : null);
  assertEquals(
    await sessionOf("GET a:x|PING|AUTH reader wrong|AUTH reader right|GET b:x|SET a:x 1|FLUSHALL|QUIT"),
    [
      "-NOAUTH Authentication required.",
      "-NOAUTH Authentication required.",
      "-WRONGPASS invalid username-password pair or user is disabled.",
      "OK",
      "-NOPERM user reader may not read this key",
      "-NOPERM user reader may not write this key",
      "-NOPERM user reader may not delete all keys; that requires the admin role",
      "OK",
    ],
  );
});

Deno.test("the flushes leave audit lines, whether they run, fail or are forbidden", async () => {
  const logIn = (name: string): User => ({ ...ANN, name, role: name === "root" ? "admin" : "write" });
  const ports = new BarePorts(1, { logIn, isCurrent: () => true });
  const { simulation } = ports;
  await simulation.complete(ports.start(1));
  const client = await simulation.complete(ports.connect(1));
  const commands = "AUTH ann x|FLUSHDB|CLIENT LIST|AUTH root x|SCRIPT FLUSH|FLUSHALL";
  for (const command of commands.split("|")) await simulation.complete(client.ask(command)).catch(() => {});
  const lines = ports.logged.filter(({ fields }) => "audit" in fields);
  assertEquals(lines.map(({ message, fields: { user, outcome } }) => `${message} ${user} ${outcome}`), [
    "administration: FLUSHDB ann forbidden",
    "administration: CLIENT LIST ann forbidden",
    "administration: SCRIPT FLUSH root ok",
    "administration: FLUSHALL root ok",
    "administration: FLUSHALL root failed", // this port has no store
  ]);
});

Deno.test("only an admin may delete the scripts, because all users share them", async () => {
  const commands = `AUTH ann x|SCRIPT LOAD return|SCRIPT FLUSH|SCRIPT EXISTS ${
    sha1Hex(encodeUtf8("return"))
  }`;
  const refusal = "-NOPERM user ann may not delete all scripts; that requires the admin role";
  for (const role of ["read", "write", "admin"] as const) {
    const answers = await answersOf(commands, () => ({ ...ANN, role }));
    assertEquals(answers.slice(2), role === "admin" ? ["OK", [0]] : [refusal, [1]]);
  }
});

Deno.test("a command or a transaction with a forbidden key is refused before any of its keys is used", async () => {
  const writer: User = { ...ANN, role: "write", prefixes: ["a"] };
  const commands = [
    "MSET a 1 b 2",
    "DEL a b",
    "RENAME a b",
    "RENAME b a",
    "COPY b a",
    "SMOVE a b m",
    "LMPOP 2 a b LEFT",
  ];
  // This node has no other actors, so a request for the key `a` would get another error.
  const answers = await answersOf(`AUTH ann x|${commands.join("|")}|MULTI|INCR a|INCR b|EXEC`, () => writer);
  assertEquals(answers.map((answer) => String(answer).split(" ")[0]), [
    ...["OK", ...commands.map(() => "-NOPERM"), "OK", "QUEUED", "-NOPERM", "-EXECABORT"],
  ]);
  assertMatch(
    String((await answersOf("AUTH ann x|MOVE a 1", () => ANN))[1]),
    /^-NOPERM user ann may not write/,
  );
});

Deno.test("a user at the connection limit cannot log in on a new connection, but can repeat AUTH on an existing one", async () => {
  const userOf = (name: string): User => ({
    name,
    role: "read",
    prefixes: [],
    ...NO_PASSWORD,
  });
  const { simulation, connect } = await lonePort(userOf);
  const logIn = async (name: string) => {
    const client = await connect();
    return { client, answer: await simulation.complete(client.ask(`AUTH ${name} x`)) };
  };
  const { client } = await logIn("greedy");
  for (let i = 1; i < LIMITS.connectionsPerUser; i++) assertEquals((await logIn("greedy")).answer, "OK");
  assertMatch((await logIn("greedy")).answer as string, /^-ERR user greedy has reached the limit of 2048/);
  assertEquals((await logIn("other")).answer, "OK");
  assertEquals(await simulation.complete(client.ask("AUTH greedy x")), "OK");
});

Deno.test("a command keeps the rights of the user who sent it, also if RESET or AUTH follows at once", async () => {
  const reader: User = { name: "reader", role: "read", prefixes: [], ...NO_PASSWORD };
  const answers = await answersOf("AUTH reader x|GET a|FLUSHALL|RESET|GET a", () => reader);
  assertEquals(answers.slice(2), [
    "-NOPERM user reader may not delete all keys; that requires the admin role",
    "RESET",
    "-NOAUTH Authentication required.",
  ]);
});

Deno.test("if a node cannot execute a conditional write such as SETNX, the client gets CLUSTERDOWN, not an internal error", async () => {
  const writer: User = { name: "writer", role: "write", prefixes: [], ...NO_PASSWORD };
  const answers = await answersOf("AUTH writer x|SETNX a 1", () => writer); // this node has no actor "leader"
  assertEquals(answers[1], "-CLUSTERDOWN the coordinator of this node is restarting; try again");
});

Deno.test("SUBSCRIBE confirms its channels after the replies to all earlier commands", async () => {
  await simulated(14, async (connect) => {
    const client = await connect(0);
    const replies = await client.pipeline(["DBSIZE", "SUBSCRIBE a b", "PING"]);
    assertEquals(
      [...replies, await client.read()],
      [0, ["subscribe", "a", 1], ["subscribe", "b", 2], ["pong", ""]],
    );
  });
});

Deno.test("many clients that write the same key at the same time leave few siblings", async () => {
  await simulated(16, async (connect) => {
    const clients = await Promise.all(Array.from({ length: 30 }, () => connect(0)));
    const replies = await Promise.all(clients.map((client, i) => client.ask(`SET hot ${i}`)));
    assertEquals(replies, clients.map(() => "OK"));
    const [, , , values] = await clients[0]!.ask("DENAMO.GET hot") as [string, string, string, string[]];
    assertEquals(values.length, 1);
  });
});

Deno.test("INCRBYFLOAT can add 1e20, whichever node executes the command", async () => {
  await simulated(15, async (connect) => {
    const client = await connect(0);
    const keys = Array.from({ length: 12 }, (_, i) => `k${i}`);
    assertEquals(
      await client.pipeline(keys.map((key) => `INCRBYFLOAT ${key} 1e20`)),
      keys.map(() => `1${"0".repeat(20)}`),
    );
  });
});

Deno.test("when a node stops, it answers the Redis commands that it has received, and disconnects its clients at once", async () => {
  await simulated(17, async (connect, cluster) => {
    const busy = await connect(0);
    const idle = await connect(0);
    let replies: unknown[] = [];
    const work = async () => {
      for (;;) replies = [...replies, ...await busy.pipeline(["SET a 1", "SETNX b 1", "GET a"])];
    };
    const over = work().catch((error) => String(error));
    await cluster.sleep(500);
    const stopped = cluster.stop(0);
    assertMatch(await over, /closed/);
    assertMatch(await idle.read().catch((error) => String(error)) as string, /closed/);
    assertEquals(replies.filter((reply) => typeof reply === "string" && reply.startsWith("-")), []);
    await stopped;
  });
});

Deno.test("a client that does not read its replies is disconnected, although it has logged in", async () => {
  const { simulation, connect } = await lonePort(() => ANN);
  const readAfter = async (idleMs: number) => {
    const client = await connect();
    await simulation.complete(client.ask("AUTH ann x"));
    await simulation.complete(client.write(encodeUtf8(`ECHO ${"x".repeat(1_000)}\r\n`.repeat(6_000))));
    await simulation.runFor(idleMs);
    for (let count = 0; count < 6_000; count++) await simulation.complete(client.read());
  };
  await readAfter(LIMITS.idleMs - 10_000);
  await assertRejects(() => readAfter(LIMITS.idleMs + 10_000), Error, "closed");
});

Deno.test("INFO has the numbers that redis-cli --stat shows", async () => {
  await simulated(24, async (connect) => {
    const client = await connect(0);
    const info = (await client.pipeline(["PING", "INFO"]))[1] as string;
    assertMatch(info, /connected_clients:1\r\nblocked_clients:0\r\n/);
    assertMatch(info, /used_memory:\d+\r\n/);
    assertMatch(info, /total_connections_received:1\r\ntotal_commands_processed:2\r\n/);
  });
});

Deno.test("every command with subcommands lists them for HELP, as its errors advise", async () => {
  await simulated(7, async (connect) => {
    const client = await connect(0);
    const commands =
      "CLIENT ID,CLUSTER SLOTS,COMMAND DOCS,CONFIG GET,FUNCTION LIST,MEMORY USAGE,MODULE LIST," +
      "OBJECT REFCOUNT,PUBSUB NUMSUB,SCRIPT LOAD,SENTINEL MASTERS";
    for (const [name, subcommand] of commands.split(",").map((command) => command.split(" "))) {
      assertMatch(String(await client.ask(`${name} HELP`)), new RegExp(`^(?!-).*\\b${subcommand}: `));
    }
  });
});

Deno.test("a client selects version 3 of the Redis protocol with HELLO 3", async () => {
  await simulated(7, async (connect) => {
    const client = await connect(0);
    const hello = await client.ask("HELLO 3 SETNAME me") as readonly unknown[];
    assertEquals([hello[0], hello[1], hello[4], hello[5]], ["server", "redis", "proto", 3]);
    assertEquals(await client.ask("CLIENT GETNAME"), "me");
    assertEquals(await client.ask("HELLO 4"), "-NOPROTO unsupported protocol version");
    assertMatch(await client.ask("CLIENT MAINT_NOTIFICATIONS ON") as string, /^-ERR unknown subcommand/);
    assertMatch(await client.ask("INFO") as string, /redis_version:7\..*loading:0/s);
  });
});

Deno.test("FAULTS 16: a client that does not speak the Redis protocol is told so, and disconnected", async () => {
  await simulated(8, async (connect) => {
    for (const text of ["GET / HTTP/1.1\r\n\r\n", "\x16\x03\x01\x00", "*1\r\nfoo"]) {
      const client = await connect(0);
      await client.write(encodeUtf8(text));
      assertMatch(await client.read() as string, /^-ERR Protocol error: /);
      const end = await client.read().then(() => "open", (error) => String(error));
      assertMatch(end, /closed/);
    }
  });
});

Deno.test("with DENAMO.GET and DENAMO.PUT a client sees concurrent writes, and resolves them", async () => {
  await simulated(9, async (connect) => {
    const client = await connect(0);
    await client.pipeline(["DENAMO.PUT cart apple", "DENAMO.PUT cart pear"]);
    const [, context, , values] = await client.ask("DENAMO.GET cart") as readonly [
      string,
      string,
      string,
      string[],
    ];
    assertEquals(values.toSorted(), ["apple", "pear"]);
    assertMatch(
      await client.ask(`DENAMO.PUT cart apple,pear CONTEXT ${context} W 3`) as string,
      /^[0-9a-f]+$/,
    );
    assertEquals((await client.ask("DENAMO.GET cart R 3") as unknown[])[3], ["apple,pear"]);
    assertMatch(await client.ask(`DENAMO.PUT other x CONTEXT ${context}`) as string, /^-ERR/);
  });
});

Deno.test("before the login, a Redis client that sends HELLO again and again gets a few KiB, and is disconnected", async () => {
  const { simulation, connect } = await lonePort();
  const client = await connect();
  await simulation.complete(client.write(encodeUtf8("HELLO\r\nRESET\r\n".repeat(200))));
  let received = "";
  const readAll = async () => {
    for (let n = 0; n < 400; n++) received += await client.read();
  };
  await assertRejects(() => simulation.complete(readAll()), Error, "closed");
  assert(received.length < 2 * LIMITS.handshakeBytes, `${received.length} bytes`);
  assertMatch(received, /log in first$/);
});

Deno.test("before the login, a Redis client may send only a few KiB, even if they get no reply", async () => {
  const { simulation, connect } = await lonePort(() => ANN);
  const [unauthenticated, user] = [await connect(), await connect()];
  await simulation.complete(unauthenticated.write(encodeUtf8("\r\n".repeat(LIMITS.handshakeBytes / 2))));
  assertMatch(await simulation.complete(unauthenticated.ask("PING")) as string, /log in first$/);
  const long = "x".repeat(100_000);
  assertEquals(await simulation.complete(user.pipeline(["AUTH ann x", `ECHO ${long}`])), ["OK", long]);
});

Deno.test("a Redis client that does not log in within a few seconds is disconnected, also after RESET", async () => {
  const { simulation, connect } = await lonePort(() => ANN);
  const { clock } = simulation.environment("c");
  const [unauthenticated, user, former] = [await connect(), await connect(), await connect()];
  await simulation.complete(user.ask("AUTH ann x"));
  await simulation.complete(former.pipeline(["AUTH ann x", "RESET"]));
  await simulation.complete(sleep(clock, LIMITS.handshakeMs - 1_000));
  assertEquals(await simulation.complete(unauthenticated.ask("RESET")), "RESET");
  await simulation.complete(sleep(clock, 2_000));
  for (const client of [unauthenticated, former]) {
    await assertRejects(() => simulation.complete(client.ask("PING")));
  }
  assertEquals(await simulation.complete(user.ask("PING")), "PONG");
});

Deno.test("a Redis command is refused if it has an option that the node would ignore", async () => {
  await simulated(9, async (connect) => {
    const client = await connect(0);
    const commands = [
      "CLIENT LIST ID 9",
      "COMMAND LIST FILTERBY PATTERN get",
      "CLIENT NO-EVICT maybe",
      "CLIENT NO-TOUCH 1",
      "DENAMO.PUT k v R 2",
      "DENAMO.DEL k R 2",
    ];
    for (const command of commands) assertMatch(String(await client.ask(command)), /^-ERR/, command);
    assertEquals(await client.ask("CLIENT NO-EVICT ON"), "OK");
  });
});

Deno.test("a Redis client cannot stall a node by asking for the descriptions of very many names", async () => {
  await simulated(9, async (connect) => {
    const client = await connect(0);
    for (const command of ["COMMAND INFO", "COMMAND DOCS", "CONFIG GET"]) {
      assertMatch(String(await client.ask(command + " get".repeat(257))), /^-ERR ask for at most 256/);
    }
  });
});

Deno.test("a client that connects while the node compares its users waits, and is then served", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  let known: User | null = null;
  const ports = new BarePorts(1, {
    logIn: () => known,
    isCurrent: () => true,
    untilUsersSynced: () => promise,
  });
  const { simulation } = ports;
  await simulation.complete(ports.start(1));
  const replies = (await simulation.complete(ports.connect(1))).pipeline(["AUTH ann x", "PING"]);
  await simulation.runFor(MAJORITY_WAIT_MS);
  known = ANN;
  resolve();
  assertEquals(await simulation.complete(replies), ["OK", "PONG"]);
});

Deno.test("the connection of a removed user ends, also if it is idle, within a transaction, or within a command", async () => {
  for (
    const [before, after] of [["", ""], ["MULTI\r\n", "EXEC\r\n"], ["*1\r\n$4\r\nPI", "NG\r\n"]] as const
  ) {
    let isCurrent = true;
    const boss: User = { ...ANN, name: "boss", role: "admin" };
    const ports = new BarePorts(1, {
      logIn: (name) => name === "ann" ? ANN : boss,
      isCurrent: (user) => isCurrent || user === boss,
    });
    const { clock } = ports.simulation.environment("c");
    const play = async () => {
      await ports.start(1);
      const client = await ports.connect(1);
      await client.ask("AUTH ann x");
      await client.write(encodeUtf8(before));
      await (before.startsWith("MULTI") ? client.read() : sleep(clock, 100));
      isCurrent = false;
      await client.write(encodeUtf8(after));
      await assertRejects(() => client.read(), Error, "the connection is closed");
      await sleep(clock, 10_000); // the client does not hang up
      const [, clients] = await (await ports.connect(1)).pipeline(["AUTH boss x", "CLIENT LIST"]);
      assertEquals(String(clients).match(/user=\w+/g), ["user=boss"]);
    };
    await ports.simulation.complete(play());
  }
});

Deno.test("a password in the wrong place, as with redis://PASSWORD@host, appears in no log line and no reply", async () => {
  const ports = new BarePorts(1, { logIn: () => null, isCurrent: () => true });
  const commands = ["AUTH sesame ", "HELLO 3 AUTH sesame ann", "HELLO 3 sesame", "AUHT ann sesame", "sesame"];
  const replies = await ports.simulation.complete(
    ports.start(1).then(() => ports.connect(1)).then((client) => client.pipeline(commands)),
  );
  const shown = [...ports.logged, ...replies].map((output) => JSON.stringify(output));
  assert(shown.some((line) => line.includes("refused a login")));
  assertEquals(shown.filter((line) => line.includes("sesame")), []);
});
