/** What the commands on strings promise when clients race, or requests fail. */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { RequestFailed } from "../keys/store.ts";
import { IFEQ_DIALOGUE } from "../testing/dialogue.ts";
import { simulated } from "../testing/simulated.ts";

Deno.test("SET and DELEX with IFEQ behave as in Redis 8.4, and its other conditions are refused", async () => {
  await simulated(1, async (connect) => {
    const clients = [await connect(0), await connect(1)];
    for (const [i, [command, reply]] of IFEQ_DIALOGUE.entries()) {
      assertEquals([command, await clients[i % 2]!.ask(command)], [command, reply]);
    }
    for (const name of ["IFNE", "IFDEQ", "IFDNE"]) {
      for (const reply of await clients[0]!.pipeline([`SET k v ${name} x`, `DELEX k ${name} x`])) {
        assertMatch(String(reply), new RegExp(`^-ERR ${name} is not supported`));
      }
    }
    for (const command of ["DELEX k IFEQUAL x", "SET k v IFEQ x NX", "SET k v IFEQ x IFEQ y"]) {
      assertEquals(await clients[0]!.ask(command), "-ERR syntax error");
    }
  });
});

Deno.test("clients at all nodes that count with GET and SET IFEQ lose no update", async () => {
  await simulated(2, async (connect) => {
    const clients = await Promise.all([0, 1, 2, 0].map(connect));
    await clients[0]!.ask("SET n 0");
    let lost = 0;
    await Promise.all(clients.map(async (client) => {
      for (let added = 0; added < 10;) {
        const seen = Number(await client.ask("GET n"));
        if (await client.ask(`SET n ${seen + 1} IFEQ ${seen}`) === "OK") added++;
        else lost++;
      }
    }));
    assert(lost > 0, "the clients have not raced");
    assertEquals(await clients[1]!.ask("GET n"), "40");
  });
});

Deno.test("RENAME destroys no concurrent write of the old key, and only one of two renames succeeds", async () => {
  await simulated(3, async (connect, cluster) => {
    const [a, b] = [await connect(0), await connect(1)];
    for (let i = 0; i < 20; i++) {
      await a.ask(`MSET k${i} old j${i} old`);
      const later = cluster.sleep(i).then(() => b.ask(`SET k${i} new`));
      const [reply] = await Promise.all([a.ask(`RENAME k${i} moved${i}`), later]);
      assertEquals(reply, "OK");
      assert((await a.ask(`MGET k${i} moved${i}`) as string[]).includes("new"), `round ${i}`);
      const replies = await Promise.all([a.ask(`RENAME j${i} a${i}`), b.ask(`RENAME j${i} b${i}`)]);
      assertEquals(replies.filter((reply) => reply === "OK").length, 1);
    }
  });
});

Deno.test("the error of a command does not depend on the writes before it in a pipeline", async () => {
  await simulated(4, async (connect) => {
    const replies = await (await connect(0)).pipeline(["SET k text", "SET other 1", "INCR k"]);
    assertEquals(replies, ["OK", "OK", "-ERR value is not an integer or out of range"]);
  });
});

Deno.test("a write that is in doubt gets TIMEOUT, and never an error after which clients repeat it", () => {
  for (const code of ["quorum-unmet", "unavailable", "overloaded", "ring-changing", "timeout"] as const) {
    const failure = { ok: false, code, message: "why" } as const;
    const errors = [
      new RequestFailed({ ...failure, definite: false }),
      new RequestFailed({ ...failure, definite: true }, true),
    ];
    for (const { message } of errors) assertMatch(message, /^TIMEOUT why; the command may have taken effect/);
  }
});

Deno.test("if all disks are full, DEL and an expiry in the past still delete keys", async () => {
  const commands = ["DEL KEY", "EXPIRE KEY 0", "PEXPIRE KEY -5", "EXPIREAT KEY 1", "GETEX KEY PXAT 1"];
  await simulated(5, async (connect, cluster) => {
    const client = await connect(0);
    await client.pipeline(commands.map((_, i) => `SET k${i} 1`));
    await cluster.sleep(1_000);
    for (const node of ["node1", "node2", "node3"]) {
      const disk = cluster.simulation!.disk(node);
      disk.faults.capacityBytes = disk.usedBytes;
    }
    for (const node of [0, 1, 2]) await (await connect(node)).ask(`SET large ${"x".repeat(5_000)}`);
    assertMatch(String(await client.ask("SETNX new 1")), /disk is full/);
    for (const [i, command] of commands.entries()) {
      const reply = await client.ask(command.replace("KEY", `k${i}`));
      assertEquals([command, String(reply), await client.ask(`GET k${i}`)], [command, "1", null]);
    }
  });
});
