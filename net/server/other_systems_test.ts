/**
 * Runs the real disk and real nodes while calls to the system fail as they do on other systems and file systems.
 *
 * @module
 */

import fs from "node:fs";
import { Server } from "node:net";
import { dirname, join } from "node:path";
import { writeFile } from "../../actors/node/directories.ts";
import { keepDamaged, makeDurableDirectory } from "../../storage/engine/files.ts";
import { DiskError, NetworkError } from "../../storage/env/environment.ts";
import { RealDisk } from "../../storage/env/real/disk.ts";
import { diskWith, fileWith } from "../../storage/env/wrapped_disk.ts";
import { openJournal } from "../../storage/journal/journal.ts";
import {
  assert,
  assertEquals,
  assertMatch,
  assertRejects,
  assertThrows,
} from "../../storage/util/testing/assert.ts";
import { replaced, systemError } from "../../storage/util/testing/replaced.ts";
import { cannotListen } from "../native/listener.ts";
import { realEnvironment } from "../sockets/real_environment.ts";
import { Node } from "./node.ts";

const { os: THIS_SYSTEM } = Deno.build;

function scratch() {
  const path = Deno.makeTempDirSync();
  const warnings: string[] = [];
  const disk = new RealDisk({ warn: (message) => void warnings.push(message) });
  const start = (options: Parameters<typeof Node.start>[0] = {}) =>
    Node.start(
      { port: 0, partitions: 4, logLevel: "silent", storage: { path, reserveBytes: 0 }, ...options },
      undefined,
      {
        openDisk: () => disk,
      },
    );
  return { path, disk, warnings, start, [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }) };
}

const on = (os: typeof THIS_SYSTEM) => replaced(Deno, "build", { ...Deno.build, os });

const throwing = (error: Error) => () => {
  throw error;
};

const failingSync = (name: "fsync" | "fdatasync", error: Error) =>
  replaced(fs, name, (_: number, done: (error: Error) => void) => done(error));

/** Opens a directory as this system needs it, and notes the flags that the caller wanted. */
function openingDirectories(wanted: number[] = []) {
  const { openSync } = fs;
  return replaced(fs, "openSync", (path: string, flags: number) => {
    wanted.push(flags);
    return openSync(path, THIS_SYSTEM === "windows" ? "r+" : "r");
  });
}

Deno.test("other systems: on Windows, a directory is opened for writing to sync it", async () => {
  using here = scratch();
  const wanted: number[] = [];
  using _system = on("windows"), _open = openingDirectories(wanted);
  await here.disk.syncDirectory(here.path);
  assertEquals([wanted, here.warnings], [[fs.constants.O_RDWR], []]);
});

Deno.test("other systems: without a sync for directories, a node starts and warns once", async () => {
  using here = scratch();
  using _sync = failingSync("fsync", systemError("EINVAL"));
  await (await here.start()).stop();
  assertEquals(here.warnings, [
    "a file system has no sync for directories, so a power loss may lose new files",
  ]);
});

Deno.test("other systems: a sync of a directory may be missing, but any other failure of it is reported", async () => {
  using here = scratch();
  const cases = [
    ["darwin", "ENOTSUP", 45, "ok"],
    ["darwin", "", 25, "ok"],
    ["windows", "EISDIR", 1, "ok"],
    ["windows", "EPERM", 5, "ok"],
    ["windows", "EIO", 23, "io"],
    ["windows", "", 25, "io"],
    ["linux", "EPERM", 1, "io"],
    ["linux", "EIO", 5, "io"],
    ["linux", "ENOSPC", 28, "io"],
    ["linux", "ENOMEM", 12, "io"],
    ["linux", "EROFS", 30, "read-only"],
  ] as const;
  for (const [os, name, number, expected] of cases) {
    using _system = on(os),
      _open = openingDirectories(),
      _sync = failingSync("fsync", systemError(name, number));
    const outcome = await here.disk.syncDirectory(here.path).then(() => "ok", ({ code }) => code);
    assertEquals(outcome, expected, `${os} ${number}`);
  }
});

