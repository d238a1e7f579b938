/** Tests of how publishers skip the nodes without subscribers. `pubsub_test.ts` has the other tests of the relay. */

import { PUBLISH_SKIP_MS } from "../../../actors/calls/timeouts.ts";
import type { User } from "../../../actors/admin_rules/users.ts";
import { SimulatedRandom } from "../../../storage/env/simulated/random.ts";
import { sleep } from "../../../storage/env/sleep.ts";
import { assert, assertEquals, assertRejects } from "../../../storage/util/testing/assert.ts";
import { removeSubstitutes, substituteMethod } from "../../../storage/util/testing/substitute.ts";
import { idOf } from "../../testing/harness.ts";
import { MessageRelay } from "./relay.ts";
import { BarePorts } from "../testing/ports.ts";
import type { RedisClient } from "../testing/redis_client.ts";
import { NO_PASSWORD } from "../../../actors/admin_rules/testing/users.ts";

const USER: User = { name: "all", role: "write", prefixes: [], ...NO_PASSWORD };
const LOST = "a message was lost after the confirmation";

class Stage extends BarePorts {
  /** A client of node 1. */
  publisher!: RedisClient;

  static async run(count: number, task: (stage: Stage) => Promise<void>): Promise<void> {
    const stage = new Stage(count, { logIn: () => USER, isCurrent: () => true });
    const run = async () => {
      for (let number = 1; number <= count; number++) await stage.start(number);
      await stage.wait(2 * PUBLISH_SKIP_MS);
      stage.publisher = await stage.connect(1);
      await task(stage);
    };
    await stage.simulation.complete(run(), 3_600_000);
  }

  override async connect(number: number): Promise<RedisClient> {
    const client = await super.connect(number);
    await client.ask("AUTH all x");
    return client;
  }

  wait(ms: number): Promise<void> {
    return sleep(this.simulation.environment("c").clock, ms);
  }

  /** Publishes a message, and asserts that it is the last one that the subscriber gets. */
  async assertReaches(subscriber: RedisClient): Promise<void> {
    await this.publisher.ask("PUBLISH c wanted");
    await this.wait(3_000);
    let last;
    for (let next = await subscriber.ask("PING"); String(next) !== "pong,"; next = await subscriber.read()) {
      last = next;
    }
    assert(String(last).endsWith("wanted"), LOST);
  }
}

Deno.test("without subscribers, PUBLISH sends each of 3 or 30 nodes one message in two seconds", async () => {
  for (const count of [3, 30]) {
    await Stage.run(count, async (stage) => {
      // Neither a former subscriber nor a Sentinel client counts.
      await (await stage.connect(2)).pipeline(["SUBSCRIBE c", "QUIT"]);
      await (await stage.connect(3)).ask("SUBSCRIBE +switch-master");
      for (let period = 0; period < 3; period++) {
        await stage.wait(PUBLISH_SKIP_MS);
        stage.sent.length = 0;
        await stage.publisher.ask("PUBLISH c x");
        await stage.wait(10);
        for (let i = 0; i < 100; i++) await stage.publisher.ask("PUBLISH c x");
        // The sentinel of that client watches the other ports, whether or not anybody publishes.
        const others = stage.sent.filter(({ body }) => !Object.hasOwn(body ?? {}, "mapDigest"));
        assertEquals(others.length, 2 * (count - 1));
      }
    });
  }
});

Deno.test("a slow member without subscribers slows only the first PUBLISH", () =>
  Stage.run(3, async (stage) => {
    await (await stage.connect(2)).ask("SUBSCRIBE c");
    stage.delaysOf = ({ to }) => [to.node === idOf(3) ? 400 : 1];
    await stage.publisher.ask("PUBLISH c x");
    for (let i = 0; i < 20; i++) {
      const begunAt = stage.simulation.now();
      assertEquals(await stage.publisher.ask("PUBLISH c x"), 1);
      assert(stage.simulation.now() - begunAt < 100);
      await stage.wait(200 * i);
    }
  }));

