/** An import must never lower a fencing token, or take a lock from its holder. */

import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import type { Client } from "../../../net/client/client.ts";
import { encodeLock } from "../../../net/client/lock_value.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { onStage, type Stage } from "../helpers/stage.ts";

const HOLDER = "a1".repeat(16);
const free = (token: number) => ({ value: encodeLock({ token, holder: null, endsMs: 0 }) });

interface ImportOptions {
  readonly flags?: readonly string[];
  readonly alter?: (client: Client) => void;
}

/** Imports a file whose only line has these values for the lock `name`. */
async function importLock(stage: Stage, name: string, values: object[], options: ImportOptions = {}) {
  const files = { keys: JSON.stringify({ database: 16, key: name, values }) };
  const cli = new CliWorld({ files, environment: stage.world.environment("cli") });
  const client = await stage.cluster.connect();
  options.alter?.(client);
  cli.connect = () => Promise.resolve(client);
  return Object.assign(cli, { code: await run(["import", "keys", ...options.flags ?? []], cli) });
}

async function nextToken(client: Client, name: string): Promise<number> {
  await using lock = await client.lock(name, { timeoutMs: 0 });
  return lock.token;
}

function assertHeld(client: Client, name: string): Promise<unknown> {
  return assertRejects(() => nextToken(client, name), Error, "lock-held");
}

for (const nodes of [1, 3, 5]) {
  Deno.test(`an older export neither frees a held lock nor lowers its token (${nodes} nodes)`, () =>
    onStage({ nodes }, async (stage) => {
      const holder = await stage.cluster.connect();
      const other = await stage.cluster.connect();
      for (let n = 0; n < 4; n++) await nextToken(holder, "l");
      const lock = await holder.lock("l");
      const olderLines = [[free(1)], [free(5)], [free(1), free(2)], [free(1), { deleted: true }]];
      for (const values of olderLines) {
        const { code, stdout } = await importLock(stage, "l", values);
        await assertHeld(other, "l");
        assertEquals([code, JSON.parse(stdout).skipped], [0, 1]);
      }
      await stage.sleep(20_000);
      assertEquals([lock.token, lock.signal.aborted], [5, false]);
      await lock.release();
      await importLock(stage, "l", [free(1)]);
      assertEquals(await nextToken(other, "l"), 6);
    }));
}

Deno.test("a newer export raises the token once the holder has released the lock, and lists a lock that stays held", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    const lock = await client.lock("l");
    const refused = await importLock(stage, "l", [free(9)]);
    assertEquals([refused.code, JSON.parse(refused.stdout).notCopied, lock.signal.aborted], [8, 1, false]);
    assertMatch(refused.stderr, /"key":"l".*a client holds this lock/);
    await assertHeld(client, "l");
    const waiting = importLock(stage, "l", [free(9)]);
    await stage.sleep(1_000);
    await lock.release();
    assertEquals([(await waiting).code, await nextToken(client, "l")], [0, 10]);
  }));

Deno.test("an imported lease is respected until it ends, and then does not keep a later import out", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    const endsMs = Math.floor(stage.world.wall()) + 10_000;
    await importLock(stage, "l", [{ value: encodeLock({ token: 3, holder: HOLDER, endsMs }) }]);
    await assertHeld(client, "l");
    await stage.sleep(11_000);
    const { code, stdout } = await importLock(stage, "l", [free(4)]);
    assertEquals([code, JSON.parse(stdout).keys, await nextToken(client, "l")], [0, 1, 5]);
  }));

Deno.test("a lock's siblings, expiry and other values cannot break it, and --if-absent only creates it", () =>
  onStage({ nodes: 3 }, async (stage) => {
    const client = await stage.cluster.connect();
    const ifAbsent = { flags: ["--if-absent"] };
    assertEquals((await importLock(stage, "l", [free(7), free(3), { deleted: true }], ifAbsent)).code, 0);
    assertEquals((await importLock(stage, "l", [free(50)], ifAbsent)).code, 0);
    assertEquals(await nextToken(client, "l"), 8);
    await importLock(stage, "l", [{ ...free(20), expiresMs: Math.floor(stage.world.wall()) + 5_000 }]);
    await stage.sleep(10_000);
    const { code, stderr } = await importLock(stage, "l", [{ value: "text" }]);
    assertMatch(stderr, /this is not a lock/);
    assertEquals([code, await nextToken(client, "l")], [8, 21]);
  }));

/**
 * Lets three clients take turns with a lock, while imports try to raise its token slightly. Returns how often a client
 * got the lock while another held it, or got a token that was not above all earlier ones.
 */
async function race(stage: Stage, name: string, plant?: (client: Client) => void): Promise<number> {
  let highest = 0;
  let holders = 0;
  let violations = 0;
  let raised = 0;
  let isDone = false;
  const takeTurns = async (pauseMs: number) => {
    const client = await stage.cluster.connect();
    while (!isDone) {
      const lock = await client.lock(name);
      if (holders > 0 || lock.token <= highest) violations++;
      highest = Math.max(highest, lock.token);
      holders++;
      await stage.sleep(20);
      holders--;
      await lock.release();
      await stage.sleep(pauseMs);
    }
  };
  const clients = [70, 110, 130].map(takeTurns);
  const alter = (client: Client) => {
    plant?.(client);
    const write = client.compareAndSet.bind(client);
    client.compareAndSet = (...call) => stage.sleep(30).then(() => write(...call));
  };
  for (let round = 0; round < 40; round++) {
    const token = highest + 1 + round % 4;
    const { code, stdout, stderr } = await importLock(stage, name, [free(token)], { alter });
    assertEquals(code, 0, stderr);
    raised += JSON.parse(stdout).keys;
    await stage.sleep(50);
  }
  isDone = true;
  await Promise.all(clients);
  assert(raised > 0, "no import has raised the token");
  return violations;
}

Deno.test("imports that race with clients keep a lock exclusive; a planted bug that writes unconditionally is caught", () =>
  onStage({ nodes: 3 }, async (stage) => {
    assertEquals(await race(stage, "original"), 0);
    const violations = await race(stage, "planted", (client) =>
      Object.assign(client, {
        async compareAndSet(key: Uint8Array, value: string) {
          await client.set(key, value, { database: 16 });
          return { isWritten: true };
        },
      }));
    assert(violations > 0);
  }));
