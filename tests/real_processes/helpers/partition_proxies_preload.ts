/**
 * Preloaded into a node, this module makes the node identify itself at the start of each connection to a proxy of
 * `partition_proxies.ts`. Under TLS, a proxy could not otherwise tell which node has connected. The query string of
 * this module's URL contains the identifier to send (`mark`), and the `port` of each proxy.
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
