/**
 * Tests that a removed user cannot regain access through a member that was down or paused during the removal, on any
 * port, or through a request that was still waiting. A joining node must not bring its own users into the cluster.
 */

import type { Role } from "../../../actors/admin_rules/users.ts";
import type { NodeServices } from "../../../actors/node/wiring.ts";
import { Client } from "../../../net/client/client.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { freePorts, joined, newSecret, Scratch, until } from "../helpers/harness.ts";

const LONG_TIMEOUT = { timeoutMs: 60_000 };

Deno.test("an admin who was removed while a member was down cannot use any port of that member when it starts", async () => {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(new Scratch());
  const [http, resp, ...ports] = freePorts(5) as [number, number, ...number[]];
  const [secrets, password] = [[newSecret()], newSecret()];
  const start = async (index: number, more: NodeOptions = {}) => {
    const storage = { path: `${path}/${index}`, reserveBytes: 0, sync: "never" } as const;
    const options = {
      secrets,
      storage,
      port: ports[index]!,
      partitions: 4,
      logLevel: "silent",
      ...more,
    } as const;
    const node = await Node.start(options, undefined, { tuning: { majorityWaitMs: Infinity } });
    return stack.adopt(node, () => node.stop(0));
  };
  const connect = ({ address }: Node) => Client.connect(address, { secrets, discover: false });
  const [first, second, away] = [await start(0), await start(1), await start(2)];
  for (const node of [second, away]) await joined(stack.use(await connect(node)), first.address);
  const [root, atAway] = [stack.use(await connect(first)), stack.use(await connect(away))];
  const change = (name: string, role: Role | null) =>
    until(`the change of ${name}`, async () => {
      const body = { name, rights: role && { role, prefixes: [] }, password: role && password };
      const outcome = await root.admin("changeUser", body, LONG_TIMEOUT);
      return outcome.ok || outcome.code === (role ? "exists" : "unknown");
    });
  await change("old", "admin");
  await until("the admin to be known", async () => (await atAway.admin("users", {})).users.length === 1);
  const authority = (await root.admin("users", {}, LONG_TIMEOUT)).authority!;
  await away.stop(0);
  await Promise.all([change("old", null), change("new", "admin")]);
  await Promise.all([first.stop(0), second.stop(0)]);

  const get = async (path: string, user: string) => {
    const headers = { authorization: `Basic ${btoa(`${user}:${password}`)}` };
    const response = await fetch(`http://127.0.0.1:${http}${path}`, { headers });
    await response.text();
    return response.status;
  };
  const logInNatively = (user: string) =>
    Client.connect(away.address, { user, password, authority, discover: false })
      .then((client) => client.close().then(() => "ok"), ({ code }) => code);
  const logInToRedis = async (user: string) => {
    const redis = await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port: resp });
    return await redis.ask(`AUTH ${user} ${password}`).finally(() => redis.close());
  };
  const portsServing = (user: string) =>
    Promise.all([
      logInNatively(user).then((outcome) => outcome === "ok"),
      logInToRedis(user).then((reply) => reply === "OK", () => false),
      get("/v1/status", user).then((status) => status === 200, () => false),
    ]);

  await start(2, { http: { port: http }, resp: { port: resp } });
  const attempts = portsServing("old");
  const ofNewUser = await logInNatively("new");
  await until("an answer that it is not ready", async () => await get("/readyz", "old") === 503);
  await start(0);
  assertEquals(await attempts, [false, false, false]);
  assertEquals(ofNewUser, "connect", "a right password is not called wrong");
  await until("all ports to serve the new user", async () => (await portsServing("new")).every(Boolean));
});

Deno.test("a member that returns empty does not call a password wrong at the HTTP and Redis ports", async () => {
  using scratch = new Scratch();
  const [http, resp, seed] = freePorts(3) as [number, number, number];
  await using _ = await Node.start({
    ...{ secrets: [newSecret()], seeds: [`127.0.0.1:${seed}`], partitions: 1, logLevel: "silent" },
    ...{ port: 0, http: { port: http }, resp: { port: resp } },
    storage: { path: scratch.path, reserveBytes: 0, sync: "never" },
  });
  const headers = { authorization: `Basic ${btoa("ann:password")}` };
  const response = await fetch(`http://127.0.0.1:${http}/v1/keys/key`, { headers });
  await response.text();
  assertEquals(response.status, 503);
  const reply = await until("an answer to AUTH", async () => {
    const redis = await RedisClient.connect(new RealNetwork(), { host: "127.0.0.1", port: resp });
    return await redis.ask("AUTH ann password").catch(() => null).finally(() => redis.close());
  });
  assertMatch(`${reply}`, /^-CLUSTERDOWN this node has not joined/);
});

Deno.test("a node with users of its own cannot join, because they would get into the cluster", async () => {
  using scratch = new Scratch();
  const secrets = [newSecret()];
  const start = (name: string) => {
    const storage = { path: `${scratch.path}/${name}`, reserveBytes: 0, sync: "never" } as const;
    return Node.start({ secrets, storage, port: 0, partitions: 1, logLevel: "silent" });
  };
  await using member = await start("member");
  await using tried = await start("tried");
  await using client = await Client.connect(tried.address, { secrets });
  await client.admin("changeUser", {
    name: "tmp",
    rights: { role: "admin", prefixes: [] },
    password: newSecret(),
  }, LONG_TIMEOUT);
  const outcome = await client.admin("join", { known: member.address }, LONG_TIMEOUT);
  assertEquals(outcome.ok || outcome.code, "has-data");
});

/** Expects that a user's write does not act. `holdUp` makes it wait somewhere until `remove` has removed the user. */
async function assertStopped(
  holdUp: (services: NodeServices, remove: () => Promise<void>) => void,
): Promise<void> {
  using scratch = new Scratch();
  const [secrets, password] = [[newSecret()], newSecret()];
  const { promise: services, resolve: onServices } = Promise.withResolvers<NodeServices>();
  const storage = { path: scratch.path, reserveBytes: 0, sync: "never" } as const;
  const options = { secrets, storage, port: 0, partitions: 1, logLevel: "silent" } as const;
  await using node = await Node.start(options, undefined, { onServices });
  await using root = await Client.connect(node.address, { secrets });
  await root.admin(
    "changeUser",
    { name: "ann", rights: { role: "write", prefixes: [] }, password },
    LONG_TIMEOUT,
  );
  const authority = (await root.admin("users", {}, LONG_TIMEOUT)).authority!;
  await using ann = await Client.connect(node.address, { user: "ann", password, authority });
  await ann.get("key", LONG_TIMEOUT);
  const removal = { name: "ann", rights: null, password: null };
  holdUp(await services, () => root.admin("changeUser", removal, LONG_TIMEOUT).then(() => {}, () => {}));
  await assertRejects(() => ann.put("key", "late"));
  assertEquals((await root.get("key", LONG_TIMEOUT)).texts(), []);
}

Deno.test("after a pause, a request on an open native connection waits for the comparison of users", () =>
  assertStopped(({ access }, remove) => access.untilUsersSynced = remove));

Deno.test("a native write that waits for admission does not begin after its user was removed", () =>
  assertStopped(({ admission }, remove) => {
    const { tryEnter, wait } = admission;
    admission.tryEnter = () => false;
    admission.wait = (_, onPermit) => {
      Object.assign(admission, { tryEnter, wait });
      void remove().then(onPermit);
    };
  }));