Deno.test("other systems: without locks or a sync for files, a node names what is missing and does not start", async () => {
  using here = scratch();
  {
    using _lock = replaced(Deno.FsFile.prototype, "tryLockSync", throwing(systemError("ENOTSUP")));
    await assertRejects(here.start, Error, "this file system does not support locks");
  }
  using _sync = failingSync("fdatasync", systemError("ENOTSUP"));
  await assertRejects(here.start, Error, "this file system does not support sync for files");
});

Deno.test("other systems: a lock is released although the unlock fails", () => {
  using here = scratch();
  using _unlock = replaced(Deno.FsFile.prototype, "unlockSync", throwing(systemError("EBUSY")));
  for (let n = 0; n < 2; n++) here.disk.lock(`${here.path}/lock`).release();
});

Deno.test("other systems: without hard links, a damaged file is copied, and a link names what is missing", () => {
  using here = scratch();
  using _link = replaced(Deno, "linkSync", throwing(systemError("EPERM")));
  const [path, text] = [`${here.path}/table`, "abc".repeat(100_000)];
  Deno.writeTextFileSync(path, text);
  {
    using _write = replaced(fs, "writeSync", throwing(systemError("ENOSPC")));
    assertThrows(() => keepDamaged(here.disk, path), DiskError);
    assertEquals(here.disk.list(here.path), ["table"]);
  }
  keepDamaged(here.disk, path);
  assert(Deno.readTextFileSync(`${path}.damaged`) === text);
  assertThrows(
    () => here.disk.link(path, `${path}2`),
    DiskError,
    "this file system does not support hard links",
  );
});

Deno.test("other systems: a quota that is used up is a full disk, although Deno has no name for the error", () => {
  using here = scratch();
  using file = here.disk.open(`${here.path}/file`, { write: true, create: true });
  for (const [os, number] of [["linux", 122], ["darwin", 69], ["windows", 1295]] as const) {
    using _system = on(os), _write = replaced(fs, "writeSync", throwing(systemError("", number)));
    assertEquals(assertThrows(() => file.write(Uint8Array.of(1), 0), DiskError).code, "no-space");
  }
});

Deno.test("other systems: Windows renames and removes a file that another program holds, if that ends soon", () => {
  let refusals = 0;
  const busy = () => {
    if (refusals-- > 0) throw systemError("EBUSY", 32);
  };
  using _system = on("windows"), _wait = replaced(Atomics, "wait", () => {});
  using _rename = replaced(Deno, "renameSync", busy), _remove = replaced(Deno, "removeSync", busy);
  for (const change of [() => new RealDisk().rename("a", "b"), () => new RealDisk().remove("a")]) {
    refusals = 3;
    change();
    refusals = Infinity;
    assertEquals(assertThrows(change, DiskError).code, "denied");
  }
});

Deno.test("other systems: Windows also retries a removal in the background", async () => {
  let refusals = 3;
  const busy = () => refusals-- > 0 ? Promise.reject(systemError("EBUSY", 32)) : Promise.resolve();
  using _system = on("windows"), _remove = replaced(Deno, "remove", busy);
  using _wait = replaced(globalThis, "setTimeout", queueMicrotask);
  await new RealDisk().removeInBackground("a");
  refusals = Infinity;
  assertEquals(await new RealDisk().removeInBackground("a").catch(({ code }) => code), "denied");
});

Deno.test("other systems: a journal with a torn end is repaired without replacing an open file", async () => {
  using here = scratch();
  const open = new Set<{ path: string }>();
  const renamed: boolean[] = [];
  const disk = diskWith(here.disk, {
    open(path, options) {
      const file = here.disk.open(path, options);
      open.add(file);
      const close = () => void (open.delete(file) && file.close());
      return { ...fileWith(file, {}), close, [Symbol.dispose]: close };
    },
    rename(from, to) {
      renamed.push(!open.values().some(({ path }) => path === to));
      here.disk.rename(from, to);
    },
  });
  const options = { ...realEnvironment({ node: "n1" }), disk, directory: here.path, sync: "always" } as const;
  for (let n = 0; n < 2; n++) {
    await (await openJournal(options, () => true)).close();
    Deno.writeTextFileSync(`${here.path}/0000000001.seg`, "torn", { append: true });
  }
  assertEquals(renamed, [true, true]);
});

