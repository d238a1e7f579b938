import { encodeUtf8 } from "../../../storage/util/bytes.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../fleet.ts";
import { outputOf, Scratch, until } from "../harness.ts";
import { canSlowDisk } from "../slow_disk.ts";

/**
 * A library for LD_PRELOAD. One sector of the file that is linked as `bad` is unreadable. While the file `outage`
 * exists, all direct reads fail too, as if the volume were away and the page cache had everything else.
 */
const LIBRARY = `
  #define _GNU_SOURCE
  #include <errno.h>
  #include <fcntl.h>
  #include <sys/stat.h>
  #include <sys/syscall.h>
  #include <unistd.h>
  ssize_t pread64(int file, void *into, size_t size, off64_t at) {
    struct stat own, bad;
    int is_bad = !stat(DIRECTORY "/bad", &bad) && !fstat(file, &own) && own.st_ino == bad.st_ino &&
      at < 204800 + 512 && at + size > 204800;
    if (is_bad || (fcntl(file, F_GETFL) & O_DIRECT && !access(DIRECTORY "/outage", F_OK))) return errno = EIO, -1;
    return syscall(SYS_pread64, file, into, size, at);
  }
  ssize_t pread(int file, void *into, size_t size, off_t at) { return pread64(file, into, size, at); }`;

Deno.test(
  "a real node keeps an unreadable table while its volume fails, and repairs it once the volume answers",
  {
    ignore: !canSlowDisk(),
  },
  async () => {
    using scratch = new Scratch();
    const { path } = scratch;
    Deno.writeTextFileSync(`${path}/bad.c`, LIBRARY);
    await outputOf(path, "cc", "-shared", "-fPIC", `-DDIRECTORY="${path}"`, "-o", "bad.so", "bad.c");
    const flags = ["--partitions", "8", "--storage-reserve", "4"]; // a small reserve makes small tables
    await using fleet = await Fleet.start({ flags, variables: { LD_PRELOAD: `${path}/bad.so` } });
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
    Deno.linkSync(`${store}/${table}`, `${path}/bad`);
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
