/**
 * A shop with carts and live updates, which the tutorial `cli/docs/start/tutorial.md` explains. It keeps nothing in
 * memory, so any number of servers can run it side by side.
 *
 *     deno run -A tests/examples/shop.ts               # PORT=8001 chooses another port
 *
 *     curl -N localhost:8000/carts/ann/events          # prints the cart whenever it changes
 *     curl -X PUT -d book localhost:8000/carts/ann/1   # the browser chooses a new id for each line
 *     curl localhost:8000/carts/ann                    # {"1":"book"}
 *     curl -X DELETE localhost:8000/carts/ann/1
 */

import { Cluster } from "@denamo/denamo/testing";
import { type Client, DenamoError } from "@denamo/denamo/client";
import { readCart, setLine, streamCart } from "./carts.ts";

async function route(client: Client, request: Request): Promise<Response> {
  const [, user, line] = /^\/carts\/(\w+)(?:\/([\w-]+))?$/.exec(new URL(request.url).pathname) ?? [];
  const { method } = request;
  if (user && method === "GET" && !line) return Response.json(await readCart(client, user));
  if (user && method === "GET" && line === "events") {
    const body = streamCart(client, user).pipeThrough(new TextEncoderStream());
    return new Response(body, { headers: { "content-type": "text/event-stream" } });
  }
  if (user && line && ["PUT", "DELETE"].includes(method)) {
    await setLine(client, user, line, method === "PUT" ? await request.text() : null);
    return new Response(null, { status: 204 });
  }
  return new Response("not found\n", { status: 404 });
}

/** Returns the handler for `Deno.serve`. After status 503, the browser may repeat its request. */
export function shop(client: Client): (request: Request) => Promise<Response> {
  return (request) =>
    route(client, request).catch((error) => {
      if (!(error instanceof DenamoError && error.isTemporary)) throw error;
      return new Response(`${error.code}\n`, { status: 503 });
    });
}

if (import.meta.main) {
  await using cluster = await Cluster.inProcess({ nodes: 3 });
  const port = Number(Deno.env.get("PORT") ?? 8000);
  const stopper = new AbortController();
  Deno.addSignalListener("SIGINT", () => stopper.abort());
  const options = { hostname: "127.0.0.1", port, signal: stopper.signal };
  await Deno.serve(options, shop(await cluster.connect())).finished;
}
