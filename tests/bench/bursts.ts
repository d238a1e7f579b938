/**
 * `deno task bench bursts` checks that memory and descriptors level off, although an idle node keeps its garbage.
 *
 * Each kind of load also comes alone. Otherwise the garbage of large values would cause the collections that release
 * the native memory of TLS connections.
 */

import { randomBytes } from "node:crypto";
import { type Values, withDefault } from "../../cli/common/flags.ts";
import * as kind from "../../cli/common/kinds.ts";
import { Client } from "../../mod.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { Fleet } from "../real_processes/helpers/fleet.ts";
import { freePorts, sleep } from "../real_processes/helpers/harness.ts";
import { connectToRedis } from "../real_processes/helpers/security.ts";
import { atMost, print, printTable, rounded, say, takePeakMib } from "./bench_cluster.ts";
import { refuse, sayErrors } from "./ycsb/ycsb.ts";

export const BURSTS_FLAGS = {
  minutes: withDefault(kind.number(6, 1e6), 30, "How long bursts and pauses alternate"),
};

const MEMORY_MIB = 400;
/** What "Hardware and sizing" asks for on top of `memory`. */
const HEADROOM_MIB = 112;
const BURST_MS = 10_000;
const PAUSE_MS = 20_000;
const CALLERS = 6;
const MAX_GROWTH = 1.15;
const VALUE = new Uint8Array(randomBytes(2_000_000));
const OK_STATUS = "HTTP/1.1 200";

interface BurstTarget {
  readonly fleet: Fleet;
  readonly httpPorts: readonly number[];
}

type BurstCall = (target: BurstTarget, place: number) => Promise<void>;

const below = (limit: number) => Math.floor(Math.random() * limit);

async function askRedis(fleet: Fleet, place: number, commands: (string | Uint8Array)[][]): Promise<void> {
  const redis = await connectToRedis(fleet.security, fleet.redisPorts[place]!);
  const answers = await redis.pipeline(commands).finally(() => redis.close());
  const error = answers.find((answer) => /^-[A-Z]{3,} /.test(String(answer)));
  if (error !== undefined) throw new Error(String(error));
}

const useLargeValue: BurstCall = ({ fleet }, place) => {
  const key = `large:${below(100)}`;
  return askRedis(fleet, place, [["SET", key, VALUE.subarray(below(VALUE.length))], ["GET", key]]);
};

const runScripts: BurstCall = ({ fleet }, place) => {
  const script = () => `return redis.call('SET', KEYS[1], redis.sha1hex(string.rep('x', ${below(10_000)})))`;
  return askRedis(
    fleet,
    place,
    Array.from({ length: 20 }, () => ["EVAL", script(), "1", `s:${below(1000)}`]),
  );
};

const connectBriefly: BurstCall = async ({ fleet, httpPorts }, place) => {
  const { ca, authorization, login } = fleet.security;
  await askRedis(fleet, place, [["PING"]]);
  using client = Deno.createHttpClient({ caCerts: [ca] });
  const url = `https://127.0.0.1:${httpPorts[place]}/v1/keys/absent`;
  const response = await fetch(url, { client, headers: { authorization } });
  await response.bytes();
  await using native = await Client.connect([fleet.address(place)], login);
  await native.get("absent");
};

const abortDownload: BurstCall = async ({ fleet, httpPorts }, place) => {
  const { ca, authorization } = fleet.security;
  using connection = await Deno.connectTls({ hostname: "127.0.0.1", port: httpPorts[place]!, caCerts: [ca] });
  const headers = `Host: localhost\r\nAuthorization: ${authorization}\r\n`;
  await connection.write(encodeUtf8(`GET /v1/keys/download HTTP/1.1\r\n${headers}\r\n`));
  const status = new Uint8Array(OK_STATUS.length);
  await connection.read(status);
  if (decodeUtf8(status) !== OK_STATUS) throw new Error(decodeUtf8(status));
};

const BURSTS: Readonly<Record<string, readonly BurstCall[]>> = {
  "large values": [useLargeValue],
  scripts: [runScripts],
  connections: [connectBriefly],
  "aborted downloads": [abortDownload],
  all: [useLargeValue, runScripts, connectBriefly, abortDownload],
};

/** Returns the number of calls that have succeeded. */
async function burst(target: BurstTarget, calls: readonly BurstCall[]): Promise<number> {
  const endAt = performance.now() + BURST_MS;
  const errors: Record<string, number> = {};
  let count = 0;
  await Promise.all(Array.from({ length: CALLERS }, async (_, caller) => {
    while (performance.now() < endAt) {
      try {
        await calls[caller % calls.length]!(target, below(target.httpPorts.length));
        count++;
      } catch (error) {
        errors[`${error}`] = (errors[`${error}`] ?? 0) + 1;
      }
    }
  }));
  sayErrors(errors);
  return count;
}

function countDescriptors(pid: number): number {
  return [...Deno.readDirSync(`/proc/${pid}/fd`)].length;
}

/** Returns the exit code. */
export async function benchBursts({ minutes }: Values<typeof BURSTS_FLAGS>): Promise<number> {
  if (Deno.build.os !== "linux") return refuse("bursts needs Linux, because it reads /proc");
  const httpPorts = freePorts(3);
  const flags = (place: number) => ["--http-port", `${httpPorts[place]}`, "--memory", `${MEMORY_MIB}`];
  await using fleet = await Fleet.start({ isSecured: true, hasRedis: true, flags });
  await askRedis(fleet, 0, [["SET", "download", VALUE.subarray(0, 300_000)]]);
  const { pids } = fleet; // a node that has died fails the count of its descriptors
  const thirds = [1, 2, 3].map((third) => ({ third, calls: 0, peakMib: 0, descriptors: 0 }));
  const startedAt = performance.now();
  for (const row of thirds) {
    do {
      for (const [name, calls] of Object.entries(BURSTS)) {
        const count = await burst({ fleet, httpPorts }, calls);
        await sleep(PAUSE_MS);
        const peakMib = await takePeakMib({ pids });
        const descriptors = Math.max(...pids.map(countDescriptors));
        say(`${name}: ${count} calls, ${peakMib} MiB, ${descriptors} descriptors`);
        row.calls += count;
        row.peakMib = Math.max(row.peakMib, peakMib);
        row.descriptors = Math.max(row.descriptors, descriptors);
      }
    } while (performance.now() - startedAt < row.third / thirds.length * minutes * 60_000);
  }
  printTable(thirds);
  const peakMib = Math.max(...thirds.map(({ peakMib }) => peakMib));
  print(`The peak of a node is ${peakMib} MiB; ${atMost(peakMib, MEMORY_MIB + HEADROOM_MIB)}.`);
  for (const figure of ["peakMib", "descriptors"] as const) {
    const growth = rounded(thirds[2]![figure] / thirds[1]![figure]);
    print(`${figure}, last third over second: ${growth}; ${atMost(growth, MAX_GROWTH)}.`);
  }
  return 0;
}
