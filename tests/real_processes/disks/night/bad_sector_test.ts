/**
 * Injects disk read errors into real nodes through an `LD_PRELOAD` library. A node must distinguish a bad sector from
 * an outage of the whole volume, and repairing the damaged table must not resurrect deleted keys.
 */

import { existsSync } from "node:fs";
import { encodeUtf8 } from "../../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { outputOf, Scratch, until } from "../../helpers/harness.ts";
import { canSlowDisk } from "../../helpers/slow_disk.ts";

/**
 * A library for LD_PRELOAD. One sector of the file that is linked as `bad` is unreadable, at the offset that is the
 * size of the file `offset`. While the file `outage` exists, all direct reads fail too, as if the volume were away and
 * the page cache had everything else.
 */
const LIBRARY = `
  #define _GNU_SOURCE
  #include <errno.h>
  #include <fcntl.h>
  #include <sys/stat.h>
  #include <sys/syscall.h>
  #include <unistd.h>
  ssize_t pread64(int file, void *into, size_t size, off64_t at) {
    struct stat own, bad, offset;
    int is_bad = !stat(DIRECTORY "/bad", &bad) && !fstat(file, &own) && own.st_ino == bad.st_ino &&
      !stat(DIRECTORY "/offset", &offset) && at < offset.st_size + 512 && at + size > offset.st_size;
    if (is_bad || (fcntl(file, F_GETFL) & O_DIRECT && !access(DIRECTORY "/outage", F_OK))) return errno = EIO, -1;
    return syscall(SYS_pread64, file, into, size, at);
  }
  ssize_t pread(int file, void *into, size_t size, off_t at) { return pread64(file, into, size, at); }`;

/** Builds the library in the directory `path`, and returns the variables that load it. */
async function buildLibrary(path: string): Promise<Record<string, string>> {
  Deno.writeTextFileSync(`${path}/bad.c`, LIBRARY);
  await outputOf(path, "cc", "-shared", "-fPIC", `-DDIRECTORY="${path}"`, "-o", "bad.so", "bad.c");
  return { LD_PRELOAD: `${path}/bad.so` };
}

function breakSector(path: string, file: string, position: number): void {
  Deno.writeFileSync(`${path}/offset`, new Uint8Array(position - position % 512));
  Deno.linkSync(file, `${path}/next`);
  Deno.renameSync(`${path}/next`, `${path}/bad`);
}

Deno.test(
  "a real node keeps an unreadable table while its volume fails, and repairs it once the volume answers",
  {
    ignore: !canSlowDisk(),
  },
  async () => {
    using scratch = new Scratch();
    const { path } = scratch;
    const flags = ["--partitions", "8", "--storage-reserve", "4"]; // a small reserve makes small tables
    await using fleet = await Fleet.start({ flags, variables: await buildLibrary(path) });
    const client = await fleet.door(0);
    const keys = Array.from({ length: 90 }, (_, n) => `key${n}`);
    const value = () => crypto.getRandomValues(new Uint8Array(25_000));
    for (const key of keys) await client.put(key, value(), { w: 3 });
    const store = `${fleet.directory(2)}/lsm`;
    const tables = () =>
      [...Deno.readDirSync(store)].map(({ name }) => name).filter((name) => name.endsWith(".sst"));
    await until("a table", () => tables().length > 0);
    await fleet.stop(2);
    const table = tables().sort()[0]!;
    breakSector(path, `${store}/${table}`, 204_800);
    Deno.writeTextFileSync(`${path}/outage`, "");
    await fleet.boot(2);
    await fleet.whole();
    const findsAll = async () => {
      const explain = (key: string) => client.admin("explain", { key: encodeUtf8(key), timeoutMs: 5_000 });
      for (const key of keys) {
        if ((await explain(key)).replicas.some(({ answer }) => answer !== "found")) {
          return false;
        }
      }
      return true;
    };
    assert(!await findsAll());
    const { damage, engine } = (await (await fleet.door(2)).admin("status", {})).store;
    assertEquals([damage, engine.damagedFiles, tables().includes(table)], [0, 0, true]);
    Deno.removeSync(`${path}/outage`);
    await until("the repair", async () => await findsAll() && !tables().includes(table));
    await fleet.whole(({ state }) => state === "serving");
    for (const key of keys) await client.compareAndSet(`new ${key}`, value());
  },
);