Deno.test("each kind of subscription ends the skipping within one round trip, and is counted", () =>
  Stage.run(2, async (stage) => {
    const subscriber = await stage.connect(2);
    const begunAt = stage.simulation.now();
    for (const [kind, verb] of [["", "PUBLISH"], ["P", "PUBLISH"], ["S", "SPUBLISH"]]) {
      assertEquals(await stage.publisher.ask(`${verb} c x`), 0);
      await subscriber.ask(`${kind}SUBSCRIBE c`);
      for (const _ of [1, 2]) {
        assertEquals(await stage.publisher.ask(`${verb} c x`), 1);
        await subscriber.read();
      }
      await subscriber.ask(`${kind}UNSUBSCRIBE c`);
    }
    assert(stage.simulation.now() - begunAt < PUBLISH_SKIP_MS / 4);
  }));

for (const restarts of [false, true]) {
  Deno.test(`a subscriber of a ${restarts ? "restarted" : "skipped"} node hears a member that missed its SUBSCRIBE`, () =>
    Stage.run(2, async (stage) => {
      await stage.publisher.ask("PUBLISH c x");
      if (restarts) await stage.start(2);
      stage.delaysOf = ({ kind }) => kind === "subscribed" ? [] : [1];
      const subscriber = await stage.connect(2);
      await subscriber.ask("SUBSCRIBE c");
      await stage.assertReaches(subscriber);
    }));
}

Deno.test("a node allows no skipping while its SUBSCRIBE waits for a slow member", () =>
  Stage.run(3, async (stage) => {
    const subscriber = await stage.connect(2);
    stage.delaysOf = ({ kind, to }) => [kind === "subscribed" && to.node === idOf(3) ? 400 : 1];
    const confirmed = subscriber.ask("SUBSCRIBE c");
    await stage.wait(100);
    await stage.publisher.ask("PUBLISH c early");
    await confirmed;
    await stage.assertReaches(subscriber);
  }));

Deno.test("a new member may not skip a node that does not know it yet", () => {
  assertEquals(new MessageRelay(null!, null!, () => [], null!, () => false, 0).allowSkipping(idOf(4)), false);
});

/** A client subscribes again and again while others publish. Only the batches themselves are never lost. */
function subscribeInRaces(): Promise<void> {
  return Stage.run(3, async (stage) => {
    const random = new SimulatedRandom("races");
    const delayMs = () => random.pick([1, 5, 30, 200]);
    stage.delaysOf = ({ kind }) =>
      Array.from({ length: random.pick([kind === "published" ? 1 : 0, 1, 1, 1, 1, 2]) }, delayMs);
    const [subscriber, other] = [await stage.connect(2), await stage.connect(1)];
    for (let round = 0; round < 150; round++) {
      if (random.chance(0.2)) stage.silent.add(idOf(1));
      const published = stage.wait(delayMs()).then(() => other.ask("PUBLISH other x"));
      await stage.wait(delayMs());
      await subscriber.ask("SUBSCRIBE c");
      await stage.wait(delayMs());
      await stage.assertReaches(subscriber);
      await Promise.all([published, subscriber.ask("UNSUBSCRIBE c")]);
      stage.silent.clear();
    }
  });
}

Deno.test(
  "a subscriber gets the messages after its confirmation, however the nodes' answers race",
  subscribeInRaces,
);

const BUGS: Record<string, (original: MessageRelay["subscribe"]) => MessageRelay["subscribe"]> = {
  "a node confirms a subscription while its introductions are on their way": (original) =>
    async function (this: MessageRelay, add) {
      void original.call(this, () => undefined);
      await add();
    },
  "a node allows skipping between its introductions and the confirmation": (original) =>
    async function (this: MessageRelay, add) {
      await original.call(this, () => undefined);
      await sleep(this.context.environment.clock, 30);
      await add();
    },
};

for (const [title, bug] of Object.entries(BUGS)) {
  Deno.test(`planted bug: ${title}`, async () => {
    substituteMethod(MessageRelay.prototype, "subscribe", bug);
    await assertRejects(subscribeInRaces, Error, LOST).finally(removeSubstitutes);
  });
}
