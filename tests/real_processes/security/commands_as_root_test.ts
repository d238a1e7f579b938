/**
 * Tests the commands that root runs on the files of a denamo service. The service account must keep access to its
 * files, and no other user may be able to redirect root's writes, for example with a symbolic link.
 */

import { existsSync, lchownSync, readdirSync } from "node:fs";
import { RESTORING } from "../../../actors/node/path_guard.ts";
import { OverlayDisk } from "../../../storage/env/overlay_disk.ts";
import { RealDisk } from "../../../storage/env/real/disk.ts";
import { assert, assertEquals, assertMatch, assertThrows } from "../../../storage/util/testing/assert.ts";
import { denamo, freePorts, Scratch, ServerProcess } from "../helpers/harness.ts";

const SERVICE = 4321;
const ignore = Deno.uid() !== 0;

async function succeed(...words: string[]): Promise<void> {
  const { code, err } = await denamo(words);
  assertEquals(code, 0, err);
}

/** The files and directories below `directory` that the service does not own. */
function foreignBelow(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => Deno.lstatSync(`${directory}/${name}`).uid !== SERVICE).sort();
}

/** Starts a node on `path`, and runs one command against it. */
async function serve(path: string, ...command: string[]): Promise<void> {
  const port = String(freePorts(1)[0]);
  const server = new ServerProcess(["--port", port, "--storage-path", path, "--partitions", "4"]);
  await server.serving().then(() => succeed(...command, "-p", port)).finally(() => server.kill());
}

async function assertRefused(reason: RegExp, ...words: string[]): Promise<void> {
  const { code, err } = await denamo(words);
  assertEquals(code, 2, err);
  assertMatch(err, reason);
  assertMatch(err, / -u .* -- /);
  assert(err.endsWith(`denamo ${words.join(" ")}\n`), err);
}

Deno.test(
  "after a start and a verification as root, the service still owns all its files",
  { ignore },
  async () => {
    using scratch = new Scratch();
    Deno.chownSync(scratch.path, SERVICE, SERVICE);
    const data = `${scratch.path}/nodes/data`;
    await serve(data, "set", "key", "value");
    Deno.removeSync(`${data}/node/lock`);
    await succeed("storage", "verify", data);
    assertEquals(foreignBelow(scratch.path), []);
  },
);

Deno.test(
  "root's offline commands write only where no other user can redirect them",
  { ignore },
  async (t) => {
    using scratch = new Scratch();
    const at = (name: string) => `${scratch.path}/${name}`;
    const makeDirectory = (name: string, owner: number, mode: number) => {
      Deno.mkdirSync(at(name));
      Deno.chownSync(at(name), owner, SERVICE);
      Deno.chmodSync(at(name), mode);
    };
    const backup = at("backup");
    await serve(at("lost"), "backup", backup);
    Deno.renameSync(at("lost"), at("data"));
    makeDirectory("home", SERVICE, 0o700);
    makeDirectory("sticky", 0, 0o1777);

    await t.step("restore takes no target from the manifest", async () => {
      await assertRefused(/add a PATH/, "restore", "--all", backup);
      assert(!existsSync(at("lost")));
    });
    await t.step("restore empties no directory behind a planted link", async () => {
      Deno.mkdirSync(at("private/precious"), { recursive: true });
      makeDirectory("home/data", SERVICE, 0o700);
      Deno.writeTextFileSync(at(`home/data/${RESTORING}`), "");
      Deno.symlinkSync(at("private"), at("home/data/lsm"));
      await assertRefused(/owns \S+home\n.*id -nu 4321/, "restore", backup, at("home/data"));
      assert(existsSync(at("private/precious")));
    });
    await t.step("backup --all downloads nothing into another user's directory", async () => {
      await assertRefused(/owns \S+home\n/, "backup", "--all", at("home/download"));
    });
    await t.step("a command that only reads creates no file behind a planted lock", () => {
      Deno.symlinkSync(at("private/made"), at("home/lock"));
      assertThrows(() => new OverlayDisk(new RealDisk()).lock(at("home/lock")));
      assert(!existsSync(at("private/made")));
    });
    await t.step("a source is refused while another user can still create it", async () => {
      const { code, err } = await denamo(["restore", at("sticky/later"), at("new")]);
      assertEquals(code, 2, err);
      assertMatch(err, /later does not exist/);
    });
    await t.step("a directory that a group or everybody can write to is refused", async () => {
      for (const mode of [0o770, 0o707]) {
        makeDirectory(`${mode}`, 0, mode);
        await assertRefused(/other users can write/, "restore", backup, at(`${mode}/data`));
      }
    });
    await t.step("a link of root's is refused if it leads through another user's directory", async () => {
      Deno.symlinkSync("../data", at("home/back"));
      Deno.symlinkSync("home/back", at("detour"));
      await assertRefused(/owns \S+home\n/, "storage", "compact", at("detour"));
    });
    await t.step("root's links and sticky directories are allowed", async () => {
      Deno.symlinkSync("sticky", at("link"));
      await succeed("restore", "--all", backup, at("link/new/data"));
      await succeed("storage", "compact", at("link/new/data"));
    });
    await t.step("another user's link in a sticky directory is refused", async () => {
      Deno.symlinkSync(at("private"), at("sticky/planted"));
      lchownSync(at("sticky/planted"), SERVICE, SERVICE);
      await assertRefused(/owns \S+planted/, "restore", backup, at("sticky/planted/data"));
    });
    await t.step(
      "recover checks the directory of the reports, and takes its name before another user can",
      async () => {
        const words = ["recover", at("data"), "--lost", "127.0.0.1:1", "--reports"];
        await assertRefused(/owns \S+home\n/, ...words, at("home/reports"));
        await denamo([...words, at("sticky/reports")]);
        assert(existsSync(at("sticky/reports")));
      },
    );
    await t.step("another user's folder inside a directory of root's is refused", async () => {
      for (const name of ["data/lsm", "backup/lsm"]) Deno.chownSync(at(name), SERVICE, SERVICE);
      await assertRefused(/owns \S+lsm/, "storage", "compact", at("data"));
      await assertRefused(/owns \S+lsm/, "recover", at("data"), "--lost", "127.0.0.1:1");
      await assertRefused(/owns \S+lsm/, "restore", backup, at("new"));
    });
  },
);

Deno.test("the service gets the secret and the certificate that root makes for it, but not the authority", {
  ignore,
}, async () => {
  using scratch = new Scratch();
  Deno.chownSync(scratch.path, SERVICE, SERVICE);
  await succeed("secret", "new", `${scratch.path}/cluster.secret`);
  await succeed("certificate", "new", "node1.example", "--directory", scratch.path);
  assertEquals(foreignBelow(scratch.path), ["authority.key", "authority.pem"]);
});
