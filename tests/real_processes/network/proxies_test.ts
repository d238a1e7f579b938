/**
 * Tests nodes behind a load balancer or a reverse proxy. Readiness checks must tell which nodes can serve, a request
 * must be able to address a specific member, and the dashboard must work under a path prefix in nginx.
 */

import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Client } from "../../../net/client/client.ts";
import { Node, type NodeOptions } from "../../../net/server/node.ts";
import { freePorts, isInstalled, ROOT, Running, Scratch, until } from "../helpers/harness.ts";

function start(path: string, more: NodeOptions): Promise<Node> {
  return Node.start({
    port: 0,
    partitions: 16,
    logLevel: "silent",
    storage: { path, reserveBytes: 0 },
    ...more,
  });
}

async function ask(url: string | URL, init?: RequestInit) {
  const response = await fetch(url, init);
  return { status: response.status, headers: response.headers, text: await response.text() };
}

Deno.test("readiness: with two of five nodes down the others stay ready; a node that is alone or has not joined is not", async () => {
  using scratch = new Scratch();
  await using running = new AsyncDisposableStack();
  const [nowhere, ...ports] = freePorts(7);
  const nodes: Node[] = [];
  const add = async (seeds: string[]) => {
    const options = { http: { port: ports[nodes.length]! }, seeds, heartbeat: { interval: 100 } };
    nodes.push(running.use(await start(`${scratch.path}/${nodes.length}`, options)));
  };
  const readiness = (index: number) => ask(`http://127.0.0.1:${ports[index]}/readyz`);
  await add([]);
  await using client = await Client.connect(nodes[0]!.address, { discover: false });
  for (let count = 2; count <= 5; count++) {
    await add([nodes[0]!.address]);
    await until(`the cluster has ${count} members`, async () => {
      const { members, moves } = await client.admin("status", {});
      return members === count && moves === null;
    });
  }
  await until("the last node is ready", async () => (await readiness(4)).status === 200);
  await Promise.all([nodes[3]!.stop(), nodes[4]!.stop()]);
  for (const index of [0, 1, 2]) {
    const health = async () => (await ask(`http://127.0.0.1:${ports[index]}/v1/health`)).text;
    await until("some keys are unavailable", async () => (await health()).includes("no-quorum"));
  }
  for (const index of [0, 1, 2]) assertEquals((await readiness(index)).status, 200);
  await Promise.all([nodes[1]!.stop(), nodes[2]!.stop()]);
  await until("the last survivor is not ready", async () => (await readiness(0)).status === 503);
  assertMatch((await readiness(0)).text, /can reach too few/);
  await add([`127.0.0.1:${nowhere}`]);
  const { status, text } = await readiness(5);
  assertEquals([status, text], [503, "not ready: this node has not joined a cluster\n"]);
});

Deno.test("behind a load balancer, a request can name the member whose background work it pauses", async () => {
  using scratch = new Scratch();
  const [port] = freePorts(1) as [number];
  await using first = await start(`${scratch.path}/1`, { http: { port } });
  await using second = await start(`${scratch.path}/2`, { seeds: [first.address] });
  const [own, other] = ["", `?node=${second.address}`].map((query) =>
    `http://127.0.0.1:${port}/v1/background${query}`
  );
  const health = `http://127.0.0.1:${port}/v1/health?node=${second.address}`;
  await until("the second node is a member", async () => (await ask(health)).status === 200);
  const body = JSON.stringify({ isPaused: true, maxBytesPerS: null });
  assertEquals((await ask(other!, { method: "PUT", body })).status, 200);
  const isPaused = async (url: string) => JSON.parse((await ask(url)).text).isPaused;
  assertEquals([await isPaused(own!), await isPaused(other!)], [false, true]);
});

/** Start nginx with the `location` block of the manual, and a second one with the defaults of nginx. */
function nginx(directory: string, port: number, nodePort: number): Running {
  const page = Deno.readTextFileSync(new URL("cli/docs/operate/load-balancers.md", ROOT));
  const [, block] = /^```nginx\n(.*?)^```$/ms.exec(page)!;
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) =>
    `${name}_temp_path ${directory};`
  );
  const settings = `daemon off; master_process off; pid ${directory}/pid; events {}
    http { access_log off; ${paths.join(" ")}
      server { listen 127.0.0.1:${port}; ${block!.replace(":9001", `:${nodePort}`)}
        location /plain/ { proxy_pass http://127.0.0.1:${nodePort}/; } } }`;
  Deno.writeTextFileSync(`${directory}/nginx.conf`, settings);
  return new Running({ program: "nginx", args: ["-e", "stderr", "-c", `${directory}/nginx.conf`] });
}

Deno.test({
  name: "behind nginx and below a path, the dashboard finds its files, gets its events, and changes keys",
  ignore: !isInstalled("nginx"),
  async fn() {
    using scratch = new Scratch();
    const [port, nodePort] = freePorts(2) as [number, number];
    const origin = `http://localhost:${port}`;
    await using _node = await start(`${scratch.path}/data`, {
      http: { port: nodePort, url: `${origin}/denamo` },
    });
    await using _proxy = nginx(scratch.path, port, nodePort);
    await until("nginx answers", () => ask(origin));
    for (const root of [`${origin}/plain/`, `${origin}/denamo/`]) {
      const page = await ask(root);
      const scripts = await Promise.all(["main", "api"].map((name) => ask(`${root}page/${name}.js`)));
      const links = [page, ...scripts].flatMap(({ text }) => [...text.matchAll(/(?:src|href)="([^"]+)"/g)]);
      assert(links.length > 5, page.text);
      for (const [, link] of links) assertEquals((await ask(new URL(link!, root))).status, 200, link);
      const [, api] = /fetch\(urlOf\(`(.*?)\$/.exec(scripts[1]!.text)!;
      const put = async (from: string) =>
        (await ask(new URL(`${api}keys/?key=a`, root), {
          method: "PUT",
          body: "b",
          headers: { origin: from },
        })).status;
      assertEquals([await put(origin), await put("http://evil.example")], [204, 403]);
      const [, stream] = /EventSource\(urlOf\("(.*?)"/.exec(scripts[1]!.text)!;
      // If nginx buffered the stream, it would deliver the first events only together with many later ones.
      const events = (await fetch(new URL(stream!, root))).body!.pipeThrough(new TextDecoderStream())
        .getReader();
      assertMatch((await events.read()).value!, /^event: past\n/);
      await events.cancel();
      const { servers: [{ url }] } = JSON.parse((await ask(`${root}v1/openapi.json`)).text);
      assertEquals(new URL(url, `${root}v1/openapi.json`).href, root);
    }
    const direct = `http://127.0.0.1:${nodePort}`;
    assertEquals(
      (await ask(`${direct}/v1/events`, { method: "HEAD" })).headers.get("x-accel-buffering"),
      "no",
    );
    assertEquals((await ask(`${direct}/denamo`, { redirect: "manual" })).headers.get("location"), "/denamo/");
    const large = "x".repeat(2_000_000);
    assertEquals(
      (await ask(`${origin}/denamo/v1/keys/a%2F..%2Fb`, { method: "PUT", body: large })).status,
      204,
    );
    assertEquals((await ask(`${direct}/v1/keys/a%2F..%2Fb`)).text.length, large.length);
  },
});
