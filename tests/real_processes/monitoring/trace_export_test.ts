/**
 * Tests the export of traces with the real `fetch`. Spans must reach an HTTPS collector only if its certificate is
 * trusted, redirects must not be followed, and requests to an unresponsive server must time out.
 */

import { newAuthority, signedBy } from "../../../cli/common/certificates.ts";
import { realEnvironment } from "../../../net/sockets/real_environment.ts";
import { NetworkError } from "../../../storage/env/environment.ts";
import { assert, assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { ROOT } from "../helpers/harness.ts";

const LOCAL = { hostname: "127.0.0.1", port: 0, onListen: () => {} };

/** A program that exports one span to the address in its argument, and prints its warnings and its counts. */
const EXPORTER = `
  import { TraceExport } from "${new URL("net/http/trace_export.ts", ROOT)}";
  import { realEnvironment } from "${new URL("net/sockets/real_environment.ts", ROOT)}";
  const log = { warn: (_, { to, why }) => console.log(to, why) };
  const tracer = {};
  const environment = { ...realEnvironment({ node: "n" }), log };
  const traces = new TraceExport({ endpoint: Deno.args[0], tracer, environment });
  tracer.onSpan({ name: "write", parentId: null, startMs: 1, durationMs: 1, attributes: {}, error: null });
  await traces.close();
  console.log(JSON.stringify(traces.status));
`;

/** Run {@link EXPORTER} in a process, because only a new process can trust another authority. */
async function exportSpan(endpoint: string, ...options: string[]): Promise<string> {
  const args = ["eval", "--quiet", ...options, EXPORTER, endpoint];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd: ROOT, stderr: "inherit" }).output();
  return new TextDecoder().decode(stdout);
}

Deno.test("traces: spans reach a collector over HTTPS, but only if its certificate is trusted", async () => {
  const authority = await newAuthority();
  const { certificate: cert, key } = await signedBy(authority, ["127.0.0.1"], 1);
  const received: unknown[] = [];
  await using server = Deno.serve({ ...LOCAL, cert, key }, async (request) => {
    const [{ name }] = (await request.json()).resourceSpans[0].scopeSpans[0].spans;
    received.push([request.method, new URL(request.url).pathname, request.headers.get("content-type"), name]);
    return new Response("{}");
  });
  const endpoint = `https://127.0.0.1:${server.addr.port}/v1/traces?token=hidden`;
  assertMatch(await exportSpan(endpoint), /\/v1\/traces .*certificate.*\n\{"exported":0,"dropped":1\}/);
  assertEquals(received, []);
  const path = Deno.makeTempFileSync({ suffix: ".pem" });
  try {
    Deno.writeTextFileSync(path, authority.certificate);
    assertEquals(await exportSpan(endpoint, `--cert=${path}`), '{"exported":1,"dropped":0}\n');
  } finally {
    Deno.removeSync(path);
  }
  assertEquals(received, [["POST", "/v1/traces", "application/json", "write"]]);
});

Deno.test("traces: spans count as dropped if the collector answers with a redirection", async () => {
  await using server = Deno.serve(LOCAL, () => new Response("", { status: 307, headers: { location: "/" } }));
  const printed = await exportSpan(`http://127.0.0.1:${server.addr.port}/v1/traces`);
  assertMatch(printed, /HTTP status 307\n\{"exported":0,"dropped":1\}/);
});

Deno.test("the real fetch returns the headers and the body of a response, but only the start of an endless body", async () => {
  const part = new TextEncoder().encode("x".repeat(10_000));
  await using server = Deno.serve(LOCAL, ({ url }) => {
    const body = url.endsWith("endless")
      ? new ReadableStream({ pull: (stream) => stream.enqueue(part) })
      : "{}";
    return new Response(body, { status: 429, headers: { "Retry-After": "7" } });
  });
  const { fetch } = realEnvironment({ node: "n" });
  const send = (path: string) =>
    fetch(`http://127.0.0.1:${server.addr.port}/${path}`, { method: "POST", headers: {}, body: "" }, 60_000);
  const { status, headers, body } = await send("");
  assertEquals([status, headers?.["retry-after"], body], [429, "7", "{}"]);
  assert((await send("endless")).body!.length < 1_000_000);
});

Deno.test("the real fetch gives up on a server that never answers", async () => {
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { fetch } = realEnvironment({ node: "n" });
  const send = () =>
    fetch(`http://127.0.0.1:${silent.addr.port}/`, { method: "POST", headers: {}, body: "" }, 20);
  assertEquals((await assertRejects(send, NetworkError)).code, "timeout");
});