Deno.test(
  "on real nodes with a secret and a past, a bad sector revives no key, and a restart does not widen it",
  {
    ignore: !canSlowDisk(),
  },
  async (test) => {
    using scratch = new Scratch();
    await using fleet = await Fleet.start({
      maxNodes: 4,
      isSecured: true,
      variables: await buildLibrary(scratch.path),
    });
    const client = await fleet.door(1);
    const keysOf = (length: number, name: (n: number) => string) => Array.from({ length }, (_, n) => name(n));
    const deleted = keysOf(60, (n) => `{past}${n} deleted`);
    const storeOf = async (place: number) => (await fleet.status(place))!.store;
    const value = "x".repeat(10_000);
    /** Stops the first node, which flushes. Returns its newest table. */
    const writeTable = async (keys: readonly string[]) => {
      for (const key of keys) await client.put(key, value, { w: 3 });
      await fleet.stop(0);
      const store = `${fleet.directory(0)}/lsm`;
      const names = [...Deno.readDirSync(store)].map(({ name }) => name).filter((name) =>
        name.endsWith(".sst")
      );
      return `${store}/${names.sort().at(-1)}`;
    };
    const assertDeleted = async () => {
      for (const place of fleet.places) {
        await until("the end of the repair", async () => {
          const { state, alive, moves, store } = (await fleet.status(place))!;
          return state === "serving" && alive === 3 && moves === null &&
            store.incomplete + store.engine.damagedFiles === 0;
        });
      }
      for (const key of deleted) assertEquals((await client.get(key, { r: 3 })).values.length, 0, key);
    };
    const old = keysOf(100, (n) => `old ${n}`);
    await writeTable([...deleted, ...old]);
    await fleet.boot(0);
    await fleet.whole(({ state }) => state === "serving");
    for (const key of deleted) await client.delete(key, { w: 3 });
    await until("a round of collection", async () => (await storeOf(0)).tombstones.collected >= 60, 600_000);

    await test.step("under removal markers, while a dead member is replaced", async () => {
      const table = await writeTable(keysOf(30, (n) => `first ${n}`));
      await fleet.boot(0);
      await fleet.kill(2);
      await fleet.boot(3);
      await fleet.command(3, ["background", "--pause"]);
      await until("a member that is down", async () => (await fleet.status(1))!.alive === 2);
      await fleet.command(3, ["replace", fleet.address(2), "--known-cluster-node", fleet.address(1)]);
      breakSector(
        scratch.path,
        table,
        new TextDecoder("latin1").decode(Deno.readFileSync(table)).indexOf(" deleted"),
      );
      await until("the salvage", async () => {
        await client.admin("explain", { key: encodeUtf8(deleted[0]!), timeoutMs: 1_000 });
        return existsSync(`${table}.damaged`);
      });
      assert((await fleet.status(0))!.moves !== null);
      await fleet.command(3, ["background", "--resume"]);
      await assertDeleted();
    });

    await test.step("in the last page of a table, during a rolling restart", async () => {
      const table = await writeTable(keysOf(30, (n) => `second ${n}`));
      breakSector(scratch.path, table, Deno.statSync(table).size - 1);
      await fleet.stop(3);
      await fleet.boot(0);
      await until("a read", () => client.get(old[0]!).then(() => true, () => false));
      const reads = await Promise.allSettled(old.map((key) => client.get(key)));
      const failed = reads.filter(({ status }) => status === "rejected").length,
        { incomplete } = await storeOf(0);
      assert(
        failed <= 5 && incomplete <= 5,
        `${failed} reads fail, and ${incomplete} partitions are incomplete`,
      );
      await fleet.boot(3);
      await assertDeleted();
    });
  },
);
