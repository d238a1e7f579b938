/** Tests that the real program rejects files and variables in a legacy encoding, instead of misreading them. */

import { Buffer } from "node:buffer";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { NEEDS_UNIX } from "../../../storage/util/testing/systems.ts";
import { denamo, denoRun, Scratch, VARIABLES } from "../helpers/harness.ts";

/** With this flag, a node that starts by mistake stops again when its input ends. */
const SERVER = ["server", "-p", "0", "--stop-with-input"];

Deno.test("a configuration or a secret in Windows-1252 is rejected with the file, the line and the remedy", async () => {
  using scratch = new Scratch();
  const file = `${scratch.path}/file`;
  const cases: [flags: string[], text: string][] = [
    [["--config-path", file], `{\n"storage":${JSON.stringify({ path: `${scratch.path}/Données` })}}`],
    [["--secret-path", file, "--storage-path", `${scratch.path}/data`], "\nx7Kq9ZpL2mWv8RtB4nYc6HsD1fGj3Aeé"],
  ];
  for (const [flags, text] of cases) {
    Deno.writeFileSync(file, Buffer.from(text, "latin1"), { mode: 0o600 });
    const { code, err } = await denamo([...SERVER, ...flags]);
    assertMatch(err, /file: line 2 is not valid UTF-8; save the file as UTF-8/);
    assertEquals(code, 2);
  }
  assertEquals(Array.from(Deno.readDirSync(scratch.path), ({ name }) => name), ["file"]);
});

Deno.test("a certificate in DER is told to become PEM, and not UTF-8", async () => {
  using scratch = new Scratch();
  const file = `${scratch.path}/node.der`;
  Deno.writeFileSync(file, Uint8Array.fromHex("308201a23082"), { mode: 0o600 });
  const flags = ["--http-port", "1", "--http-certificate", file, "--http-key", file];
  const { code, err } = await denamo([...SERVER, ...flags, "--storage-path", `${scratch.path}/data`]);
  assertMatch(err, /node\.der: is a binary file; http\.certificate must be in PEM format/);
  assertEquals([code, err.includes("UTF-8")], [2, false]);
});

Deno.test("a variable that is not UTF-8 is rejected, and does not count as unset", NEEDS_UNIX, async () => {
  using scratch = new Scratch();
  const script = String.raw`DENAMO_STORAGE_PATH=$(printf 'Donn\351es') exec "$@"`;
  const { code, stderr } = await new Deno.Command("sh", {
    args: ["-c", script, "sh", Deno.execPath(), ...denoRun(), ...SERVER],
    cwd: scratch.path,
    env: VARIABLES,
  }).output();
  assertEquals(new TextDecoder().decode(stderr), "denamo server: DENAMO_STORAGE_PATH: is not valid UTF-8\n");
  assertEquals(code, 2);
});
