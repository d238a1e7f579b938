/** Runs the rows of `largest_input.ts` and `largest_requests.ts`, and says which break a budget. */

import { StepAborted } from "../../net/redis/datatypes/key_space.ts";
import { runStep } from "../../net/redis/datatypes/step.ts";
import type { Cluster } from "../../net/test_cluster/cluster.ts";
import { type SendToNode, simulatedHttp } from "../../net/http/testing/simulated.ts";
import { encodeCommand } from "../../net/redis/testing/redis_client.ts";
import { PORT } from "../../net/redis/testing/simulated.ts";
import { concatBytes, decodeLatin1 } from "../../storage/util/bytes.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { textOf } from "../../net/http/testing/api.ts";
import type { BlockCounter } from "./block_counter.ts";
import { type Input, PORT_ROWS, SERVED_ROWS, spaceFor } from "./largest_input.ts";
import { type RequestRow, requestRows } from "./largest_requests.ts";

/** The most blocks of code for a unit of work. A block takes about a nanosecond. */
const BLOCKS_PER_UNIT = 32;
/** JSON writes a control character as six bytes. */
const MAX_JSON_BYTES = 6 * LIMITS.valueBytes + 1_024;

/** Runs rows as steps. Returns what they have done wrong. */
export async function checkSteps(
  rows: readonly string[],
  input: Input,
  counter?: BlockCounter,
): Promise<string[]> {
  const faults: string[] = [];
  for (const row of rows) {
    const words = input.wordsOf(row);
    const usesMembers = / \[?(hash|z?set|list)/.test(row);
    for (const values of usesMembers ? [input.manyMembers, input.longMembers] : [input.manyMembers]) {
      const space = spaceFor(words, values, input.scale * LIMITS.stepWork);
      let reply = "-refused";
      await counter?.take();
      try {
        const [bytes] = runStep(space, [words], 2);
        if (bytes!.buffer.byteLength > LIMITS.stepBytes) faults.push(`${row}: the reply is too large`);
        reply = decodeLatin1(bytes!.subarray(0, 99));
      } catch (error) {
        if (!(error instanceof StepAborted)) throw error;
      }
      const [blocks, units] = [
        await counter?.take() ?? 0,
        space.setting.maxWork! - Math.max(0, space.workLeft),
      ];
      if (blocks > BLOCKS_PER_UNIT * units) faults.push(`${row}: ${blocks} blocks for ${units} units`);
      const isWrong = input.scale === 1 && SERVED_ROWS.includes(row)
        ? /^-/
        : /^-(WRONGTYPE|ERR wrong number)/;
      if (isWrong.test(reply)) faults.push(`${row}: ${reply}`);
    }
  }
  return faults;
}

/** Sends a command on a connection of its own. Returns the size of the reply. */
async function sendCommand(cluster: Cluster, command: Uint8Array): Promise<number> {
  const { network } = cluster.simulation!.environment("redis");
  const connection = await network.connect({ host: cluster.addresses[0]!.split(":")[0]!, port: PORT }, 1_000);
  const [bytes, buffer] = [concatBytes(command, encodeCommand(["quit"])), new Uint8Array(2 ** 20)];
  for (let at = 0; at < bytes.length;) at += await connection.write(bytes.subarray(at));
  let sizeBytes = 0;
  for (let count; (count = await connection.read(buffer)) !== null;) sizeBytes += count;
  connection.close();
  assert(sizeBytes > 0, "the port has closed the connection without a reply");
  return sizeBytes;
}

/** Returns the size of the answer, or of the first event of a stream. */
async function sendRequest(send: SendToNode, [line, expected, more]: RequestRow): Promise<number> {
  const { status, text, begin } = await send(0, ...line.split(" ") as [string, string], more);
  assertEquals(status, expected, `${line.slice(0, 50)}: ${text.slice(0, 200)}`);
  if (begin === undefined) return text.length;
  const event = Promise.withResolvers<number>();
  const stop = begin((text) => void (textOf(text).includes("data:") && event.resolve(text.length)), () => {});
  return await event.promise.finally(stop);
}

/** Sends all requests and commands to a cluster. All its nodes together may do the work of one step for each. */
export function checkPorts(input: Input, counter?: BlockCounter): Promise<string[]> {
  return simulatedHttp({ seed: 1, node: { resp: { port: PORT } } }, async (send, cluster) => {
    for (
      const [key, { value, contentType = "application/octet-stream" }] of Object.entries(input.manyMembers)
    ) {
      await sendRequest(send, [`PUT /v1/keys/${key}`, 204, {
        body: value,
        headers: { "content-type": contentType },
      }]);
    }
    const faults: string[] = [];
    const check = async (title: string, maxBytes: number, run: () => Promise<number>) => {
      await counter?.take();
      const [sizeBytes, blocks] = [await run(), await counter?.take() ?? 0];
      if (sizeBytes > maxBytes) faults.push(`${title}: ${sizeBytes} bytes`);
      if (blocks > BLOCKS_PER_UNIT * input.scale * LIMITS.stepWork) faults.push(`${title}: ${blocks} blocks`);
    };
    const requests = requestRows(input);
    const { paths } = JSON.parse((await send(0, "GET", "/v1/openapi.json")).text);
    for (const [path, methods] of Object.entries<object>(paths)) {
      for (const method of Object.keys(methods)) {
        const route = new RegExp(`^${method} ${path.replace(/\{.*/, "\\w+")}($|\\?)`, "i");
        if (!requests.some(([line]) => route.test(line))) faults.push(`${method} ${path} has no row`);
      }
    }
    for (const row of requests) {
      await check(row[0].slice(0, 50), MAX_JSON_BYTES, () => sendRequest(send, row));
    }
    for (const row of PORT_ROWS) {
      const command = encodeCommand(input.wordsOf(row));
      await check(row, LIMITS.stepBytes, () => sendCommand(cluster, command));
    }
    return faults;
  });
}
