/**
 * Runs a MULTI key by key, without isolation (`splitting.ts` says when), and builds the reply to EXEC.
 *
 * All commands on one key are still one step (`plan.ts`), so a node that dies in `MSET a b; EXPIRE a; EXPIRE b` leaves
 * no key without its expiry. A step runs at the position of its last command, so a final `DEL lock` still comes last.
 * A command that cannot be divided, such as DBSIZE, runs on its own between the steps before it and those after it. If
 * a step fails as a whole, no further step begins.
 *
 * A client that receives nothing for a few seconds times out, and often resends its transaction. But most clients
 * restart their timeout whenever bytes arrive. So a long transaction streams its reply: it sends each element of the
 * array as soon as that element and all earlier ones are ready. The array header is sent only with the first element,
 * so until then EXEC can still fail as a whole. Afterwards every element must follow, or the connection must close.
 */

import { UNCOUNTED_BYTES } from "../../../actors/kv/kv.ts";
import type { MemoryReservation } from "../../../actors/runtime/memory_budget.ts";
import type { ControlClient } from "../client/control_client.ts";
import { gather, MAX_KEYS, replyBytesOf } from "../client/gather.ts";
import { forEachInSlices } from "../client/scheduling.ts";
import { word } from "../datatypes/arguments.ts";
import { bulk, EncodedReply, type RedisReply, ReplyError } from "../datatypes/reply.ts";
import { withoutRetry } from "../protocol/retry_errors.ts";
import { isBulk } from "./bulk_load.ts";
import { runKeyStep } from "./key_by_key.ts";
import { type Fragment, isDivisible, joinReplies, type KeyCommand, type KeyStep, planSteps } from "./plan.ts";
import { type QueuedCommand, runSingly } from "./queued_commands.ts";
import { invitesRetry, RequestFailed, takeMemory } from "./store.ts";

/** An empty placeholder that stands in the pipeline for a reply that has already been streamed to the client. */
export const ALREADY_SENT = new EncodedReply(new Uint8Array(0));

const HAS_FAILED = "another command of the transaction has failed";
const NOT_RUN = new ReplyError(`ERR not run, because ${HAS_FAILED}`);
const PARTLY_RUN = new ReplyError(`ERR the command was run for only some of its keys, because ${HAS_FAILED}`);

/**
 * A transaction starts streaming its reply after running this long, or immediately if it has more than {@link MAX_KEYS}
 * steps.
 */
const STREAM_AFTER_MS = 500;

export class SplitTransaction {
  /** From this time on, the reply is streamed. */
  #streamAt: number;
  /** The memory reserved for the transaction, excluding its replies. */
  readonly #commandBytes: number;
  /** The fragments of the commands that run in steps. */
  readonly #fragments = new Map<KeyCommand | null, readonly Fragment[]>();
  /** The commands whose request to the cluster failed. */
  readonly #failed = new Set<QueuedCommand | KeyCommand | null>();
  /** The failure that stopped the transaction. If there are several, one with an unknown outcome takes precedence. */
  #failure: RequestFailed | null = null;
  /** Whether any command that may have side effects has run, as opposed to one that only reads keys. */
  #hasEffects = false;
  #stepCount = 0;
  /** How many elements of the streamed reply have been sent so far. */
  #sentCount = 0;
  /** How many fragments of the next command to be answered are known to have completed. */
  #readyFragmentCount = 0;

  constructor(readonly client: ControlClient, readonly commands: readonly QueuedCommand[]) {
    this.#commandBytes = this.#hold.sizeBytes;
    this.#streamAt = client.server.environment.clock.now() + STREAM_AFTER_MS;
  }

  /** Returns the reply to EXEC, or {@link ALREADY_SENT}. */
  async run(): Promise<RedisReply> {
    try {
      const part: QueuedCommand[] = [];
      await forEachInSlices(this.client, this.commands, (queued) => {
        part.push(queued);
        const { data, call } = queued;
        const seesOtherKeys = call.command.usesAllKeys || (data?.keys.length && !isDivisible(data));
        return seesOtherKeys ? this.#runPart(part.splice(0)) : undefined;
      });
      await this.#runPart(part);
      return this.#finish();
    } catch (error) {
      // Once streaming has begun, close the connection: the client would mistake an error for the next array element.
      if (this.#sentCount > 0) this.client.close();
      throw error;
    }
  }

  // --- running ----------------------------------------------------------------------------------------------

  get #hold(): MemoryReservation {
    return this.client.reservationOf(this.commands[0]?.call.keys[0]);
  }

