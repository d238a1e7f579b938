/**
 * Lets the readers of many keys audit the bank, while tellers and clerks work in it. The planned calls are too sparse
 * for that, because a read lasts only milliseconds. Unless a reader says otherwise, it must show each transaction
 * wholly or not at all, and every one that was acknowledged before it began.
 */

import type { Client } from "../../../net/client/client.ts";
import { DenamoError } from "../../../net/client/errors.ts";
import type { Cluster } from "../../../net/test_cluster/cluster.ts";
import { Tellers } from "../backups/tellers.ts";
import type { Violation } from "../checkers/checkers.ts";
import { AUDIT_FIGURES, type PlannedAudit, type ReaderName } from "../plans/audits.ts";
import type { Plan } from "../plans/plan.ts";
import { stringsOf } from "../redis_strings.ts";
import { Clerks, openBank } from "./clerks.ts";
import { countPages, READERS } from "./readers.ts";
import { judgeStatement } from "./statement.ts";

const TELLERS = 2;
/** The writers have this much of a start on the readers. */
const START_MS = 10;
/** For this long after an audit has begun, each reader reads again and again, and the writers do not pause. */
const BUSY_MS = 50;
/** Afterwards, the writers pause for this share of the further time, so that a slow audit costs few transactions. */
const PAUSE_SHARE = 0.25;
const RETRY_MS = 200;
/** Opening the bank is given up after this many failures. */
const OPENING_TRIES = 10;
/** The Redis connections are numbered from here on, after those of the planned calls. */
const FIRST_REDIS_CLIENT = 100;

export interface AuditedCluster {
  readonly cluster: Cluster;
  connect(): Promise<Client>;
  /** Returns the addresses of the running members. */
  addresses(): readonly string[];
}

export class Audits {
  readonly violations: Violation[] = [];
  readonly counts = Object.fromEntries(AUDIT_FIGURES.map((figure) => [figure, 0])) as Record<
    (typeof AUDIT_FIGURES)[number],
    number
  >;
  readonly #clerks = new Clerks();
  /** The acknowledged transfers of the tellers of earlier audits. */
  #transfers = 0;
  #redisClients = 0;

  constructor(readonly plan: Plan) {}

  async run(audited: AuditedCluster): Promise<void> {
    const { cluster } = audited;
    const { audits = [] } = this.plan;
    if (audits.length === 0) return;
    using _ = countPages();
    const world = cluster.simulation!;
    const startMs = world.now();
    await using client = await audited.connect();
    for (let tries = 1; await openBank(client).catch(ifFailed) === null; tries++) {
      if (tries === OPENING_TRIES) return;
      await cluster.sleep(RETRY_MS);
    }
    for (const audit of audits) {
      // An export may wait for minutes for a fault that only the end of the history heals.
      if (world.now() > startMs + this.plan.forMs) return;
      await cluster.sleep(startMs + audit.atMs - world.now());
      await this.#audit(audit, audited, client);
    }
  }

  async #audit({ readers }: PlannedAudit, audited: AuditedCluster, writer: Client): Promise<void> {
    const { cluster } = audited;
    const world = cluster.simulation!;
    await using client = await audited.connect();
    const busyUntilMs = world.now() + BUSY_MS;
    const time = {
      now: () => world.now(),
      sleep: (ms: number) => cluster.sleep(ms + PAUSE_SHARE * Math.max(0, world.now() - busyUntilMs)),
    };
    const redis = this.#connectToRedis(audited);
    const tellers = new Tellers(Array(TELLERS).fill(writer), time, 1);
    const working = this.#clerks.work(writer, redis, time);
    await cluster.sleep(START_MS);
    await Promise.all(readers.map(async (name) => {
      do {
        await this.#read(name, audited, client, tellers.acknowledged);
        await cluster.sleep(1);
      } while (world.now() < busyUntilMs);
    }));
    this.#clerks.stop();
    await Promise.all([working, tellers.stop()]);
    this.#transfers += tellers.acknowledged;
    redis.close();
  }

  async #read(
    name: ReaderName,
    audited: AuditedCluster,
    client: Client,
    newTransfers: number,
  ): Promise<void> {
    const { isPlain, read } = READERS[name];
    const { n, r } = this.plan.quorum;
    const world = audited.cluster.simulation!;
    const { vaultTransfers, renames } = this.#clerks;
    const acknowledged = {
      transfers: this.#transfers + newTransfers,
      vaultTransfers,
      renames: new Map(renames),
    };
    const beganMs = world.now();
    const redis = this.#connectToRedis(audited);
    const statement = await read({ world, client, redis, connect: audited.connect }).catch(ifFailed);
    redis.close();
    if (statement === null || (isPlain && 2 * r <= n)) return void this.counts["unjudged audits"]++;
    this.counts[`judged ${name}`]++;
    const when = `${name} from ${beganMs.toFixed(1)} to ${world.now().toFixed(1)}`;
    for (const { checker, detail } of judgeStatement(statement, acknowledged)) {
      this.violations.push({ checker, detail: `${when}: ${detail}` });
    }
  }

  #connectToRedis({ cluster, addresses }: AuditedCluster) {
    return stringsOf(this.plan, cluster, addresses, FIRST_REDIS_CLIENT + this.#redisClients++)!;
  }
}

function ifFailed(error: unknown): null {
  if (error instanceof DenamoError) return null;
  throw error;
}
