/**
 * Redis's commands as pure functions: a key is one value, and a step turns it into a new value and replies.
 *
 * The problem: six clients add the same member to a set, and exactly one must be told that it is new. Another client
 * gives the set a time to live at the same moment, and that must hold for all members.
 *
 * The naive attempt: store each member as an object of its own, so that a change writes little. But then nothing holds
 * the key together. Its type, its size and its time to live are spread over objects that change one by one.
 *
 * The idea: store the collection as one value, as Aerospike stores a record and DynamoDB an item. Each command is then
 * a function of that value. A step is one command, or all commands of a `MULTI` or a script. A step that may write runs
 * at the key's leader, as one atomic change (`actors/dynamo/atomic/leader.ts`). A step that only reads runs at the
 * Redis port, on the result of a linearizable read, and so does one that needs several keys at once, within a
 * transaction (`../keys/atomic_run.ts`). All use the same functions, and those functions know nothing about replicas.
 *
 * The price: a write stores the whole value, so a collection has at most 8 MiB. And a node serves nobody else during a
 * step. So the work of its commands, scripts and replies is charged to one meter, the `KeySpace`, which aborts the step
 * at `LIMITS.stepWork`. `tests/budgets/counted_work_test.ts` detects commands that fail to charge their work.
 */

import { decodeLatin1 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { Slab } from "../../../storage/util/slab.ts";
import { type Arguments, word, wrongArity } from "./arguments.ts";
import { BIT_COMMANDS } from "./bit_commands.ts";
import { type DataCommand, type DataCommands, fitsArity, keysOf, roleOf } from "./command.ts";
import type { WorkMeter } from "../../../storage/collections/entries.ts";
import { EXPIRY_COMMANDS } from "./expiry_commands.ts";
import { GENERIC_COMMANDS } from "./generic_commands.ts";
import { GEO_COMMANDS } from "./geo_commands.ts";
import { HASH_COMMANDS } from "./hash_commands.ts";
import { HYPERLOGLOG_COMMANDS } from "./hyperloglog.ts";
import { type KeySpace, StepAborted, type StepGuard } from "./key_space.ts";
import { LIST_COMMANDS } from "./list_commands.ts";
import { type Double, type RedisReply, ReplyError, ReplyWriter } from "./reply.ts";
import { SCRIPT_COMMANDS } from "./script_commands.ts";
import { SET_COMMANDS } from "./set_commands.ts";
import { SORT_COMMANDS } from "./sort_commands.ts";
import { SORTED_SET_COMMANDS } from "./sorted_set_commands.ts";
import { SORTED_SET_OPERATIONS } from "./sorted_set_operations.ts";
import { STRING_COMMANDS } from "./string_commands.ts";
import { LCS } from "./subsequence.ts";

/** The commands, in the groups of Redis's documentation. */
export const DATA_GROUPS = {
  string: { ...STRING_COMMANDS, lcs: LCS },
  bitmap: BIT_COMMANDS,
  hyperloglog: HYPERLOGLOG_COMMANDS,
  hash: HASH_COMMANDS,
  set: SET_COMMANDS,
  "sorted-set": { ...SORTED_SET_COMMANDS, ...SORTED_SET_OPERATIONS },
  list: LIST_COMMANDS,
  geo: GEO_COMMANDS,
  generic: { ...GENERIC_COMMANDS, ...EXPIRY_COMMANDS, ...SORT_COMMANDS },
  scripting: SCRIPT_COMMANDS,
} as const satisfies Record<string, DataCommands>;

/** The fixed work units charged per command, in addition to those for its arguments and the members that it visits. */
const COMMAND_UNITS = 64;
/** The work units charged for decoding an argument and parsing it as a keyword or a number. */
const ARGUMENT_UNITS = 16;
/** The work units charged for an error reply, which is expensive because creating it captures a stack trace. */
const ERROR_UNITS = 600;

const COMMANDS = new Map(Object.values(DATA_GROUPS).flatMap((group) => Object.entries(group)));

/** Returns the command whose name is the first of `words`; undefined if there is none. */
export function findDataCommand(words: Arguments): DataCommand | undefined {
  return COMMANDS.get(word(words[0]));
}

/**
 * Runs one command, whose name is the first of `words`. If the command fails, its error is returned as the reply.
 *
 * @throws {StepAborted} if the whole step must not take effect
 */
export function runCommand(space: KeySpace, words: Arguments): RedisReply {
  const command = findDataCommand(words);
  if (command === undefined) return new ReplyError(`ERR unknown command '${word(words[0])}'`);
  if (!fitsArity(command, words)) return wrongArity(word(words[0]));
  if (command.isWrite && !space.setting.mayWrite) {
    return new ReplyError("NOPERM this user may not write this key");
  }
  space.spend(words.reduce((units, { length }) => units + ARGUMENT_UNITS + length / 32, COMMAND_UNITS));
  let reply: RedisReply;
  try {
    if (space.setting.guard !== undefined) guardKeys(space, space.setting.guard, command, words);
    reply = command.run(space, words.slice(1));
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error;
    reply = error;
  }
  space.settle();
  return reply;
}

/** Checks a command's keys, and notes which it may write. A script's keys are checked when it uses them. */
function guardKeys(space: KeySpace, guard: StepGuard, command: DataCommand, words: Arguments): void {
  const targets = new Set<string>();
  for (const [index, name] of command.isScript ? [] : keysOf(command, words).entries()) {
    const role = roleOf(command, index);
    guard.checkKey(name, role);
    if (role === "write") targets.add(decodeLatin1(name));
  }
  space.targets = targets;
}

/**
 * Runs commands one after the other. Returns the reply to each, encoded in the given protocol version. With
 * `mayEndEarly`, the step may run and answer only the first few commands, but always at least one.
 *
 * @throws {StepAborted} if none of the commands may take effect
 */
export function runStep(space: KeySpace, calls: readonly Arguments[], protocol: 2 | 3): Uint8Array[] {
  const writer = new StepWriter(space);
  writer.protocol = protocol;
  const workAtStart = space.workLeft;
  const ends: number[] = [];
  for (const words of calls) {
    space.position = ends.length;
    space.database = space.setting.databases?.[ends.length] ?? 0;
    // Encode each reply immediately, because the next command may modify the bytes that the reply refers to.
    writer.write(runCommand(space, words));
    ends.push(writer.length);
    const work = workAtStart - space.workLeft;
    if (space.setting.mayEndEarly && work >= LIMITS.sliceWork) break;
  }
  const { result } = writer;
  return ends.map((end, index) => result.subarray(ends[index - 1] ?? 0, end));
}

const USUAL_REPLY_BYTES = 64;
const slab = new Slab(4 * 1024, USUAL_REPLY_BYTES);

/** Encodes the replies of a step, and charges the work to the step. Aborts the step if the replies get too large. */
export class StepWriter extends ReplyWriter {
  constructor(readonly meter: WorkMeter) {
    super(slab.take(USUAL_REPLY_BYTES));
  }

  override write(reply: RedisReply): void {
    this.meter.spend(reply instanceof ReplyError ? ERROR_UNITS + reply.message.length : 6);
    super.write(reply);
  }

  override part(bytes: Uint8Array, from: number, to: number): void {
    this.meter.spend(2);
    super.part(bytes, from, to);
  }

  override double(reply: Double, isBulk?: boolean): void {
    this.meter.spend(Number.isSafeInteger(reply.value) ? 6 : 11);
    super.double(reply, isBulk);
  }

  protected override grow(sizeBytes: number): void {
    const neededBytes = this.length + sizeBytes;
    if (neededBytes > LIMITS.stepBytes) {
      const message =
        `the reply has more than ${LIMITS.stepBytes} bytes; nothing was changed. Request less data at once`;
      throw new StepAborted("too-much-memory", message);
    }
    // Leave two extra bytes, so that the CRLF after a large value does not double the buffer again.
    const targetBytes = Math.min(Math.max(neededBytes + 2, 2 * this.target.length), LIMITS.stepBytes);
    this.meter.spend(targetBytes / 48);
    const { result } = this;
    this.target = new Uint8Array(targetBytes);
    this.target.set(result);
  }
}
