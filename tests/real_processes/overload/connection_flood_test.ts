/**
 * Floods the ports of a real node with more connections than it has file descriptors. Writes, the other ports and the
 * connections between members must keep working (item 67 of `tests/FAULTS.md`).
 */

import { Client } from "../../../mod.ts";
import { RedisClient } from "../../../net/redis/testing/redis_client.ts";
import { RealNetwork } from "../../../net/sockets/network.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert } from "../../../storage/util/testing/assert.ts";
import { freePorts, joined, outputOf, Scratch, ServerProcess, until } from "../helpers/harness.ts";
import { addUser, connectToRedis, createSecurity, tlsNetwork } from "../helpers/security.ts";

const FILES = 400, CONNECTIONS = 430, TIMEOUT_MS = 30_000;
const NEEDS_LINUX = { ignore: Deno.build.os !== "linux" };

/** Starts a node with all ports. `stack` ends it, and closes all connections to it. */
async function startNode(stack: AsyncDisposableStack, isSecure: boolean) {
  const { path } = stack.use(new Scratch());
  const security = await createSecurity(path);
  const [native, redis, http, other] = freePorts(4) as [number, number, number, number];
  const start = async (port: number, ...flags: string[]) => {
    flags.push(
      "--port",
      `${port}`,
      "--storage-path",
      `${path}/${port}`,
      ...isSecure ? security.secretFlags : [],
    );
    const server = stack.use(new ServerProcess(flags, { files: FILES }));
    await server.serving();
    return server;
  };
  const connect = async (port = native) =>
    stack.use(await Client.connect(`127.0.0.1:${port}`, isSecure ? security.operator : {}));
  const dial = async (port: number, network = isSecure ? tlsNetwork(security) : new RealNetwork()) =>
    stack.adopt(await network.connect({ host: "127.0.0.1", port }, TIMEOUT_MS), (socket) => socket.close());
  const certificate = isSecure ? security.certificateFlags : [];
  const { pid } = await start(native, "--resp-port", `${redis}`, "--http-port", `${http}`, ...certificate);
  const client = await connect();
  if (isSecure) await addUser(security, client);
  return {
    client,
    connect,
    ports: { native, redis, http },
    dialSilently: (port: number) => dial(port, new RealNetwork()),
    async pingRedis() {
      const session = isSecure ? await connectToRedis(security, redis) : new RedisClient(await dial(redis));
      stack.defer(() => session.close());
      return await session.ask("PING") === "PONG";
    },
    async askHealth() {
      const connection = await dial(http), answer = new Uint8Array(1_000);
      await connection.write(encodeUtf8("GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"));
      await connection.read(answer);
      return decodeUtf8(answer).startsWith("HTTP/1.1 200");
    },
    async addMember() {
      await start(other);
      await joined(await connect(other), `127.0.0.1:${native}`);
    },
    countSockets: async () =>
      Number(await outputOf(path, "sh", "-c", `ls -l /proc/${pid}/fd | grep -c socket:`)),
  };
}

type Flood = (node: Awaited<ReturnType<typeof startNode>>) => Promise<unknown>;

const FLOODS: Readonly<Record<string, Flood>> = {
  "Redis clients": (node) => node.pingRedis(),
  "HTTP clients": (node) => node.askHealth(),
  "silent connections to the Redis port": (node) => node.dialSilently(node.ports.redis),
  "silent connections to all ports": (node) => Promise.all(Object.values(node.ports).map(node.dialSilently)),
};

for (const isSecure of [false, true]) {
  const variant = isSecure ? "TLS and passwords" : "no password";
  for (const [name, flood] of Object.entries(FLOODS)) {
    Deno.test(
      `FAULTS 67: too many ${name} stop neither writes nor other ports and members (${variant})`,
      NEEDS_LINUX,
      async () => {
        await using stack = new AsyncDisposableStack();
        const node = await startNode(stack, isSecure);
        for (let i = 0; i < CONNECTIONS; i += 10) {
          await Promise.allSettled(Array.from({ length: 10 }, () => flood(node)));
          await node.client.set("key", "value");
          const sockets = await node.countSockets();
          assert(sockets < FILES - 120, `${sockets} sockets leave too little for files`);
        }
        const value = new Uint8Array(1 << 20); // 40 of them are more than one log file holds
        for (let i = 0; i < 40; i++) await node.client.put(`key ${i}`, value, { timeoutMs: TIMEOUT_MS });
        await until("a status", async () => await (await node.connect()).admin("status", {}));
        await until("a health check", node.askHealth);
        await node.addMember();
      },
    );
  }
}

Deno.test(
  "FAULTS 67: idle clients of one port make room for new clients of another",
  NEEDS_LINUX,
  async () => {
    await using stack = new AsyncDisposableStack();
    const node = await startNode(stack, false);
    for (let i = 0; i < CONNECTIONS; i++) await node.askHealth().catch(() => {});
    for (let i = 0; i < 50; i++) {
      await node.connect();
      assert(await node.pingRedis());
    }
  },
);
