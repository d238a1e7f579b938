/** Starts the programs in `examples/` as a reader would, and plants mistakes in them that their tests must find. */

import { fileURLToPath } from "node:url";
import { assert, assertEquals, assertMatch } from "../storage/util/testing/assert.ts";
import { IS_DAY } from "./day.ts";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
const EXAMPLES = `${ROOT}tests/examples`;

function start(...args: string[]): Deno.ChildProcess {
  const env = { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", PORT: "0" };
  return new Deno.Command(Deno.execPath(), { args, cwd: ROOT, env, stdout: "piped", stderr: "piped" })
    .spawn();
}

async function run(...args: string[]): Promise<{ code: number; text: string }> {
  const { code, stdout, stderr } = await start(...args).output();
  return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

Deno.test("the examples of the job and of the faults run as programs", async () => {
  const job = await run("run", "-A", "tests/examples/job.ts");
  assertEquals(job.code, 0, job.text);
  assertMatch(job.text, /^(\w+) does the work\n(\w+ gets the report by \1\n){3}/);
  const faults = await run("run", "-A", "tests/examples/faults.ts", "7");
  assertEquals(faults.code, 0, faults.text);
  assertMatch(faults.text, /^\d+ ms: .*The cart is right/s);
});

Deno.test("the example of the shop runs as a program, and ends at Ctrl-C", async () => {
  await using shop = start("run", "-A", "tests/examples/shop.ts");
  let said = "";
  let url: string | undefined;
  for await (const text of shop.stderr.pipeThrough(new TextDecoderStream())) {
    url = /Listening on (\S+)\s/.exec(said += text)?.[1];
    if (url !== undefined) break;
  }
  assert(url !== undefined, said);
  assertEquals((await fetch(`${url}carts/ann/1`, { method: "PUT", body: "book" })).status, 204);
  shop.kill("SIGINT");
  await shop.stdout.cancel();
  assertEquals((await shop.status).code, 0);
});

Deno.test("the manual shows the very recipes that the examples test", () => {
  for (const name of ["orders", "board", "rooms", "clear", "users", "votes", "rate_limit"]) {
    const code = Deno.readTextFileSync(`${EXAMPLES}/${name}.ts`).split('"@denamo/denamo/client";')[1]!;
    assert(Deno.readTextFileSync(`${ROOT}cli/docs/develop/recipes.md`).includes(code), name);
  }
});

/** Each mistake replaces the text `right` in a file. Then the tests of the example `test` must fail with `error`. */
const MISTAKES = [
  {
    title: "a generator around the watch sees that its visitor has left only at the next change",
    file: "carts.ts",
    right: "from(client.watch<Cart>(`cart:${user}`))",
    wrong: "from((async function* () { yield* client.watch(`cart:${user}`); })())",
    test: "shop",
    error: /each visitor must have one watch, until leaving/,
  },
  {
    title: "the rate limit fails whenever its counter does",
    file: "rate_limit.ts",
    right: "error.isTemporary",
    wrong: "false",
    test: "rate_limit",
    error: /the rate limit must not fail an addition/,
  },
  {
    title: "a merge keeps only one cart",
    file: "carts.ts",
    right: "carts.flatMap(",
    wrong: "carts.slice(0, 1).flatMap(",
    test: "faults",
    error: /seed \d: line \w+ (is lost|was removed).*\nFaults before this error/,
  },
  {
    title: "a cart forgets its removed lines, like the cart of the paper",
    file: "carts.ts",
    right: "merge([{ [line]: item }, cart])",
    wrong: "({ ...cart, [line]: item ?? undefined })",
    test: "faults",
    error: /seed \d: line \w+ was removed, and is back/,
  },
  {
    title: "a worker trusts its lock, and records its result without a condition",
    file: "job.ts",
    right: "await client.compareAndSet<string>(`result:${job}`, result)",
    wrong: "{ isWritten: await client.set(`result:${job}`, result) }",
    test: "job",
    error: /all workers must get the same result/,
  },
  {
    title: "a user who moves keeps the old entry",
    file: "users.ts",
    right: "old !== undefined",
    wrong: "false",
    test: "users",
    error: /the index must match the values/,
  },
  {
    title: "a move reads the user outside its transaction",
    file: "users.ts",
    right: "tx.get<User>",
    wrong: "client.get<User>",
    test: "users",
    error: /the index must match the values/,
  },
  {
    title: "all orders of a user share one cart",
    file: "orders.ts",
    right: "`cart:${user}:${number}`",
    wrong: "`cart:${user}`",
    test: "orders",
    error: /exactly the items that were not bought/,
  },
  {
    title: "a worker claims a task that another one has",
    file: "board.ts",
    right: " && task.worker === undefined",
    wrong: "",
    test: "board",
    error: /each task must have one worker/,
  },
  {
    title: "a vote is checked in one call, and recorded in another",
    file: "votes.ts",
    right: "await client.atomic().check({ key, context: null })",
    wrong: `if ((await client.get(key, { linearizable: true })).exists) return;
      await client.atomic()`,
    test: "votes",
    error: /each user must count once/,
  },
  {
    title: "the name of a room is not escaped",
    file: "rooms.ts",
    right: "encodeURIComponent(room)",
    wrong: "room",
    test: "rooms",
    error: /names must not share keys/,
  },
  {
    title: "clear follows a writer beyond the first key",
    file: "clear.ts",
    right: "from: first.key, ",
    wrong: "",
    test: "rooms",
    error: /clear must end/,
  },
  {
    title: "clear deletes without the listed contexts",
    file: "clear.ts",
    right: "delete(key, { context })",
    wrong: "delete(key)",
    test: "rooms",
    error: /a later write must stay/,
  },
];

for (const { title, file, right, wrong, test, error } of IS_DAY ? [] : MISTAKES) {
  Deno.test(`planted bug is caught by the test of its example: ${title}`, async () => {
    const folder = Deno.makeTempDirSync();
    try {
      for (const { name } of Deno.readDirSync(EXAMPLES)) {
        const text = Deno.readTextFileSync(`${EXAMPLES}/${name}`);
        assert(name !== file || text.includes(right), `${file} no longer has the text ${right}`);
        Deno.writeTextFileSync(`${folder}/${name}`, name === file ? text.replace(right, wrong) : text);
      }
      const options = ["-A", "--no-check", "--fail-fast", "--config", "deno.json"];
      const { code, text } = await run("test", ...options, `${folder}/${test}_test.ts`);
      assertMatch(text, error);
      assertEquals(code, 1);
    } finally {
      Deno.removeSync(folder, { recursive: true });
    }
  });
}
