/** A simulated cluster whose nodes run the actor `http`. The sockets of its port are real, so tests go around them. */

import { decodeUtf8 } from "../../../storage/util/bytes.ts";
import { Cluster, type ClusterOptions } from "../../test_cluster/cluster.ts";
import type { NodeInternals } from "../../server/node.ts";
import type { Answerer, HttpPort } from "../http_port.ts";
import { type Asked, requestWith, type TextAnswer } from "./api.ts";

/** Sends a request to the node with this index. */
export type SendToNode = (node: number, method: string, target: string, more?: Asked) => Promise<TextAnswer>;

/** Runs a task with a simulated cluster of three nodes. `send` numbers the processes in the order of their starts. */
export async function simulatedHttp<T>(
  options: Omit<ClusterOptions, "internals"> & {
    readonly internals?: NodeInternals | ((index: number) => NodeInternals);
  },
  task: (send: SendToNode, cluster: Cluster) => Promise<T>,
): Promise<T> {
  const ports: { answer?: Answerer; waiting: number }[] = [];
  const openHttpPort: typeof HttpPort.open = (options) => {
    const attach = (answer: Answerer): void => void Object.assign(port, { answer });
    const port = { options, publicUrl: null, certificates: [], waiting: 0, attach, detach() {}, close() {} };
    ports.push(port);
    return Promise.resolve(port as unknown as HttpPort);
  };
  const node = { ...options.node, http: { port: 8080 } };
  const given = options.internals;
  const internals = (index: number) => ({
    ...typeof given === "function" ? given(index) : given,
    openHttpPort,
  });
  await using cluster = await Cluster.inProcess({ ...options, node, internals });
  const send: SendToNode = async (node, method, target, more = {}) => {
    const port = ports[node]!;
    port.waiting++;
    const answer = await port.answer!(requestWith({ ...more, method, target }));
    port.waiting--;
    const { body = "", headers = {} } = answer;
    return { ...answer, headers, text: typeof body === "string" ? body : decodeUtf8(body) };
  };
  return await cluster.run(() => task(send, cluster));
}
