import { assertEquals } from "@std/assert";
import { type Client, Cluster } from "@denamo/denamo";
import { shop } from "./shop.ts";

function serve(client: Client, stack: AsyncDisposableStack) {
  const server = stack.use(Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, shop(client)));
  return (method: string, path: string, body: string | null = null) =>
    fetch(`http://127.0.0.1:${server.addr.port}${path}`, { method, body });
}

Deno.test("two servers of the shop share their carts, also while a node is down", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await Cluster.inProcess({ nodes: 3 }));
  const [first, second] = [serve(await cluster.connect(), stack), serve(await cluster.connect(), stack)];

  await first("PUT", "/carts/ann/1", "book");
  await Promise.all([first("PUT", "/carts/ann/2", "pen"), second("PUT", "/carts/ann/3", "ink")]);
  await cluster.kill(0);
  await second("DELETE", "/carts/ann/1");
  await first("PUT", "/carts/ann/1", "book");
  const cart = await (await first("GET", "/carts/ann")).json();
  assertEquals(cart, { 2: "pen", 3: "ink" }, "a repeated request must not bring a removed line back");
  assertEquals(await (await first("GET", "/carts/bob")).json(), {});

  await cluster.kill(1);
  const response = await first("GET", "/carts/bob");
  assertEquals(response.status, 503, await response.text());
});

Deno.test("50 visitors get live updates of their cart, and leave no watch behind", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await Cluster.inProcess({ nodes: 3 }));
  const client = await cluster.connect();
  // An open watch always has a pending call of `next`, because the stream reads ahead.
  let openWatches = 0;
  const watch = client.watch.bind(client);
  client.watch = <T>(key: string) => {
    const states = watch<T>(key);
    const next = states.next.bind(states);
    states.next = () => {
      openWatches++;
      return next().finally(() => openWatches--);
    };
    return states;
  };
  const untilWatches = async (count: number) => {
    const deadline = cluster.now() + 20_000;
    while (openWatches !== count && cluster.now() < deadline) await cluster.sleep(20);
    assertEquals(openWatches, count, "each visitor must have one watch, until leaving");
  };

  const send = serve(client, stack);
  const visitors = await Promise.all(Array.from({ length: 50 }, async () => {
    const { body } = await send("GET", "/carts/ann/events");
    const events = body!.pipeThrough(new TextDecoderStream()).getReader();
    stack.defer(() => events.cancel());
    assertEquals((await events.read()).value, "data: {}\n\n");
    return events;
  }));
  await send("PUT", "/carts/ann/1", "book");
  for (const events of visitors) assertEquals((await events.read()).value, 'data: {"1":"book"}\n\n');
  await untilWatches(50);
  for (const events of visitors) await events.cancel();
  await untilWatches(0);
});
