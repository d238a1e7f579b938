/**
 * Checks the traces that a simulated cluster sends to a trace collector such as Jaeger. The trace of a request must
 * show the nodes and the steps involved, and an unreachable collector must not fail any request.
 */

import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { simulatedHttp } from "../../../net/http/testing/simulated.ts";
import { Cluster } from "../../../net/test_cluster/cluster.ts";

/** A span in the format of OTLP, the protocol of OpenTelemetry. */
interface Exported {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId?: string;
  readonly name: string;
  readonly startTimeUnixNano: string;
  readonly endTimeUnixNano: string;
  readonly attributes: readonly { readonly key: string; readonly value: Record<string, unknown> }[];
  readonly status?: { readonly message: string };
  node: string;
}

/** Run `task` with a cluster that exports its traces to a simulated collector, which adds them to `spans`. */
async function withTraces(nodes: number, task: (cluster: Cluster, spans: Exported[]) => Promise<void>) {
  const endpoint = "http://jaeger.invalid:4318/v1/traces";
  const cluster = await Cluster.inProcess({
    nodes,
    seed: 1,
    node: { partitions: 4, tracing: { endpoint }, resp: { port: 6379 } },
  });
  const spans: Exported[] = [];
  cluster.simulation!.network.webServers.set("http://jaeger.invalid:4318", (url, { method, body }) => {
    assertEquals([method, url], ["POST", endpoint]);
    const { resourceSpans: [{ resource, scopeSpans }] } = JSON.parse(body);
    const node = resource.attributes[1].value.stringValue;
    assertEquals(resource.attributes[0], { key: "service.name", value: { stringValue: `denamo ${node}` } });
    for (const span of scopeSpans[0].spans) spans.push({ ...span, node });
    return 200;
  });
  await cluster.run(() => task(cluster, spans));
  await cluster[Symbol.asyncDispose]();
}

/** Returns the last trace whose root span has this name. Each line is a span, indented below its parent. */
function treeOf(spans: readonly Exported[], name: string): string[] {
  const { traceId } = spans.findLast((span) => span.name === name && span.parentSpanId === undefined)!;
  const all = spans.filter((span) => span.traceId === traceId);
  const below = (parent: string | undefined, indent: string): string[] =>
    all.filter(({ parentSpanId }) => parentSpanId === parent)
      .map((span) => [`${indent}${span.name} ${span.node}`, ...below(span.spanId, `${indent}  `)])
      .sort().flat();
  return below(undefined, "");
}

function attributeOf(spans: readonly Exported[], name: string, key: string): unknown[] {
  const values = spans.filter((span) => span.name === name)
    .flatMap(({ attributes }) => attributes.filter((attribute) => attribute.key === key));
  return values.flatMap(({ value }) => {
    const { arrayValue } = value as { arrayValue?: { values: { stringValue: string }[] } };
    return arrayValue?.values.map(({ stringValue }) => stringValue) ?? Object.values(value);
  });
}

const SYNC = "sync the journal";

Deno.test("traces: the trace of a write shows its coordinator, the replicas on all nodes and their journals", () =>
  withTraces(3, async (cluster, spans) => {
    await using client = await cluster.connect({ to: [0] });
    await client.put("k", "v");
    await cluster.sleep(3_000);
    const [n1, n2, n3] = cluster.addresses as [string, string, string];
    assertEquals(treeOf(spans, "write"), [
      `write ${n1}`,
      `  create the version ${n1}`,
      `    ${SYNC} ${n1}`,
      `  write the replica ${n2}`,
      `    ${SYNC} ${n2}`,
      `  write the replica ${n3}`,
      `    ${SYNC} ${n3}`,
    ]);
    assertEquals(attributeOf(spans, "write", "denamo.needed"), ["2"]);
    assertEquals(attributeOf(spans, "write", "denamo.origin"), ["listener"]);
    assertMatch(attributeOf(spans, "write", "denamo.client").join(), /^[^:]+:\d+$/);
    const [write] = spans.filter(({ name }) => name === "write");
    const sync = spans.find(({ name, node }) => name === SYNC && node === n1)!;
    assert(BigInt(sync.startTimeUnixNano) >= BigInt(write!.startTimeUnixNano), "sync before write");

    await client.put("k", "w");
    await client.get("k");
    await cluster.sleep(3_000);
    assertEquals(treeOf(spans, "read").length, 3);
    assertEquals(attributeOf(spans, "read", "denamo.siblings"), ["2"]);
    assertEquals(attributeOf(spans, "read", "denamo.client").length, 1);
  }));

