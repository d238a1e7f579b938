/**
 * A program for Deno KV that transfers money, counts and lists, until it gets input. Then it prints a
 * {@link BankReport}. Its argument is its name.
 */

export const ACCOUNTS = 8;
export const BALANCE = 100;

/** How many calls of a kind have succeeded, and how many have an unknown outcome. */
type Tally = { done: number; unknown: number };
export type BankReport = Record<"transfers" | "sums" | "ownSums" | "ownUpdates" | "listings", Tally>;

async function transfer(kv: Deno.Kv): Promise<boolean> {
  const first = Math.floor(Math.random() * ACCOUNTS);
  const [from, to] = await kv.getMany<[number, number]>([
    ["accounts", first],
    ["accounts", (first + 3) % ACCOUNTS],
  ]);
  const commit = kv.atomic().check(from, to).set(from.key, from.value! - 1).set(to.key, to.value! + 1);
  return (await commit.sum(["transfers"], 1n).commit()).ok;
}

async function update(kv: Deno.Kv, key: Deno.KvKey): Promise<boolean> {
  const entry = await kv.get<number>(key);
  if ((await kv.atomic().check(entry).set(key, entry.value! + 1).commit()).ok) return true;
  throw new Error("the check of a key with one writer has failed");
}

async function audit(kv: Deno.Kv): Promise<boolean> {
  const balances = await Array.fromAsync(kv.list<number>({ prefix: ["accounts"] }), ({ value }) => value);
  if (balances.reduce((a, b) => a + b) === ACCOUNTS * BALANCE) return true;
  throw new Error(`a page shows a part of a transfer: ${balances}`);
}

if (import.meta.main) {
  const kv = await Deno.openKv();
  const name = Deno.args[0]!;
  let isOver = false;
  const calls: Record<keyof BankReport, () => Promise<boolean>> = {
    transfers: () => transfer(kv),
    sums: async () => (await kv.atomic().sum(["sums"], 1n).commit()).ok,
    ownSums: async () => (await kv.atomic().sum(["ownSums", name], 1n).sum([name], 1n).commit()).ok,
    ownUpdates: () => update(kv, ["ownUpdates", name]),
    listings: () => audit(kv),
  };
  const tallies = Object.entries(calls).map(async ([kind, call]) => {
    const tally: Tally = { done: 0, unknown: 0 };
    while (!isOver) {
      try {
        if (await call()) tally.done++;
      } catch (error) {
        if (!String(error).includes("the outcome of the commit is unknown")) throw error;
        tally.unknown++;
      }
    }
    return [kind, tally];
  });
  await Deno.stdin.read(new Uint8Array(1));
  isOver = true;
  const report = JSON.stringify(Object.fromEntries(await Promise.all(tallies)));
  await Deno.stdout.write(new TextEncoder().encode(`${report}\n`));
}
