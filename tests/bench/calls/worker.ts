/**
 * The process of an application: it has a client of denamo, perhaps with an embedded node, or else Deno KV. Each line
 * of its input names a method of {@link WorkerMethods}, and gets one line of output. It ends with its input.
 */

import { Session } from "node:inspector/promises";
import { createInterface } from "node:readline";
import process from "node:process";
import type * as denamo from "../../../mod.ts";
import type { NodeOptions } from "../../../net/api/node_mod.ts";
import { describeProfile, type Profile } from "../profile.ts";
import { fillKv, fillNative, KV_ROWS, NATIVE_ROWS } from "./native_rows.ts";
import { LocalDriver, type RowDriver, type Sizes } from "./rows.ts";

/** `root` is the URL of a checkout. Without `node`, the client connects to nodes in other processes. */
export type WorkerPlan =
  | { readonly kvPath: string }
  | { readonly root: string; readonly addresses: readonly string[]; readonly node?: NodeOptions };

export interface WorkerMethods extends RowDriver {
  fill(sizes: Sizes): Promise<unknown>;
  startProfile(): Promise<unknown>;
  /** Returns the folders and functions that took the most time since `startProfile`. */
  stopProfile(): Promise<string>;
}

/** How many functions a profile lists. */
const HOTTEST = 24;

async function open(plan: WorkerPlan): Promise<RowDriver & Pick<WorkerMethods, "fill">> {
  if ("kvPath" in plan) {
    const kv = await Deno.openKv(plan.kvPath);
    const fill = async (sizes: Sizes) => void await fillKv(kv, sizes);
    return Object.assign(new LocalDriver(KV_ROWS, kv), { fill });
  }
  const { Client, Node }: typeof denamo = await import(`${plan.root}mod.ts`);
  if (plan.node) await Node.start(plan.node);
  const client = await Client.connect(plan.addresses);
  const fill = async (sizes: Sizes) => void await fillNative(client, sizes);
  return Object.assign(new LocalDriver(NATIVE_ROWS, client), { fill });
}

function profiler(): Pick<WorkerMethods, "startProfile" | "stopProfile"> {
  let session: Session;
  return {
    async startProfile() {
      session = new Session();
      session.connect();
      await session.post("Profiler.enable");
      await session.post("Profiler.start");
    },
    async stopProfile() {
      const { profile } = await session.post("Profiler.stop");
      session.disconnect();
      return describeProfile(profile as Profile, HOTTEST);
    },
  };
}

if (import.meta.main) {
  const methods: WorkerMethods = Object.assign(await open(JSON.parse(Deno.args[0]!)), profiler());
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, given]: [keyof WorkerMethods, unknown[]] = JSON.parse(line);
    const answer = await Reflect.apply(methods[name], methods, given).then(
      (result: unknown) => ({ result }),
      (error: Error) => ({ error: error.message }),
    );
    process.stdout.write(`${JSON.stringify(answer)}\n`);
  }
  Deno.exit();
}
