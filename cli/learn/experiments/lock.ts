import { withDefault } from "../../common/flags.ts";
import { integer } from "../../common/kinds.ts";
import type { HeldLock } from "../../../net/client/lock.ts";
import { experiment } from "../lab/experiment.ts";
import { compare, type Person } from "../lab/lab.ts";

const REPORT = "report";
const LEASE_MS = 5_000;

/** Writes the report without checking a fencing token, so that every write is accepted. */
function writeBlindly(person: Person, text: string): Promise<boolean> {
  return person.change(REPORT, `writes ${text}`, () => text);
}

/** Writes the report with a fencing token. The write is rejected if the previous write had a higher token. */
function writeFenced(person: Person, text: string, { token }: HeldLock): Promise<boolean> {
  const tokenOf = (old: string | undefined) => Number(old?.split("#")[1] ?? 0);
  const next = `${text}#${token}`;
  return person.change(REPORT, `writes ${next}`, (old) => token < tokenOf(old) ? undefined : next);
}

export const lock = experiment({
  name: "lock",
  section: "Beyond the paper",
  question: "Ann holds a lock, and her program pauses. What happens when it wakes up?",
  flags: { pause: withDefault(integer(0, 60), 10, "Ann's pause in seconds; her lease is 5 seconds") },
  guess: {
    ask: ({ pause }) =>
      "A lock guards a report. Its lease lasts 5 s unless the holder renews it. Ann checks that she " +
      `holds the lock, and then her program pauses for ${pause} s. Bob asks for the lock, and writes ` +
      "the report if he gets it. Ann wakes up, and writes. What happens?",
    choices: [
      "Bob does not get the lock",
      "Bob writes, and Ann's write is refused",
      "Bob writes, and Ann overwrites it",
    ],
    column: 0,
    byDefault: 2,
  },
  idea: "A holder may die, so a lock ends when its lease is not renewed. But a holder that has only paused " +
    "wakes up, and still believes in its lock. A check before the write does not help, because the pause " +
    "may come right after the check. So each holder gets a higher number, the fencing token, and the " +
    "guarded data refuses a lower token than it has seen.",
  see: "Without the token, Ann's late write destroys Bob's. With the token, it is refused.",
  files: [
    ["net/client/lock.ts", "the lease, its renewal, and the token"],
    ["actors/dynamo/atomic/batch.ts", "when a compare-and-set matches"],
  ],
  exercise:
    "Try --pause 2: the lock alone is enough. Which lease would be long enough for every pause? And how " +
    "long would Bob then wait if Ann had died?",
  play: async ({ pause }, seed) => {
    const columns = [];
    const solutions = [["a lock alone", writeBlindly], ["a lock with a fencing token", writeFenced]] as const;
    for (const [title, write] of solutions) {
      const played = await compare(seed, [{ title }], async (lab) => {
        const [ann, bob] = [await lab.person("Ann", 0), await lab.person("Bob", 1)];
        const locks: { ann?: HeldLock | null; bob?: HeldLock | null } = {};
        await lab.step("Ann takes the lock, and writes a draft.", async () => {
          locks.ann = await ann.lock("lock:report", { ttlMs: LEASE_MS });
          await write(ann, "draft", locks.ann!);
        });
        await lab.step(
          `Ann checks that she has the lock. Then her program pauses for ${pause} s.`,
          async () => {
            locks.ann!.signal.throwIfAborted();
            lab.world.pauseNode("Ann");
            await lab.cluster.sleep(1_000 * pause);
          },
        );
        await lab.step("Bob asks for the lock. If he gets it, he writes his report.", async () => {
          locks.bob = await bob.lock("lock:report", { ttlMs: LEASE_MS, timeoutMs: 100 });
          if (locks.bob !== null) await write(bob, "Bob's", locks.bob);
        });
        let isWritten = false;
        await lab.step("Ann wakes up, and writes her report.", async () => {
          lab.world.resumeNode("Ann");
          await lab.cluster.sleep(500);
          isWritten = await write(ann, "Ann's", locks.ann!);
        });
        for (const held of Object.values(locks)) await held?.release();
        if (locks.bob === null) {
          return { isKept: true, choice: 0, text: "Ann still had the lock, so Bob did not get it." };
        }
        return isWritten
          ? { isKept: false, choice: 2, text: "Ann has overwritten Bob's report while Bob held the lock." }
          : {
            isKept: true,
            choice: 1,
            text: "Ann's write is refused, because its token is lower than Bob's.",
          };
      });
      columns.push(...played.columns);
    }
    return { columns };
  },
});
