/**
 * Runs in a node before its program, and makes it tell the proxies of `partition_proxies.ts` who it is. Under TLS, they could not
 * see that otherwise. The query of this module's URL has the `mark` to send, and the `port` of each proxy.
 */

const query = new URL(import.meta.url).searchParams;
const { connect } = Deno;

Deno.connect = (async (options: Deno.ConnectOptions) => {
  const connection = await connect(options);
  if (query.getAll("port").includes(`${options.port}`)) {
    // If the connection is broken, the node's own first call fails, too.
    await connection.write(new TextEncoder().encode(query.get("mark")!)).catch(() => {});
  }
  return connection;
}) as typeof connect;
