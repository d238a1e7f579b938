/**
 * A shop with sessions and carts. It keeps nothing in memory, so any number of servers can run it side by side.
 *
 *     deno run -A tests/examples/shop.ts                     # PORT=8001 chooses another port
 *
 *     curl -c cookies -d ann localhost:8000/login            # a real shop would check a password
 *     curl -b cookies -X PUT -d book localhost:8000/cart/1   # the browser chooses a new id for each line
 *     curl -b cookies localhost:8000/cart                    # {"1":"book"}
 *     curl -b cookies -X DELETE localhost:8000/cart/1
 *     curl -b cookies -X POST localhost:8000/logout
 */

import { Client, Cluster, DenamoError } from "@denamo/denamo";
import { Carts } from "./carts.ts";

interface Session {
  readonly user: string;
}

const SESSION_MS = 30 * 60_000;
/** Sessions fail rather than use fallbacks. So every read after a logout sees the logout. */
const STRICT = { sloppy: false };

/** Returns the handler for `Deno.serve`. After the status 503, the browser may repeat its request. */
export function shop(client: Client): (request: Request) => Promise<Response> {
  return (request) =>
    route(client, request).catch((error) => {
      if (!(error instanceof DenamoError)) throw error;
      return new Response(`${error.code}\n`, { status: error.code === "too-large" ? 413 : 503 });
    });
}

async function route(client: Client, request: Request): Promise<Response> {
  const { pathname } = new URL(request.url);
  const line = /^\/cart\/([\w-]+)$/.exec(pathname)?.[1];
  const action = `${request.method} ${line === undefined ? pathname : "/cart/:line"}`;

  if (action === "POST /login") {
    const user = await request.text();
    if (!/^\w{1,32}$/.test(user)) return new Response("send a user name\n", { status: 400 });
    const id = crypto.randomUUID();
    await client.set(`session:${id}`, { user }, { ttlMs: SESSION_MS, ...STRICT });
    const headers = { "set-cookie": `session=${id}; Path=/; HttpOnly; SameSite=Strict` };
    return new Response(null, { status: 204, headers });
  }

  const id = /(?:^|; )session=([\w-]{36})/.exec(request.headers.get("cookie") ?? "")?.[1];
  const session = id && (await client.get<Session>(`session:${id}`, STRICT)).json(([latest]) => latest);
  if (!session) return new Response("log in first: POST your name to /login\n", { status: 401 });

  const carts = new Carts(client);
  if (action === "GET /cart") return Response.json(await carts.list(session.user));
  if (action === "PUT /cart/:line") await carts.add(session.user, line!, await request.text());
  else if (action === "DELETE /cart/:line") await carts.remove(session.user, line!);
  else if (action === "POST /logout") await client.delete(`session:${id}`, STRICT);
  else return new Response("not found\n", { status: 404 });
  return new Response(null, { status: 204 });
}

if (import.meta.main) {
  await using cluster = await Cluster.inProcess({ nodes: 3 });
  await using client = await Client.connect(cluster.addresses); // or the addresses of your own nodes
  const port = Number(Deno.env.get("PORT") ?? 8000);
  const server = Deno.serve({ hostname: "127.0.0.1", port }, shop(client));
  Deno.addSignalListener("SIGINT", () => server.shutdown());
  await server.finished;
}