Deno.test("traces: an increment's trace shows the read and the write, also if another node makes them", () =>
  withTraces(3, async (cluster, spans) => {
    const leaders = new Set<string>();
    for (const [index, address] of cluster.addresses.entries()) {
      await using client = await cluster.connect({ to: [index] });
      await client.increment("k");
      await cluster.sleep(3_000);
      const steps = treeOf(spans, "increment").filter((line) => !line.startsWith("    "));
      const leader = steps.at(-1)!.split(" ").at(-1)!;
      const term = index === 0 ? [`  take the term ${leader}`] : [];
      assertEquals(steps.sort(), [`  read ${leader}`, ...term, `  write ${leader}`, `increment ${address}`]);
      leaders.add(leader);
    }
    assertEquals(leaders.size, 1);
  }));

Deno.test("traces: a Redis INCR is one trace with its term, its read and its write", () =>
  withTraces(1, async (cluster, spans) => {
    const [address] = cluster.addresses as [string];
    const { network } = cluster.simulation!.environment("redis-cli");
    const redis = await network.connect({ host: address.split(":")[0]!, port: 6379 }, 1_000);
    await redis.write(encodeUtf8("INCR k\r\n"));
    await cluster.sleep(3_000);
    redis.close();
    const steps = treeOf(spans, "INCR").filter((line) => !line.startsWith("    "));
    const names = ["  read", "  take the term", "  write", "INCR"];
    assertEquals(steps.sort(), names.map((name) => `${name} ${address}`));
    assertEquals(attributeOf(spans, "INCR", "denamo.origin"), ["redis_port"]);
  }));

Deno.test("traces: the span of a Redis command has its name, and that of a transaction names its commands", () =>
  withTraces(1, async (cluster, spans) => {
    const { network } = cluster.simulation!.environment("redis-cli");
    const redis = await network.connect({ host: cluster.addresses[0]!.split(":")[0]!, port: 6379 }, 1_000);
    for (const line of ["set k 1", "get k", "ttl k", "mget k l", "multi", "incr k", "expire k 9", "exec"]) {
      await redis.write(encodeUtf8(`${line}\r\n`));
      await cluster.sleep(200);
    }
    await cluster.sleep(3_000);
    redis.close();
    const names = spans.filter(({ parentSpanId }) => parentSpanId === undefined).map(({ name }) => name);
    assertEquals(names, ["SET", "GET", "TTL", "MGET", "INCR, EXPIRE"]);
  }));

Deno.test("traces: the span of a `set`, which reads before it writes, lists the replicas' answers to the read and to the write separately", () =>
  withTraces(3, async (cluster, spans) => {
    await using client = await cluster.connect({ to: [0] });
    await client.set("k", "v");
    await cluster.sleep(3_000);
    for (const name of ["denamo.read_answers", "denamo.answers"]) {
      const answers = attributeOf(spans, "write", name);
      assert(answers.length >= 2 && new Set(answers).size === answers.length, `${name}: ${answers}`);
    }
  }));

