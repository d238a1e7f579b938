/**
 * Tests the shipped HAProxy configuration, with TLS and a user as in `cli/docs/operate/tls.md`. No request through
 * HAProxy may fail after a node has been killed, or during a rolling restart, and none may wait for a frozen node.
 */

import { Redis } from "ioredis";
import { assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import {
  denamo,
  denoRun,
  freePorts,
  isInstalled,
  newSecret,
  ROOT,
  Running,
  Scratch,
  sleep,
  until,
} from "../../helpers/harness.ts";

/**
 * A client that has not left a frozen node after this time fails the test. HAProxy's checks take up to nine seconds,
 * and the rest is a margin for a busy machine.
 */
const RECOVERY_MS = 12_000;

/** Starts HAProxy with the shipped file, in which addresses and the directory are replaced. It keeps its user. */
function haproxy(directory: string, port: number, redisPorts: number[], httpPorts: number[]): Running {
  const settings = Deno.readTextFileSync(new URL("cli/conf/haproxy.cfg", ROOT))
    .replace("127.0.0.1:6379", `127.0.0.1:${port}`)
    .replace("/etc/denamo", directory)
    .replace(/^ +(user|group|chroot) .*\n/gm, "")
    .replace(
      /node(\d)\.example:6379 port 9001/g,
      (_, n) => `127.0.0.1:${redisPorts[n - 1]} port ${httpPorts[n - 1]}`,
    );
  Deno.writeTextFileSync(`${directory}/haproxy.cfg`, settings);
  return new Running({ program: "haproxy", args: ["-db", "-f", `${directory}/haproxy.cfg`] });
}

/** Starts three nodes that have certificates and a user, and HAProxy in front of them. */
async function startBehindHaproxy() {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(new Scratch());
  const names = "node1.example,node2.example,node3.example";
  assertEquals(
    await new Running({ args: [...denoRun(), "certificate", "new", names], cwd: path }).ended,
    0,
  );
  const secret = newSecret();
  Deno.writeTextFileSync(`${path}/secret`, secret, { mode: 0o600 });
  Deno.writeTextFileSync(`${path}/denamo.json`, JSON.stringify({ secret: { path: `${path}/secret` } }));
  const secretFlags = ["--config-path", `${path}/denamo.json`];
  const [port, redisPorts, httpPorts] = [freePorts(1)[0]!, freePorts(3), freePorts(3)];
  const fleet = stack.use(
    await Fleet.start({
      connect: { secrets: [secret] },
      flags: (index) => [
        ...secretFlags,
        ...["--resp-port", `${redisPorts[index]}`, "--http-port", `${httpPorts[index]}`],
        ...["--http-certificate", `${path}/node1.example.pem`, "--http-key", `${path}/node1.example.key`],
      ],
    }),
  );
  const added = await denamo([
    "user",
    "add",
    "default",
    `${path}/user`,
    "-p",
    `${fleet.ports[0]}`,
    ...secretFlags,
  ]);
  assertEquals(added.code, 0, added.err);
  const { password } = JSON.parse(Deno.readTextFileSync(`${path}/user`));
  const proxy = stack.use(haproxy(path, port, redisPorts, httpPorts));

  const resources = stack.move();
  return {
    fleet,
    port,
    password,
    /** Waits until HAProxy has logged a line that contains `text`. */
    logged: (text: string) => until(text, () => proxy.err.some((line) => line.includes(text))),
    /** Connects to a node through HAProxy. By default, ioredis has no timeout and resends unanswered commands. */
    connectTo: (index: number) =>
      until(`a connection to node${index + 1}`, async () => {
        const redis = new Redis({ host: "127.0.0.1", port, password }).on("error", () => {});
        resources.defer(() => redis.disconnect());
        if ((await redis.info()).includes(`tcp_port:${redisPorts[index]}\r`)) return redis;
        redis.disconnect();
        return null;
      }),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

Deno.test({
  name:
    "behind HAProxy, no request of a program with one address and a password fails after a node is killed",
  ignore: !isInstalled("haproxy"),
  async fn() {
    await using cluster = await startBehindHaproxy();
    const { fleet, port, password, logged } = cluster;

    /** Like a request to a PHP program: it opens its own connection, and repeats nothing. */
    const request = async (key: string) => {
      const redis = new Redis({ host: "127.0.0.1", port, password, retryStrategy: () => null }).on(
        "error",
        () => {},
      );
      try {
        const count = await redis.incr(key);
        return { count, servedAt: /tcp_port:(\d+)/.exec(await redis.info())![1] };
      } finally {
        redis.disconnect();
      }
    };
    const allServe = () => {
      const seen = new Set();
      return until("all nodes serve", async () => seen.add((await request("probe")).servedAt).size === 3);
    };
    const round = async (count: number) => {
      for (let key = 0; key < 9; key++) assertEquals((await request(`k${key}`)).count, count);
    };

    await allServe();
    await round(1);
    await fleet.kill(0);
    await round(2);
    await logged("node1 is DOWN");
    await round(3);
    await fleet.boot(0);
    await logged("node1 is UP");
    await allServe();
    await round(4);
  },
});

for (const isStopping of [false, true]) {
  Deno.test({
    name: `behind HAProxy, a client without a timeout leaves a node that freezes while it is ${
      isStopping ? "stopping" : "ready"
    }`,
    ignore: !isInstalled("haproxy"),
    async fn() {
      await using cluster = await startBehindHaproxy();
      const server = cluster.fleet.servers[0]!;
      const redis = await cluster.connectTo(0);
      await redis.set("session", "alice");
      if (isStopping) {
        server.signal("SIGTERM");
        await cluster.logged("code: 503");
      }
      server.signal("SIGSTOP");
      let reply: string | null = null;
      redis.get("session").catch(String).then((value) => reply = value);
      assertEquals(await until("the reply of another node", () => reply, RECOVERY_MS), "alice");
    },
  });
}

Deno.test({
  name: "behind HAProxy, a Redis client loses no reply during a rolling restart",
  ignore: !isInstalled("haproxy"),
  async fn() {
    await using cluster = await startBehindHaproxy();
    const { fleet } = cluster;
    for (const index of fleet.places) {
      const redis = await cluster.connectTo(index);
      let isStopped = false;
      // If a reply were lost, ioredis would resend the command, and the counter would skip a number.
      const count = async (key: string) => {
        for (let expected = 1; !isStopped; expected++) assertEquals(await redis.incr(key), expected);
      };
      const counters = ["a", "b", "c"].map((name) => count(`${name}${index}`));
      await Promise.all([...counters, fleet.stop(index).finally(() => isStopped = true)]);
      await fleet.boot(index);
      await fleet.whole();
    }
  },
});

Deno.test({
  name: "behind HAProxy with its default checks, no HTTPS request fails during a rolling restart",
  ignore: !isInstalled("haproxy"),
  async fn() {
    using scratch = new Scratch();
    const [port, ...httpPorts] = freePorts(4);
    await using fleet = await Fleet.start({
      isSecured: true,
      flags: (index) => ["--http-port", `${httpPorts[index]}`],
    });
    const settings = [
      `listen denamo\nbind 127.0.0.1:${port}\nmode http\noption httpchk GET /readyz\n`,
      ...httpPorts.map((port, index) => `server node${index} 127.0.0.1:${port} check ssl verify none\n`),
    ];
    Deno.writeTextFileSync(`${scratch.path}/haproxy.cfg`, settings.join(""));
    await using proxy = new Running({
      program: "haproxy",
      args: ["-db", "-f", `${scratch.path}/haproxy.cfg`],
    });
    const init = { method: "PUT", body: "v", headers: { authorization: fleet.security.authorization } };
    const put = async () => {
      const response = await fetch(`http://127.0.0.1:${port}/v1/keys/k`, init);
      return `${response.status}${await response.text()}`;
    };
    const count = (text: string) => proxy.err.filter((line) => line.includes(text)).length;
    await until("HAProxy serves", async () => await put() === "204");
    await sleep(3_000); // it has then asked each node
    const answers = new Set<string>();
    let isOver = false;
    const write = async () => {
      for (; !isOver; await sleep(20)) answers.add(await put().catch(String));
    };
    const restart = async () => {
      for (const index of fleet.places) {
        await fleet.stop(index);
        await fleet.boot(index);
        await fleet.whole();
      }
      await until("all nodes are back", () => count("is UP") === count("is DOWN"));
    };
    await Promise.all([write(), restart().finally(() => isOver = true)]);
    assertEquals([...answers], ["204"]);
  },
});
