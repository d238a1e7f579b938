/**
 * Tests the shipped HAProxy configuration and denamo's own resolver against a name server whose names appear, move and
 * fail. `night/haproxy_test.ts` tests HAProxy with real nodes.
 */

import { once } from "node:events";
import { createServer } from "node:http";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { freePorts, isInstalled, ROOT, Scratch, until } from "../helpers/harness.ts";
import { mayReplaceNameServer, NameServer, newLoopbackAddress } from "../helpers/name_server.ts";

const isPossible = mayReplaceNameServer();
const ignore = !isPossible || !isInstalled("haproxy");

/** Starts three imitated nodes, which answer checks and all other requests with their address, and a name server. */
async function startNodes() {
  await using stack = new AsyncDisposableStack();
  const [port, nodePort] = freePorts(2);
  const { path } = stack.use(new Scratch());
  const dns = stack.use(await NameServer.start());
  const addresses = [newLoopbackAddress(), newLoopbackAddress(), newLoopbackAddress()] as const;
  for (const address of addresses) {
    const server = createServer((_, response) => response.setHeader("connection", "close").end(address));
    await once(server.listen(nodePort, address), "listening");
    stack.defer(() => server.close().closeAllConnections());
  }
  const resources = stack.move();
  return {
    dns,
    addresses,
    /** Starts HAProxy with the shipped file, in which the ports are replaced, and the line for TLS is deleted. */
    startHaproxy(hosts = "") {
      const settings = Deno.readTextFileSync(new URL("cli/conf/haproxy.cfg", ROOT))
        .replace("127.0.0.1:6379", `127.0.0.1:${port}`)
        .replaceAll("6379 port 9001", `${nodePort} port ${nodePort}`)
        .replace(/^.*ssl.*\n/m, "");
      Deno.writeTextFileSync(`${path}/haproxy.cfg`, settings);
      return resources.use(dns.run(["haproxy", "-db", "-f", `${path}/haproxy.cfg`], hosts));
    },
    /** Waits until six requests in a row reach exactly these nodes. */
    untilServedBy: (...expected: string[]) =>
      until(`answers from ${expected}`, async () => {
        const seen = new Set<string>();
        for (let count = 0; count < 6; count++) {
          seen.add(await (await fetch(`http://127.0.0.1:${port}`)).text());
        }
        assertEquals(seen, new Set(expected));
        return true;
      }),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

Deno.test("HAProxy starts although a name does not resolve, and follows names that appear or move", {
  ignore,
}, async () => {
  await using nodes = await startNodes();
  const { dns, addresses: [first, second, third] } = nodes;
  dns.addresses.set("node1.example", first);
  nodes.startHaproxy();
  await nodes.untilServedBy(first);
  dns.addresses.set("node1.example", second).set("node2.example", third);
  await nodes.untilServedBy(second, third);
});

Deno.test(
  "HAProxy serves nodes that only /etc/hosts knows, in a chroot and not as root",
  { ignore },
  async () => {
    await using nodes = await startNodes();
    const { pid } = nodes.startHaproxy(
      nodes.addresses.map((address, at) => `${address} node${at + 1}.example`).join("\n"),
    );
    await nodes.untilServedBy(...nodes.addresses);
    const status = Deno.readTextFileSync(`/proc/${pid}/status`);
    for (const id of ["Uid", "Gid"]) assertMatch(status, new RegExp(`^${id}:\\s+[1-9]`, "m"));
    assertEquals(Deno.readLinkSync(`/proc/${pid}/root`), "/var/lib/haproxy");
  },
);

Deno.test("a look-up that the name server fails gives the cached address, but a removed name does not", {
  ignore: !isPossible,
}, async () => {
  using dns = await NameServer.start();
  // The clock never fires, so the cached address cannot be the result of a slow look-up on a busy machine.
  const program = `
    import { createInterface } from "node:readline";
    import { Resolver, systemResolver } from "${new URL("net/sockets/resolver.ts", ROOT)}";
    const resolver = new Resolver({ after: () => ({ cancel() {} }) }, systemResolver.lookUp);
    for await (const host of createInterface({ input: process.stdin })) {
      console.log(await resolver.resolve(host).then(String, ({ code }) => code));
    }
  `;
  await using child = dns.run([Deno.execPath(), "eval", "--quiet", program]);
  const resolve = async (host: string) => {
    await child.type(host);
    return await until("an address", () => child.out.shift());
  };
  dns.addresses.set("db.example", "127.0.0.7");
  assertEquals(await resolve("db.example"), "127.0.0.7");
  dns.isFailing = true;
  assertEquals([await resolve("db.example"), await resolve("new.example")], ["127.0.0.7", "EAI_AGAIN"]);
  dns.isFailing = false;
  dns.addresses.clear();
  assertEquals(await resolve("db.example"), "ENOTFOUND");
});