Deno.test("traces: with one owner down, a write's trace shows the fallback node, and a read's trace shows the nodes that answered", () =>
  withTraces(4, async (cluster, spans) => {
    await using client = await cluster.connect({ to: [0] });
    const { replicas } = await client.admin("explain", { key: encodeUtf8("k"), timeoutMs: 1_000 });
    const other = replicas.findLast(({ address }) => address !== cluster.addresses[0])!;
    cluster.kill(cluster.addresses.indexOf(other.address));
    await cluster.sleep(20_000);
    spans.length = 0;
    await client.put("k", "v");
    await client.get("k");
    await cluster.sleep(3_000);
    const written = treeOf(spans, "write").map((line) => line.trim().split(" m")[0]!);
    assert(written.some((line) => line.startsWith("keep a hint")), written.join("\n"));
    assert(!written.some((line) => line.endsWith(other.address)), written.join("\n"));
    const fallbacks = attributeOf(spans, "write", "denamo.fallbacks") as string[];
    assert(fallbacks.some((line) => line.endsWith(`for ${other.address}`)), fallbacks.join("\n"));
    const answers = attributeOf(spans, "read", "denamo.answers") as string[];
    // Two owners answer. The fallback may answer, too, before the read is over.
    assert(answers.length === 2 || answers.length === 3, answers.join("\n"));
    assert(!answers.some((line) => line.startsWith(other.address)), answers.join("\n"));
  }));

Deno.test("traces: if the collector is unreachable, requests succeed, and dropped spans are counted", async () => {
  const endpoint = "http://nobody.invalid:4318/v1/traces";
  await using cluster = await Cluster.inProcess({
    nodes: 1,
    seed: 1,
    node: { partitions: 4, tracing: { endpoint } },
  });
  await cluster.run(async () => {
    await using client = await cluster.connect({ to: [0] });
    for (let n = 0; n < 200; n++) await client.put("k", "v", { context: (await client.get("k")).context });
    await cluster.sleep(60_000); // until the retries have ended
    const { traces } = await client.admin("status", {});
    assertEquals(traces?.exported, 0);
    assert(traces!.dropped > 100, `${traces!.dropped} dropped`);
  });
});

Deno.test("traces: nodes add their spans to a caller's trace, and store them even without a collector", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 3, seed: 1, node: { partitions: 4 } });
  await cluster.run(async () => {
    await using client = await cluster.connect({ to: [0] });
    const [id, parent] = ["12".repeat(16), "34".repeat(8)];
    await client.put("k", "v", { trace: `00-${id}-${parent}-01` });
    await client.put("l", "v", { trace: `00-${"56".repeat(16)}-${parent}-00` });
    const spans = await client.admin("trace", { id });
    assertEquals(spans.find(({ name }) => name === "write")?.parentId, parent);
    assertEquals((await client.admin("trace", { id: "56".repeat(16) })).length, 0, "it was not sampled");
  });
});

Deno.test("traces: an HTTP request joins a sampled traceparent, begins no trace under an unsampled one, and ignores an invalid one", () => {
  const node = { partitions: 4, tracing: { endpoint: "http://jaeger.invalid:4318/v1/traces" } };
  return simulatedHttp({ nodes: 1, seed: 1, node }, async (send, cluster) => {
    const id = "12".repeat(16);
    const traces = new Set<string>();
    cluster.simulation!.network.webServers.set("http://jaeger.invalid:4318", (_, { body }) => {
      const spans: Exported[] = JSON.parse(body).resourceSpans[0].scopeSpans[0].spans;
      for (const { traceId } of spans) traces.add(traceId === id ? "the caller's" : "its own");
      return 200;
    });
    for (
      const [method, target, headers, body] of [
        ["PUT", "/v1/keys/k", {}, "1"],
        ["PUT", "/v1/keys/k", { "if-match": "*" }, "1"],
        ["GET", "/v1/keys/k", {}, ""],
        ["POST", "/v1/increment/k", {}, ""],
        ["POST", "/v1/batch", {}, '[{"op":"get","key":"k"},{"op":"delete","key":"l"}]'],
        ["GET", "/v1/list?prefix={t}", {}, ""],
        ["GET", "/v1/keys", {}, ""],
      ] as const
    ) {
      for (const [flags, expected] of [["01", ["the caller's"]], ["00", []], ["no", ["its own"]]] as const) {
        const traceparent = `00-${id}-${"34".repeat(8)}-${flags}`;
        const { status } = await send(0, method, target, { body, headers: { ...headers, traceparent } });
        await cluster.sleep(2_000);
        assertEquals([status < 300, [...traces]], [true, [...expected]], `${method} ${target} ${flags}`);
        traces.clear();
      }
    }
  });
});