Deno.test("other systems: the parents of a path in this system's notation are synced, up to a read-only volume", async () => {
  using here = scratch();
  const synced: string[] = [];
  const disk = diskWith(here.disk, {
    syncDirectory(path) {
      if (path === dirname(here.path)) return Promise.reject(new DiskError("read-only", path, "read-only"));
      return Promise.resolve(void synced.push(path));
    },
  });
  await makeDurableDirectory(disk, join(here.path, "a", "b"));
  await writeFile(disk, join(here.path, "a", "secret"), () => {});
  assertEquals(synced, [join(here.path, "a"), here.path, join(here.path, "a")]);
});

// The error is injected, because root may use any port, and so may every user of macOS and Windows.
Deno.test("other systems: every port says that it is reserved", async () => {
  const { listen } = Deno;
  const secrets = [crypto.randomUUID()];
  for (
    const options of [{ port: 81 }, { port: 81, secrets }, { resp: { port: 81 } }, { http: { port: 81 } }]
  ) {
    using here = scratch();
    using _deno = replaced(Deno, "listen", (at: Deno.TcpListenOptions) => {
      if (at.port === 81) throw systemError("EACCES");
      return listen(at);
    });
    using _node = replaced(Server.prototype, "listen", function (this: Server) {
      queueMicrotask(() => this.emit("error", systemError("EACCES")));
      return this;
    });
    await assertRejects(() => here.start(options), Error, "127.0.0.1:81: the system has reserved this port");
  }
});

/** Whether the system supports IPv6, even if the machine has no such address. */
function supportsIpv6(): boolean {
  try {
    Deno.listen({ hostname: "::", port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}

// These addresses are reserved for documentation (RFC 5737 and RFC 3849), so no machine has them.
for (const host of ["192.0.2.1", "2001:db8::1"]) {
  const ignore = host.includes(":") && !supportsIpv6();
  Deno.test(`every port says that the machine lacks the address ${host}`, { ignore }, async (t) => {
    const secrets = [crypto.randomUUID()];
    const endpoint = { host, port: 3001 };
    const ports = {
      native: { ...endpoint, secrets },
      Redis: { resp: { ...endpoint, plaintext: true }, secrets },
      HTTP: { http: endpoint, secrets },
    };
    for (const [name, options] of Object.entries(ports)) {
      await t.step(name, async () => {
        using here = scratch();
        await assertRejects(
          () => here.start(options),
          Error,
          ":3001: this machine does not have this address",
        );
      });
    }
  });
}

Deno.test("the advice for an address that cannot be used depends on the kind of address", () => {
  const explain = (host: string) => cannotListen({ host, port: 3001 }, new NetworkError("no-address", ""));
  assertMatch(explain("127.0.0.2"), /does not have this address: use 127.0.0.1/);
  assertMatch(explain("fe80::1"), /does not have this address, or .* link-local$/);
  assertMatch(explain("192.0.2.1"), /does not have this address$/);
});

Deno.test("a start that may not open a file advises mending the permissions or the mount, not replacing the member", async () => {
  using here = scratch();
  await (await here.start()).stop();
  const { openSync } = fs;
  for (const [code, advice] of [["EACCES", "chown -R"], ["EROFS", "mounted read-only"]] as const) {
    for (const file of [/node.\d{10}\.\w+$/, /(?<!node.)\d{10}\.\w+$/]) {
      using _open = replaced(fs, "openSync", (path: string, flags: number, mode?: number) => {
        if (file.test(path)) throw systemError(code);
        return openSync(path, flags, mode);
      });
      const { message } = await assertRejects(() => here.start(), Error, advice);
      assert(!message.includes("denamo replace"), message);
    }
  }
});
