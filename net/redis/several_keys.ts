/** The commands that take one step for each of several keys. Other clients may see a part of their steps. */

import { type Arguments, NO_SUCH_KEY, wrongArity } from "../../actors/datatypes/arguments.ts";
import { redisTypeOf } from "../../actors/datatypes/key_value.ts";
import { bulk, ReplyError } from "../../actors/datatypes/reply.ts";
import { decodeLatin1 } from "../../storage/util/bytes.ts";
import { gather } from "./gather.ts";
import type { RedisCommand } from "./resp_command.ts";
import type { Session } from "./session.ts";
import { change, distinct, inSteps, readAs, remove, watch, write } from "./store.ts";

const CHANGED_MEANWHILE =
  "ERR the key changed during the rename; its earlier value was copied, and it was not deleted";

const countTrue = (flags: readonly boolean[]) => flags.filter(Boolean).length;

const removeAll = inSteps(async (client, keys) =>
  countTrue(await gather(distinct(keys), (key) => remove(client, key)))
);

async function countAll(client: Session, keys: Arguments): Promise<number> {
  return countTrue(await gather(keys, (key) => readAs(client, key, (found) => found !== null)));
}

function getAll(client: Session, keys: Arguments): Promise<(Uint8Array | null)[]> {
  return gather(
    keys,
    (key) => readAs(client, key, (found) => found && redisTypeOf(found) === "string" ? found.value : null),
  );
}

const setAll = inSteps(async (client, words) => {
  if (words.length % 2 > 0) throw wrongArity("mset");
  const places = Array.from({ length: words.length / 2 }, (_, index) => 2 * index);
  // If a key is given twice, the last value counts.
  const last = new Map(places.map((at) => [decodeLatin1(words[at]!), at]));
  await gather([...last.values()], (at) => write(client, words[at]!, words[at + 1]!));
  return "OK";
});

/** Copies the value, and then deletes the version that was copied. A write that has come since stays. */
function renaming(replaces: boolean): RedisCommand["run"] {
  return inSteps(async (client, [from, to]) => {
    const { found, watched } = await watch(client, from!);
    if (found === null) throw new ReplyError(NO_SUCH_KEY);
    const copy = [bulk("copy"), from!, to!, ...(replaces ? [bulk("replace")] : [])];
    if (!(await change(client, to!, [copy], { inputs: [[from!, found]] })).isWritten && !replaces) return 0;
    const { replies } = await change(client, from!, [[bulk("del"), from!]], { watched });
    if (replies === null) throw new ReplyError(CHANGED_MEANWHILE);
    return replaces ? "OK" : 1;
  });
}

export const SEVERAL_KEYS: Readonly<Record<string, RedisCommand["run"]>> = {
  del: removeAll,
  unlink: removeAll,
  exists: countAll,
  touch: countAll,
  mget: getAll,
  mset: setAll,
  rename: renaming(true),
  renamenx: renaming(false),
  copy: async (client, [from, to, ...options]) => {
    const inputs = [[from!, await readAs(client, from!, (found) => found)] as const];
    return (await change(client, to!, [[bulk("copy"), from!, to!, ...options]], { inputs })).replies![0]!;
  },
};