  /** Runs the steps of some commands, and then the commands that are in no step. */
  async #runPart(part: readonly QueuedCommand[]): Promise<void> {
    const { client } = this;
    const plan = await planSteps(client, part.flatMap(({ data }) => data && isDivisible(data) ? [data] : []));
    for (const [command, fragments] of plan.fragments) this.#fragments.set(command, fragments);
    this.#stepCount += plan.steps.length;
    if (this.#stepCount > MAX_KEYS) {
      this.#streamAt = 0;
      client.watchForHangUp();
    }
    for (const steps of await groupInRounds(client, plan.steps)) {
      await gather(steps, (step) => this.#runStep(step));
    }
    for (
      const queued of part.filter(({ data, reply }) => reply === undefined && !plan.fragments.has(data!))
    ) {
      const { command, keys } = queued.call;
      await this.#attempt([queued], command.isWrite || keys.length === 0, async () => {
        queued.reply = await runSingly(client, queued.call);
      });
      await this.#attempt([], false, () => takeMemory(this.#hold, replyBytesOf(queued.reply)));
      this.#sendReady();
    }
  }

  async #runStep(step: KeyStep): Promise<void> {
    const commands = step.fragments.map(({ of }) => of);
    await this.#attempt(
      commands,
      commands.some(({ command }) => command.isWrite),
      () => runKeyStep(this.client, step),
    );
    this.#sendReady();
  }

  /** Calls `run` to execute `commands`, unless a failed request to the cluster has stopped the transaction. */
  async #attempt(
    commands: readonly (QueuedCommand | KeyCommand)[],
    hasEffect: boolean | undefined,
    run: () => Promise<void>,
  ): Promise<void> {
    if (this.#sentCount > 0) await this.client.whenRead(() => {});
    if (this.#failure !== null) return;
    try {
      await run();
      this.#hasEffects ||= hasEffect === true;
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      if (this.#failure === null || !error.failure.definite) this.#failure = error;
      for (const command of commands) this.#failed.add(command);
    }
  }

  // --- replying ---------------------------------------------------------------------------------------------

  #finish(): RedisReply {
    if (this.#sentCount > 0) {
      while (this.#sentCount < this.commands.length) this.#sendNext();
      return ALREADY_SENT;
    }
    if (this.#failure !== null && !this.#hasEffects) return this.#failure;
    return this.commands.map((queued) => this.#replyTo(queued));
  }

  #sendReady(): void {
    if (this.#failure !== null || !this.#mayStream()) return;
    // Do not stream in a stale session: it may be withholding the replies to earlier commands.
    if (this.client.isStale()) return this.client.onStale();
    while (this.#isNextReady()) this.#sendNext();
  }

  #mayStream(): boolean {
    const { environment, subscriptions } = this.client.server;
    if (environment.clock.now() < this.#streamAt) return false;
    // Do not stream to a subscriber, because published messages could land between the array's elements.
    return this.client.isNext(this.#hold) && subscriptions.countOf(this.client) === 0;
  }

  #isNextReady(): boolean {
    const queued = this.commands[this.#sentCount];
    if (queued === undefined) return false;
    const fragments = this.#fragments.get(queued.data);
    if (fragments === undefined) return queued.reply !== undefined;
    while (fragments[this.#readyFragmentCount]?.reply !== undefined) this.#readyFragmentCount++;
    return this.#readyFragmentCount === fragments.length;
  }

  #sendNext(): void {
    const queued = this.commands[this.#sentCount]!;
    if (this.#sentCount === 0) this.client.sendPart(new EncodedReply(bulk(`*${this.commands.length}\r\n`)));
    this.#sentCount++;
    this.#readyFragmentCount = 0;
    this.client.runner.sendElement(queued.call, this.#replyTo(queued));
    this.#release(queued);
  }

  /** Releases a command's reply and its memory once it is streamed. Its bytes now count as unread output. */
  #release(queued: QueuedCommand): void {
    const hold = this.#hold;
    for (const answered of this.#fragments.get(queued.data) ?? [queued]) {
      const sizeBytes = replyBytesOf(answered.reply);
      if (sizeBytes > UNCOUNTED_BYTES) hold.resize(Math.max(this.#commandBytes, hold.sizeBytes - sizeBytes));
      answered.reply = ALREADY_SENT;
    }
  }

  #replyTo(queued: QueuedCommand): RedisReply {
    if (queued.reply !== undefined) return withoutRetry(queued.reply);
    const fragments = this.#fragments.get(queued.data);
    const answeredCount = fragments?.filter(({ reply }) => reply !== undefined).length ?? 0;
    if (answeredCount === fragments?.length) return joinReplies(fragments);
    const failure = this.#failure;
    const hasFailed = this.#failed.has(queued) || this.#failed.has(queued.data);
    if (failure === null || !hasFailed) return answeredCount > 0 ? PARTLY_RUN : NOT_RUN;
    const isInDoubt = answeredCount > 0 || invitesRetry(failure.failure);
    if (isInDoubt) return new RequestFailed(failure.failure, true);
    // The failure's message may claim that nothing was changed, so add that other steps have run.
    return failure.mayHaveWritten
      ? failure
      : new ReplyError(`${failure.message} (other parts of the transaction have run)`);
  }
}

/**
 * Groups steps into rounds. The rounds run in sequence, and the steps of one round run concurrently. Consecutive steps
 * share a round if they all come from the same MSET, or end with the same command. In a bulk load (`bulk_load.ts`) it
 * is enough that their commands have the same names, unless `resp.ordered` is true. A transaction is known as a whole,
 * so only its own last steps stay in order, and not those of each run.
 */
async function groupInRounds(client: ControlClient, steps: readonly KeyStep[]): Promise<KeyStep[][]> {
  const allowsBulk = client.server.options.isOrdered !== true;
  const nameOf = ({ words }: KeyCommand): string => word(words[0]);
  const rounds: KeyStep[][] = [];
  let shared = new Set<KeyCommand | string>();
  await forEachInSlices(client, steps, (step, index) => {
    const commands = step.fragments.map(({ of }) => of);
    const own = new Set<KeyCommand | string>(commands.filter((command) => nameOf(command) === "mset"));
    own.add(commands.at(-1)!);
    if (allowsBulk && isBulk(steps.length - 1 - index, false)) {
      own.add([...new Set(commands.map(nameOf))].join());
    }
    shared = shared.intersection(own);
    if (shared.size === 0) {
      rounds.push([]);
      shared = own;
    }
    rounds.at(-1)!.push(step);
  });
  return rounds;
}
