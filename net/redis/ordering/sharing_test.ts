/** A user who may only read, or only use some keys, cannot use up the things that all users share. */

import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";
import type { User } from "../../../actors/admin_rules/users.ts";
import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { sha1Hex } from "../lua/redis_library.ts";
import { BarePorts } from "../testing/ports.ts";

const USERS: readonly User[] = [
  { name: "reader", role: "read", prefixes: [], ...NO_PASSWORD },
  { name: "shop", role: "write", prefixes: ["a"], ...NO_PASSWORD },
];

/** Sends a command of one user to a node, on a new connection that stays open. Returns the first reply. */
type Send = (node: number, ...words: string[]) => Promise<string>;

/** Defines a test in which each of the two users is the greedy one once. */
function test(title: string, play: (greedy: Send, other: Send, ports: BarePorts) => Promise<void>): void {
  Deno.test(title, async () => {
    for (const [greedy, other] of [["reader", "shop"], ["shop", "reader"]] as const) {
      const logIn = (name: string) => USERS.find((user) => user.name === name) ?? null;
      const ports = new BarePorts(2, { logIn, isCurrent: () => true });
      const as = (user: string): Send => async (node, ...words) => {
        const client = await ports.connect(node);
        await client.ask(`AUTH ${user} x`);
        return String((await client.pipeline([words]))[0]);
      };
      await ports.simulation.complete(Promise.all([ports.start(1), ports.start(2)]));
      await ports.simulation.complete(play(as(greedy), as(other), ports));
    }
  });
}

const script = (number: number) => `return ${number} --`.padEnd(LIMITS.scriptCacheBytes / 16);

test(
  "a limited user cannot fill the cache of scripts for the others, also not through several nodes",
  async (greedy, other, ports) => {
    const sha = await greedy(1, "SCRIPT", "LOAD", script(0));
    for (let number = 1; number < 12; number++) {
      await greedy(
        1 + number % 2,
        "SCRIPT",
        "LOAD",
        script(number),
      );
    }
    assertMatch(await other(1, "SCRIPT", "LOAD", script(12)), /^\w{40}$/);
    await ports.start(2);
    await greedy(2, "EVALSHA_RO", sha, "0");
    assertMatch(await greedy(2, "SCRIPT", "LOAD", script(13)), /^-ERR the loaded scripts may have/);
  },
);

test(
  "the scripts of a limited user do not push those of another user out of the cache",
  async (greedy, other) => {
    await other(1, "EVAL_RO", "return", "0");
    for (let number = 0; number < 17; number++) await greedy(1, "EVAL_RO", script(number), "0");
    assertEquals(await other(1, "SCRIPT", "EXISTS", sha1Hex(encodeUtf8("return"))), "1");
  },
);

test(
  "a limited user leaves room for the patterns of others, also with many connections",
  async (greedy, other) => {
    const pattern = (number: number) => `a*${number}`.padEnd(1024, "a");
    let count = 0;
    while (!(await greedy(1, "PSUBSCRIBE", pattern(count))).startsWith("-")) count++;
    assert(count > 0);
    assertMatch(await other(1, "PSUBSCRIBE", pattern(count)), /^psubscribe/);
  },
);
