/**
 * Tests Redis Pub/Sub across nodes. A message must reach the subscribers of all nodes at most once and in order,
 * subject to each user's permissions. Neither a failed node nor a subscriber that stops reading may block the others.
 */

import type { Role, User } from "../../../actors/admin_rules/users.ts";
import type { PublishedBatch } from "../../../actors/messages/redis_port_protocol.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { idOf } from "../../../net/testing/harness.ts";
import { PipelineScheduler } from "../../../net/redis/ordering/scheduler.ts";
import type { RespOptions } from "../../../actors/node/options.ts";
import { PUBLISH_TIMEOUT_MS } from "../../../actors/calls/timeouts.ts";
import { MessageRelay } from "../../../net/redis/pubsub/relay.ts";
import { BarePorts } from "../../../net/redis/testing/ports.ts";
import type { Answer, RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { PORT, simulated } from "../../../net/redis/testing/simulated.ts";
import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";

const MIB = 1024 * 1024;

const userOf = (name: string, role: Role, ...prefixes: string[]): [string, User] => [
  name,
  { name, role, prefixes, ...NO_PASSWORD },
];

interface Stage {
  readonly ports: BarePorts;
  readonly users: Map<string, User>;
  /** Connect to the node 1 or 2, and log in. */
  connect(node: number, user?: string): Promise<RedisClient>;
  wait(ms: number): Promise<void>;
}

/** Run a task with the Redis ports of two nodes. */
async function onStage(task: (stage: Stage) => Promise<void>): Promise<void> {
  const users = new Map([userOf("all", "write"), userOf("reader", "read"), userOf("shop", "write", "shop:")]);
  const ports = new BarePorts(2, {
    logIn: (name) => users.get(name) ?? null,
    isCurrent: (user) => users.get(user.name) === user,
  });
  const connect = async (node: number, user = "all") => {
    const client = await ports.connect(node);
    assertEquals(await client.ask(`AUTH ${user} x`), "OK");
    return client;
  };
  const wait = (ms: number) => sleep(ports.simulation.environment("c").clock, ms);
  await ports.simulation.complete(Promise.all([ports.start(1), ports.start(2)]));
  await ports.simulation.complete(task({ ports, users, connect, wait }), 600_000);
}

/** Returns the payloads that a RESP2 subscriber has not read yet. */
async function unread(client: RedisClient): Promise<Answer[]> {
  const payloads = [];
  for (
    let next = await client.ask("PING") as Answer[];
    next[0] !== "pong";
    next = await client.read() as Answer[]
  ) {
    payloads.push(next.at(-1)!);
  }
  return payloads;
}

/** Plant a bug, and assert that a scenario then fails with this message. */
async function assertCaught(
  plant: () => void,
  scenario: () => Promise<void>,
  message: string,
): Promise<void> {
  plant();
  try {
    await assertRejects(scenario, Error, message);
  } finally {
    removeSubstitutes();
  }
}

const numbers = (count: number) => Array.from({ length: count }, (_, i) => String(i));

// --- commands ---------------------------------------------------------------------------------------------

Deno.test("a message reaches the subscribers of all nodes, and PUBLISH and PUBSUB count them all", async () => {
  await simulated(1, async (connect) => {
    const [publisher, near, far, wide] = [
      await connect(0),
      await connect(0),
      await connect(1),
      await connect(2),
    ];
    for (const client of [near, far]) {
      assertEquals(await client.ask("SUBSCRIBE news"), ["subscribe", "news", 1]);
    }
    for (const client of [near, wide]) await client.ask("PSUBSCRIBE n*");
    assertEquals(await far.ask("SSUBSCRIBE news"), ["ssubscribe", "news", 1]);
    assertEquals(
      await publisher.pipeline([
        "PUBLISH news a",
        "PUBLISH other b",
        "SELECT 1",
        "PUBLISH n c",
        "SPUBLISH news d",
      ]),
      [4, 0, "OK", 2, 1],
    );
    assertEquals([await far.read(), await far.read()], [["message", "news", "a"], ["smessage", "news", "d"]]);
    assertEquals(await wide.read(), ["pmessage", "n*", "news", "a"]);
    assertEquals([await unread(near), await unread(wide)], [["a", "a", "c"], ["c"]]);
    const queries = [
      "NUMSUB news x news",
      "CHANNELS",
      "CHANNELS x*",
      "NUMPAT",
      "SHARDCHANNELS",
      "SHARDNUMSUB news",
    ];
    const scanTopics = () => publisher.pipeline(queries.map((query) => `PUBSUB ${query}`));
    assertEquals(await scanTopics(), [
      ["news", 2, "x", 0, "news", 2],
      ["news"],
      [],
      1,
      ["news"],
      ["news", 1],
    ]);
    for (const client of [near, far, wide]) await client.ask("QUIT");
    assertEquals(await scanTopics(), [["news", 0, "x", 0, "news", 0], [], [], 0, [], ["news", 0]]);
  });
});

Deno.test("a RESP2 subscriber may send few commands, until it has no subscription left or sends RESET", async () => {
  await onStage(async ({ connect }) => {
    const client = await connect(1);
    const refusal = (name: string) =>
      `-ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in ` +
      "this context";
    const dialogue: [string, Answer][] = [
      ["UNSUBSCRIBE", ["unsubscribe", null, 0]],
      ["SUBSCRIBE a", ["subscribe", "a", 1]],
      ["SUBSCRIBE a", ["subscribe", "a", 1]],
      ["PSUBSCRIBE a", ["psubscribe", "a", 2]],
      ["GET a", refusal("get")],
      ["MULTI", refusal("multi")],
      ["PUBSUB NUMPAT", refusal("pubsub|numpat")],
      ["PING x", ["pong", "x"]],
      ["UNSUBSCRIBE b", ["unsubscribe", "b", 2]],
      ["UNSUBSCRIBE", ["unsubscribe", "a", 1]],
      ["PUNSUBSCRIBE", ["punsubscribe", "a", 0]],
      ["PING", "PONG"],
      ["SUBSCRIBE a", ["subscribe", "a", 1]],
      ["RESET", "RESET"],
      ["AUTH all x", "OK"],
      ["PUBLISH a 1", 0],
      ["MULTI", "OK"],
      [
        "SUBSCRIBE a",
        "-ERR SUBSCRIBE is not supported inside MULTI: its replies cannot be nested in the reply to EXEC",
      ],
    ];
    assertEquals(
      await client.pipeline(dialogue.map(([command]) => command)),
      dialogue.map(([, reply]) => reply),
    );
  });
});

Deno.test("a RESP3 subscriber may send every command, and gets its messages between the replies", async () => {
  await onStage(async ({ connect }) => {
    const client = await connect(1);
    await client.ask("HELLO 3");
    const replies = await client.pipeline([
      "SUBSCRIBE a",
      "PING",
      "PUBLISH a 1",
      "UNSUBSCRIBE a",
      "PUBLISH a 2",
    ]);
    assertEquals(
      [...replies, await client.read()],
      [["subscribe", "a", 1], "PONG", ["message", "a", "1"], 1, ["unsubscribe", "a", 0], 0],
    );
  });
});

Deno.test("channels whose names are no UTF-8 stay apart", async () => {
  await onStage(async ({ connect }) => {
    const [first, second] = [Uint8Array.of(0xff), Uint8Array.of(0xfe)];
    await (await connect(2)).pipeline([["SUBSCRIBE", first]]);
    assertEquals(await (await connect(1)).pipeline([["PUBLISH", second, "x"], ["PUBLISH", first, "x"]]), [
      0,
      1,
    ]);
  });
});

// --- rights -----------------------------------------------------------------------------------------------

Deno.test("a user with prefixes uses and sees only the channels with these prefixes", async () => {
  await onStage(async ({ connect }) => {
    const [all, shop, listener] = [await connect(1), await connect(1, "shop"), await connect(2, "shop")];
    assertEquals(
      await listener.ask("SUBSCRIBE shop:a bank:a"),
      "-NOPERM user shop may not read this channel",
    );
    assertEquals(await listener.ask("PSUBSCRIBE *"), ["psubscribe", "*", 1]);
    for (
      const command of ["SUBSCRIBE bank:a", "SUBSCRIBE shop:b", "PSUBSCRIBE bank:x*", "PSUBSCRIBE shop:x*"]
    ) {
      await (await connect(2)).ask(command);
    }
    assertEquals(await all.pipeline(["PUBLISH bank:a secret", "PUBLISH shop:a open"]), [1, 1]);
    assertEquals(await unread(listener), ["open"]);
    assertEquals(
      await shop.pipeline(["PUBLISH bank:a x", "PUBSUB NUMSUB bank:a", "PUBSUB CHANNELS", "PUBSUB NUMPAT"]),
      [
        "-NOPERM user shop may not publish to this channel",
        "-NOPERM user shop may not read this channel",
        ["shop:b"],
        1,
      ],
    );
    const reader = await connect(1, "reader");
    assertEquals(await reader.ask("PUBLISH shop:a x"), "-NOPERM user reader may not publish to this channel");
  });
});

Deno.test("a removed user gets no further message, and is disconnected", async () => {
  await onStage(async ({ connect, users }) => {
    const [publisher, listener] = [await connect(1), await connect(2, "reader")];
    await listener.ask("SUBSCRIBE a");
    assertEquals([await publisher.ask("PUBLISH a open"), await unread(listener)], [1, ["open"]]);
    users.delete("reader");
    assertEquals(await publisher.ask("PUBLISH a secret"), 0);
    await assertRejects(() => listener.read(), Error, "the connection is closed");
  });
});

Deno.test("every user may subscribe to the events of Sentinel, and nobody may publish them", async () => {
  await onStage(async ({ connect }) => {
    const [publisher, listener] = [await connect(1), await connect(1, "shop")];
    for (
      const channel of [
        "+switch-master",
        "switch-master",
        "-sdown",
        "+slave-reconf-done",
        "__sentinel__:hello",
      ]
    ) {
      assertEquals((await listener.ask(`SUBSCRIBE ${channel}`) as Answer[])[0], "subscribe");
      assertMatch(await publisher.ask(`PUBLISH ${channel} x`) as string, /^-NOPERM this channel is reserved/);
    }
    assertEquals(await publisher.pipeline(["PUBLISH +4930123 x", "PUBLISH monitor x"]), [0, 0]);
  });
});

// --- order, and at most once ------------------------------------------------------------------------------

/** Two publishers send numbers through a network with faults. No subscriber may get one twice or out of order. */
async function publishThroughFaults(): Promise<void> {
  await simulated(2, async (connect, cluster) => {
    const { network } = cluster.simulation!;
    network.orderedPorts.add(PORT);
    const subscribers = [await connect(1), await connect(2)];
    for (const subscriber of subscribers) await subscriber.ask("SUBSCRIBE c");
    for (const from of ["node1", "node2"]) {
      Object.assign(network.link(from, "node3"), { duplicateRate: 0.3, reorderRate: 0.3, resetRate: 0.02 });
    }
    await Promise.all([0, 1].map(async (index) => {
      const publisher = await connect(index);
      for (let round = 0; round < 40; round++) {
        await publisher.pipeline(numbers(5).map((_, i) => `PUBLISH c ${index}:${5 * round + i}`));
        await cluster.sleep(20);
      }
    }));
    await cluster.sleep(PUBLISH_TIMEOUT_MS);
    for (const [at, subscriber] of subscribers.entries()) {
      const payloads = await unread(subscriber) as string[];
      for (const index of [0, 1]) {
        const got = payloads.filter((payload) => payload.startsWith(`${index}:`)).map((payload) =>
          Number(payload.slice(2))
        );
        assert(got.every((number, i) => i === 0 || number > got[i - 1]!), `twice or out of order: ${got}`);
        assert(at === 0 ? got.length === 200 : got.length > 100, `only ${got.length} messages arrived`);
      }
    }
  });
}

Deno.test("messages arrive at most once and in order, although the network duplicates, reorders and breaks", async () => {
  await publishThroughFaults();
});

Deno.test("planted bug: a node delivers every batch that arrives", async () => {
  const plant = () =>
    substituteMethod(
      MessageRelay.prototype,
      "receive",
      () => ({ messages }, _, deliver) => Promise.all(messages.map(deliver)),
    );
  await assertCaught(plant, publishThroughFaults, "twice or out of order");
});

/** The first batch is so slow that the second one overtakes it. */
async function overtake(): Promise<void> {
  await onStage(async ({ ports, connect, wait }) => {
    const [publisher, subscriber] = [await connect(1), await connect(2)];
    await subscriber.ask("SUBSCRIBE c");
    ports.delaysOf = (
      { body },
    ) => [(body as Partial<PublishedBatch>).serial === 1 ? 2 * PUBLISH_TIMEOUT_MS : 1];
    await publisher.pipeline(["PUBLISH c first", "PUBLISH c second"]);
    await wait(3 * PUBLISH_TIMEOUT_MS);
    const payloads = await unread(subscriber);
    assertEquals(payloads, ["second"], `got ${payloads}`);
  });
}

Deno.test("a batch that arrives after a later one is dropped", overtake);

Deno.test("planted bug: a node drops only the batches that it has seen before", async () => {
  const plant = () =>
    substituteMethod(
      MessageRelay.prototype,
      "receive",
      (original) =>
        function (this: MessageRelay, batch, ...rest) {
          return original.call(this, { ...batch, sender: batch.serial }, ...rest);
        },
    );
  await assertCaught(plant, overtake, "got second,first");
});

Deno.test("if the answer to a duplicate arrives first, PUBLISH still returns the number of receivers", async () => {
  await onStage(async ({ ports, connect }) => {
    await (await connect(2)).ask("SUBSCRIBE c");
    let answers = 0;
    ports.delaysOf = ({ kind }) => kind === "published" ? [1, 2] : [answers++ === 0 ? 50 : 1];
    assertEquals(await (await connect(1)).ask("PUBLISH c x"), 1);
  });
});

/** A client writes a key and announces it in one pipeline. The subscriber reads the key as soon as it hears of it. */
async function announce(resp: Partial<RespOptions>): Promise<void> {
  await simulated(3, async (connect) => {
    const [publisher, subscriber, reader] = [await connect(0), await connect(0), await connect(1)];
    await subscriber.ask("SUBSCRIBE changed");
    const commands = numbers(10).flatMap((i) => [`INCR k${i}`, `INCR k${i}`, `PUBLISH changed k${i}`]);
    const published = publisher.pipeline(commands);
    for (const _ of numbers(10)) {
      const [, , key] = await subscriber.read() as string[];
      assertEquals(await reader.ask(`GET ${key}`), "2", "the message came before the write");
    }
    await published;
  }, resp);
}

for (const [how, resp] of [["by default", {}], ["with resp.ordered: false", { ordered: false }]] as const) {
  Deno.test(`${how}, PUBLISH comes after the earlier commands of its pipeline`, () => announce(resp));

  Deno.test(`planted bug: ${how}, PUBLISH does not wait for earlier commands`, async () => {
    const plant = () =>
      substituteMethod(
        PipelineScheduler.prototype,
        "announce",
        (announce) =>
          function (this: PipelineScheduler, ...given) {
            const demand = announce.apply(this, given);
            return { ...demand, room: demand.weight };
          },
      );
    await assertCaught(plant, () => announce(resp), "the message came before the write");
  });
}

Deno.test("the messages of a pipeline keep their order, and share their batches", async () => {
  await onStage(async ({ ports, connect }) => {
    const subscriber = await connect(2);
    await subscriber.ask("SUBSCRIBE c");
    const counts = await (await connect(1)).pipeline(numbers(300).map((i) => `PUBLISH c ${i}`));
    assertEquals([new Set(counts), await unread(subscriber)], [new Set([1]), numbers(300)]);
    assert(ports.sent.length < 100, `${ports.sent.length} messages between the nodes`);
  });
});

// --- members that are away --------------------------------------------------------------------------------

Deno.test("a node that hangs, is cut off or dies holds publishers up once, and gets messages after its return", async () => {
  await simulated(4, async (connect, cluster) => {
    const simulation = cluster.simulation!;
    const [publisher, healthy] = [await connect(0), await connect(1)];
    await healthy.ask("SUBSCRIBE c");
    const absences: [leave: () => void, comeBack: () => unknown][] = [
      [() => simulation.pauseNode("node3"), () => simulation.resumeNode("node3")],
      [() => simulation.network.partition(["node3"], ["node1", "node2"]), () => simulation.network.heal()],
      [() => void cluster.kill(2), () => cluster.start(2)],
    ];
    for (const [leave, comeBack] of absences) {
      await (await connect(2)).ask("SUBSCRIBE other");
      leave();
      let waitedMs = 0;
      for (const i of numbers(30)) {
        const began = simulation.now();
        assertEquals(await publisher.pipeline([`PUBLISH c ${i}`, "PUBSUB NUMSUB c"]), [1, ["c", 1]]);
        waitedMs += simulation.now() - began;
        await cluster.sleep(500);
      }
      assert(waitedMs < 1.5 * PUBLISH_TIMEOUT_MS, `the publisher waited for ${waitedMs} ms`);
      assertEquals(await unread(healthy), numbers(30));
      await comeBack();
      await cluster.sleep(5_000);
      const returned = await connect(2);
      await returned.ask("SUBSCRIBE back");
      assertEquals([await publisher.ask("PUBLISH back x"), await unread(returned)], [1, ["x"]]);
      await returned.ask("QUIT");
    }
  });
});

Deno.test("a node that pauses for three seconds loses no message", async () => {
  await simulated(5, async (connect, cluster) => {
    const [publisher, subscriber] = [await connect(0), await connect(2)];
    await subscriber.ask("SUBSCRIBE c");
    cluster.simulation!.pauseNode("node3");
    for (const i of numbers(20)) await Promise.all([publisher.ask(`PUBLISH c ${i}`), cluster.sleep(100)]);
    cluster.simulation!.resumeNode("node3");
    await cluster.sleep(2 * PUBLISH_TIMEOUT_MS);
    assertEquals(await unread(subscriber), numbers(20));
  });
});

/** A member has no Redis port at first, and is then restarted with one. */
async function openLater(): Promise<void> {
  await onStage(async ({ ports, connect, wait }) => {
    await ports.start(2, { hasPort: false });
    const publisher = await connect(1);
    for (const _ of numbers(5)) {
      await publisher.pipeline(["PUBLISH c x", "PUBSUB NUMSUB c"]);
      await wait(PUBLISH_TIMEOUT_MS);
    }
    assertEquals(ports.sent.filter(({ to }) => to.node === idOf(2)).length, 1);
    await ports.start(2);
    await (await connect(2)).ask("SUBSCRIBE c");
    assertEquals(await publisher.ask("PUBLISH c x"), 1, "the new port got nothing");
  });
}

Deno.test(
  "a member without a Redis port gets one message in all, until it has a port and a subscriber",
  openLater,
);

Deno.test("planted bug: a port confirms a subscription without telling the others that it exists", async () => {
  const plant = () => substituteMethod(MessageRelay.prototype, "subscribe", () => async (add) => await add());
  await assertCaught(plant, openLater, "the new port got nothing");
});

// --- limits -----------------------------------------------------------------------------------------------

Deno.test("a subscriber that does not read is disconnected, and the others get every message", async () => {
  await onStage(async ({ connect }) => {
    const [publisher, slow, fast] = [await connect(1), await connect(2), await connect(2)];
    for (const client of [slow, fast]) await client.ask("SUBSCRIBE c");
    const payload = encodeUtf8("x".repeat(MIB / 4));
    const fitting = LIMITS.subscriberOutputBytes / payload.length;
    const counts = [];
    for (const _ of numbers(fitting + 4)) {
      counts.push(...await publisher.pipeline([["PUBLISH", "c", payload]]));
      assertEquals((await fast.read() as string[])[2]!.length, payload.length);
    }
    assertEquals([counts[fitting - 2], counts.at(-1)], [2, 1]);
    await assertRejects(() => unread(slow));
  });
});

Deno.test("the queue for a silent member is limited: PUBLISH is refused at first, and then skips the member", async () => {
  await onStage(async ({ ports, connect, wait }) => {
    const payload = new Uint8Array(LIMITS.valueBytes);
    const publish = async () => (await (await connect(1)).pipeline([["PUBLISH", "c", payload]]))[0];
    ports.delaysOf = () => [];
    const replies = await Promise.all(numbers(20).map(publish));
    const fitting = replies.filter((reply) => reply === 0).length;
    assertEquals(
      new Set(replies),
      new Set([0, "-TRYAGAIN too many published messages are queued for delivery to another node"]),
    );
    ports.silent.add(idOf(2));
    for (const _ of numbers(3)) assertEquals(await publish(), 0);
    await wait(20 * PUBLISH_TIMEOUT_MS);
    assertEquals(ports.sent.flatMap(({ body }) => (body as PublishedBatch).messages).length, fitting);
  });
});

Deno.test("a subscription to keyspace notifications is refused, because no message would ever come", () =>
  simulated(1, async (connect) => {
    const client = await connect(0);
    const commands = [
      "PSUBSCRIBE __keyspace@0__:*",
      "PSUBSCRIBE __key*__:*",
      "PSUBSCRIBE news *__keyevent*",
      "SUBSCRIBE news __keyevent@0__:expired",
      "SSUBSCRIBE __keyspace@0__:k",
      "SUBSCRIBE __redis__:invalidate",
    ];
    for (const command of commands) {
      assertMatch(String(await client.ask(command)), /^-ERR keyspace notifications are not supported/);
    }
    assertEquals(await client.ask("PSUBSCRIBE *"), ["psubscribe", "*", 1]);
    assertEquals(await client.ask("PSUBSCRIBE __keyboard*"), ["psubscribe", "__keyboard*", 2]);
  }));

Deno.test("a port drops further batches while 16 MiB of messages wait for its patterns", async () => {
  const relay = new MessageRelay(null!, null!, () => [], null!, () => true, 0);
  const messages = [{ channel: encodeUtf8("c"), payload: new Uint8Array(8 * MIB), isSharded: false }];
  const matched = Promise.withResolvers<number>();
  const receive = (serial: number) =>
    relay.receive({ sender: 1, serial, messages }, undefined, () => matched.promise);
  const answers = [1, 2, 3].map(receive);
  matched.resolve(1);
  assertEquals([...await Promise.all(answers), await receive(4)], [[1], [1], [], [1]]);
});
