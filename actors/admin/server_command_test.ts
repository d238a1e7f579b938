/** Tests of the `denamo server` commands in advice. */

import { assertEquals } from "../../storage/util/testing/assert.ts";
import { type ServerFlags, startFurtherNode, startOnNewMachine, trialFlags } from "./server_command.ts";

Deno.test("an advised empty node has its address, the secret and the cluster's settings, and does not bootstrap", () => {
  const flags = { host: "0.0.0.0", "secret-path": "/etc/my secret", partitions: "4", "http-port": "9001" };
  assertEquals(
    startFurtherNode({ address: "a.example:3001", flags, ring: { members: [] } }, [], false, "").help.command,
    "denamo server -p 3002 --host 0.0.0.0 --advertise a.example:3002 --may-bootstrap false " +
      '--secret-path "/etc/my secret" --partitions 4 --http-port 9002',
  );
});

Deno.test("an advised node serves Redis and HTTP like its adviser, on ports that the adviser does not use", () => {
  const advise = (flags: ServerFlags) =>
    startFurtherNode(
      { address: "127.0.0.1:3001", flags, ring: { members: [] } },
      ["127.0.0.1:3003"],
      true,
      "",
    )
      .help.command.replace("denamo server -p 3004 --seeds 127.0.0.1:3001 ", "");
  assertEquals(
    advise({ "resp-port": "6380", "resp-cluster": "true", "resp-advertise": "a:1", "http-port": "9001" }),
    "--resp-port 6383 --resp-cluster true --http-port 9004",
  );
  assertEquals(advise({ "resp-port": "8000", "http-port": "8003" }), "--resp-port 8004 --http-port 8006");
  const flags = { "resp-port": "6380", "resp-host": "a.example" };
  const { command } = startOnNewMachine({ address: "a.example:3001", flags, ring: { members: [] } }, "");
  assertEquals(command.slice(command.indexOf("--resp")), "--resp-port 6380 --resp-host NEW-HOST");
});

Deno.test("the members of a trial get addresses that no member of production has, also on a shared machine", () => {
  const production = ["a.example:3001", "a.example:4001", "[fd00::1]:65000"];
  const flags = { port: "3001", advertise: "a.example:3001", host: "0.0.0.0", seeds: "a.example:4001" };
  assertEquals(trialFlags(flags, production), {
    port: "5001",
    advertise: "a.example:5001",
    host: "0.0.0.0",
    seeds: "a.example:5001,a.example:6001,[fd00::1]:63000",
  });
});

Deno.test("the advice for a further node names the directory that follows from its number", () => {
  const directories = ["/db/data", "/db/data-1", "/db/data-2"];
  for (const [own, path] of directories.entries()) {
    const adviser = {
      address: `a.example:${3001 + own}`,
      flags: { "storage-path": path },
      ring: { members: [] },
    };
    const { help } = startFurtherNode(adviser, ["a.example:3003"], true, "");
    assertEquals(help.command.split(" ").at(-1), "/db/data-3");
  }
});
