/** Tests changes of the secret (`actors/admin/secret_change.ts`) on three members with simulated disks and time. */

import { assert, assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { DiskError } from "../../storage/env/environment.ts";
import { sleep } from "../../storage/env/sleep.ts";
import { makeDurableDirectory, writeAll } from "../../storage/engine/files.ts";
import { decodeUtf8, encodeUtf8 } from "../../storage/util/bytes.ts";
import { changeSecret, type SecretHolder } from "../admin/secret_change.ts";
import type { SecretStep } from "../admin_rules/secrets.ts";
import { Simulation } from "../../storage/env/simulated/simulation.ts";
import { writeFile } from "./directories.ts";
import { SecretFile } from "./secret_file.ts";

const OLD = "Zq4vT8mKx1RbN7cWy3HdF6sLp0GaJ9eUo2XiC5nB";
const NEW = "h7Ys2PwE9kDu4MzA1rVf6TjQ0xLc8NgB3oSi5KmW";
const OTHER = "Pz5uE0wNk8TbQ3rXh6LmV9cJy2GdS7aF";
const STEPS = ["add", "use", "finish"] as const;
const PATH = "etc/secret";

const nameOf = (secret: string) => ({ [OLD]: "old", [NEW]: "new", [OTHER]: "other" })[secret] ?? "damaged";

async function begin(seed = 1) {
  const world = new Simulation({ seed });
  const { clock, random } = world.environment("operator");
  const ids = ["a", "b", "c"];
  const away = new Set<string>();
  /** The members that do not read their changed files. */
  const stale = new Set<string>();
  const files = new Map<string, SecretFile>();
  const start = (id: string) => files.set(id, new SecretFile(world.environment(id).disk, PATH));
  const install = async (id: string, text = OLD) => {
    const { disk } = start(id).get(id)!;
    await makeDurableDirectory(disk, "etc");
    await writeFile(disk, PATH, (file) => writeAll(file, [encodeUtf8(text)], 0));
  };
  for (const id of ids) await world.complete(install(id));
  const read = (id: string) =>
    decodeUtf8(world.disk(id).snapshot().get(PATH)!).trim().split("\n").map(nameOf);
  const travel = () => sleep(clock, random.integer(20));
  const holder = (id: string): SecretHolder => ({
    id,
    address: `${id}:1`,
    names: () => travel().then(() => away.has(id) ? null : stale.has(id) ? ["old"] : read(id)),
    save: (step) => travel().then(() => away.has(id) ? undefined : files.get(id)!.save(step)),
  });
  const own = { names: () => read("a"), nameOf: (secret: string) => Promise.resolve(nameOf(secret)) };
  const run = (step: SecretStep["step"], secret = NEW) =>
    changeSecret(own, () => Promise.resolve(ids.map(holder)), clock, { step, secret });
  return {
    ...{ world, ids, away, stale, files, start, install, read, run, travel },
    /** Returns `ok`, or the code and the message of the refusal. */
    async take(step: SecretStep["step"], secret = NEW) {
      const outcome = await world.complete(run(step, secret));
      assert(![OLD, NEW].some((secret) => JSON.stringify(outcome).includes(secret)));
      return outcome.ok ? "ok" : `${outcome.code}: ${outcome.message}`;
    },
    state: () => ids.map((id) => read(id).join("+")).join(" "),
  };
}

Deno.test("secret: the steps work only in their order, may be repeated, and survive power cuts", async () => {
  const { world, ids, start, take, state } = await begin();
  for (const [index, expected] of ["old+new", "new+old", "new"].entries()) {
    const before = state();
    for (const later of STEPS.slice(index + 1)) assertMatch(await take(later), /^too-early: .*a:1, b:1, c:1/);
    assertEquals(state(), before);
    assertEquals(await take(STEPS[index]!), "ok");
    for (const id of ids) {
      world.crashNode(id);
      start(id);
    }
    for (const done of STEPS.slice(0, index + 1)) assertEquals(await take(done), "ok");
    assertEquals(state(), `${expected} ${expected} ${expected}`);
  }
});

Deno.test("secret: no step begins while a member is away, or while it is behind after its return", async () => {
  const { world, away, install, take, state } = await begin();
  for (const step of STEPS) {
    const before = state();
    away.add("c");
    assertMatch(await take(step), /^unreachable: no answer from c:1/);
    assertEquals(state(), before);
    away.clear();
    if (step !== "finish") assertEquals(await take(step), "ok");
  }
  await world.complete(install("c"));
  assertMatch(await take("finish"), /^too-early: the previous step is missing on c:1;/);
  assertEquals(state(), "new+old new+old old");
  for (const step of STEPS) assertEquals(await take(step), "ok");
  assertEquals(state(), "new new new");
});

Deno.test("secret: a step counts only when the member has read its file", async () => {
  const { stale, take } = await begin();
  stale.add("b");
  assertMatch(await take("add"), /^timeout: no confirmation from b:1;/);
  assertMatch(await take("use"), /^too-early/);
});

Deno.test("secret: a step stops if a member joins meanwhile", async () => {
  const { world, ids, install, take, state } = await begin();
  await world.complete(install("d"));
  await take("add");
  await take("use");
  world.disk("a").beforeEach = () => void (ids.length === 3 && ids.push("d"));
  assertMatch(await take("finish"), /^busy: d:1 has just joined/);
  assertEquals(state(), "new new+old new+old old");
});

Deno.test("secret: a full disk stops a step with a clear error, and the step can be repeated", async () => {
  const { world, take, state } = await begin();
  world.disk("b").faults.capacityBytes = OLD.length + 10;
  assertMatch(
    await take("add"),
    /^not-saved: b:1: etc\/secret cannot be replaced \(.*(full|space).*repeat/,
  );
  assertEquals(state(), "old+new old old");
  assertMatch(await take("use"), /^too-early/);
  world.disk("b").faults.capacityBytes = Infinity;
  for (const step of STEPS) assertEquals(await take(step), "ok");
});

Deno.test("secret: a failure and a power cut at any disk call leave the old or the new file", async () => {
  for (let calls = 0, isDone = false; !isDone; calls++) {
    const { world, take, read } = await begin(calls);
    let left = calls;
    world.disk("a").beforeEach = (_, path) => {
      if (left-- === 0) throw new DiskError("io", path, "planted");
    };
    await take("add");
    isDone = left >= 0;
    world.disk("a").beforeEach = null;
    world.crashNode("a");
    assertMatch(read("a").join("+"), /^old(\+new)?$/);
  }
});

Deno.test("secret: a node without a file, or with a damaged one, refuses a step", async () => {
  const { world, files, install, take } = await begin();
  await world.complete(install("a", OLD.slice(0, 9)));
  assertMatch(await take("add"), /^not-saved: a:1: .* is not a list of secrets/);
  files.set("a", new SecretFile(files.get("a")!.disk, undefined));
  assertMatch(await take("add"), /^not-saved: a:1: this node has no secret file/);
});

Deno.test("secret: if two operators change to different secrets at once, all members keep one in common", async () => {
  for (let seed = 0; seed < 100; seed++) {
    const { world, ids, read, run, state, travel } = await begin(seed);
    await world.complete(
      Promise.all([NEW, OTHER].map(async (secret) => {
        for (const step of STEPS) {
          await travel();
          await run(step, secret);
          assert(read("a").some((name) => ids.every((id) => read(id).includes(name))), `${seed}: ${state()}`);
        }
      })),
      200_000,
    );
  }
});

Deno.test("secret: a member refuses a late step of a change that another change has overtaken", async () => {
  const { world, files, take, state } = await begin();
  for (const step of STEPS) await take(step);
  for (const step of ["use", "finish"] as const) {
    assertMatch(
      (await world.complete(files.get("b")!.save({ step, secret: OTHER })))!,
      /another secret rotation/,
    );
  }
  assertEquals(state(), "new new new");
});

Deno.test("secret: two nodes that share a file do not write it at the same time", async () => {
  const { world, files, read } = await begin();
  const first = files.get("a")!, second = new SecretFile(first.disk, PATH);
  const addBoth = () =>
    world.complete(
      Promise.all([first.save({ step: "add", secret: NEW }), second.save({ step: "add", secret: OTHER })]),
    );
  const [saved, refused] = await addBoth();
  assertEquals([saved, read("a")], [null, ["old", "new"]]);
  assertMatch(refused!, /lock/);
  assertEquals([await addBoth(), read("a")], [[null, null], ["old", "new", "other"]]);
});

Deno.test("secret: a lock file and a temporary file that belong to root do not stop a change", async () => {
  const { world, files, take } = await begin();
  const foreign = new Set([`${PATH}.lock`, `${PATH}.tmp`]);
  for (const path of foreign) files.get("b")!.disk.open(path, { write: true, create: true }).close();
  world.disk("b").beforeEach = (call, path) => {
    if (call === "remove") foreign.delete(path);
    const opens = call === "open" || call === "lock";
    if (opens && foreign.has(path)) throw new DiskError("denied", path, "planted");
  };
  for (const step of STEPS) assertEquals(await take(step), "ok");
});
