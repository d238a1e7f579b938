/** Tests of the commands for keys, with a simulated cluster. */

import type { Client } from "../../net/client/client.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { assertEquals, assertMatch } from "../../storage/util/testing/assert.ts";
import { run } from "../run.ts";
import { CliWorld } from "../testing/world.ts";

async function denamo(line: string, cluster?: Cluster) {
  const world = Object.assign(new CliWorld(), cluster && { connect: () => cluster.connect() });
  const code = await run(line.split(" "), world);
  return { code, out: world.stdout === "" ? null : JSON.parse(world.stdout), err: world.stderr };
}

Deno.test("set foo bar overwrites, get foo shows it or all siblings, and keys follows set and del", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, nodes: 5, node: { partitions: 8 } });
  const said = async (line: string) => {
    const world = Object.assign(new CliWorld({ interactive: true }), { connect: () => cluster.connect() });
    return `${await run(line.split(" "), world)} ${world.stdout}${world.stderr}`;
  };
  await cluster.run(async () => {
    for (const line of ["set foo old", "set foo bar", "set foo bar", "set other x"]) {
      assertEquals(await said(line), "0 OK\n");
    }
    assertEquals([await said("get foo"), await said("keys f")], ["0 bar\n", "0 foo\n"]);
    assertMatch(await said("set foo new --if-absent"), /^7 denamo set: the key already has a value/);
    await said("put foo sibling");
    assertMatch(await said("get foo"), /^4 (?=.* {2}bar\n)(?=.* {2}sibling\n)/s);
    await said("set foo one");
    assertEquals(await said("get foo"), "0 one\n");
    assertEquals([await said("del foo"), await said("keys")], ["0 OK\n", "0 other\n"]);
    assertMatch(await said("get foo"), /^3 /);

    for (const index of [2, 3, 4]) cluster.kill(index);
    await cluster.sleep(100);
    const answers = await Promise.all([..."abcdefgh"].map((key) => said(`set ${key} v`)));
    assertMatch(answers.join(""), /^0 OK, but with a sloppy quorum: /m);
    const key = "abcdefgh"[answers.findIndex((answer) => answer.includes("sloppy"))];
    assertMatch(await said(`get ${key}`), /^0 .*denamo get: read with a sloppy quorum: /s);
    assertMatch(await said(`get ${key} --json`), /"sloppy": ?true/);
  });
});

Deno.test("set --if-absent and --if-context write once; then they print the key and exit with 7", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 8 } });
  await cluster.run(async () => {
    const racers = await Promise.all(
      ["a", "b"].map((value) => denamo(`set -k k -v ${value} --if-absent`, cluster)),
    );
    const [winner, loser] = racers.toSorted((a, b) => a.code - b.code);
    assertEquals([winner, loser!.code], [{ code: 0, out: { message: "Ok" }, err: "" }, 7]);
    assertEquals(loser!.err, "denamo set: the key already has a value, so nothing was written\n");
    assertEquals(loser!.out.values, (await denamo("get -k k --linearizable", cluster)).out.values);

    const line = `set -k k -v c --ttl 60 --json --if-context ${loser!.out.context}`;
    const [first, again] = [await denamo(line, cluster), await denamo(line, cluster)];
    assertEquals([first.code, again.code, again.out.values[0].value], [0, 7, "c"]);
    assertMatch(again.err, /the key has changed/);
    assertEquals((await denamo(`set -k k -v d --if-context ${first.out.context}`, cluster)).code, 0);

    for (const index of [1, 2]) cluster.kill(index);
    await cluster.sleep(100);
    assertEquals((await denamo("set -k new -v a --if-absent", cluster)).code, 5);
    assertEquals((await denamo("get -k k --linearizable", cluster)).code, 5);
  });
});

Deno.test("the atomic flags cannot be combined with each other, or with the flags of plain requests", async () => {
  const lines = [
    ...["--if-context 00", "-w 1", "--strict"].map((flag) => `set -v v --if-absent ${flag}`),
    "set -v v --if-context 00 --sloppy",
    ...["-r 1", "--sloppy", "--strict"].map((flag) => `get --linearizable ${flag}`),
  ];
  for (const line of lines) {
    const { code, err } = await denamo(`${line} -k k`);
    assertEquals([code, err.includes("cannot be used together")], [2, true], line);
  }
});

Deno.test("watch prints one line for each state, goes on after siblings and a delete, and ends when its reader has left", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 8 } });
  const watch = (line: string, interactive = false) => {
    const world = Object.assign(new CliWorld({ interactive }), { connect: () => cluster.connect() });
    return Object.assign(world, { ended: run(line.split(" "), world) });
  };
  await import("../commands.ts"); // loading takes real time
  await cluster.run(async () => {
    await using client = await cluster.connect();
    const [pipe, screen, json] = [watch("watch k"), watch("watch k", true), watch("watch k --json")];
    const changes = [
      ...["", "a\nb", "one"].map((value) => () => client.set("k", value)),
      () => client.put("k", "two"),
      () => client.delete("k"),
    ];
    await cluster.sleep(1_000);
    for (const change of changes) await change().then(() => cluster.sleep(1_000));
    assertEquals([pipe.stdout, screen.stdout], ['\n""\n"a\\nb"\none\n\n\n', '""\n"a\\nb"\none\n']);
    assertMatch(pipe.stderr, /^denamo watch: the key has no value\n.* 2 values .* {2}two\n.* no value\n$/s);
    const counts = json.stdout.trimEnd().split("\n").map((line) => JSON.parse(line).values.length);
    assertEquals([counts, json.stderr, screen.stderr], [[0, 1, 1, 1, 2, 0], "", pipe.stderr]);

    for (const world of [pipe, screen, json]) world.abandoned = true;
    await client.set("k", "last");
    await Promise.all([pipe.ended, screen.ended, json.ended]);
  });
});

Deno.test("no command prints one of two equal siblings as the value, and a context comes with both", async () => {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 8 } });
  const inPipe = async (line: string) => {
    const world = Object.assign(new CliWorld(), { abandoned: true, connect: () => cluster.connect() });
    return { code: await run(line.split(" "), world), out: world.stdout, err: world.stderr };
  };
  await import("../commands.ts"); // loading takes real time
  await cluster.run(async () => {
    for (const _ of ["ann", "bob"]) await inPipe("put {t}k 6");
    const [got, watched] = [await inPipe("get {t}k"), await inPipe("watch {t}k")];
    assertEquals([got.code, got.out, watched.out], [4, "", "\n"]);
    for (const { err } of [got, watched]) assertMatch(err, /2 values \(siblings\)/);
    for (const line of ["get {t}k", "watch {t}k", "list {t}", "set {t}k 7 --if-absent"]) {
      const { values, context } = JSON.parse((await inPipe(`${line} --json`)).out);
      assertEquals([values.length, typeof context], [2, "string"], line);
    }
  });
});

type List = (line: string, abandoned?: boolean) => Promise<[code: number, out: string, err: string]>;

/** Runs `play` with a cluster that has the keys `{t}a` to `{t}c`, and a function that runs `denamo list`. */
async function withList(
  play: (list: List, client: Client, cluster: Cluster) => Promise<void>,
): Promise<void> {
  await using cluster = await Cluster.inProcess({ seed: 1, node: { partitions: 8 } });
  const list: List = async (line, abandoned = false) => {
    const world = Object.assign(new CliWorld(), { abandoned, connect: () => cluster.connect() });
    return [await run(["list", ...line.split(" ")], world), world.stdout, world.stderr];
  };
  await cluster.run(async () => {
    const client = await cluster.connect();
    await client.setMany([["{t}c", 3], ["{t}a", 1], ["{t}b", 2], ["other{t}", 0]]);
    await play(list, client, cluster);
  });
}

const parseLines = (text: string) => text.trimEnd().split("\n").map((line) => JSON.parse(line));

Deno.test("list prints a range in both directions, goes on at its cursor, and ends when its reader has left", () =>
  withList(async (list) => {
    const [a, b, c] = ["{t}a\t1\n", "{t}b\t2\n", "{t}c\t3\n"];
    assertEquals(await list("{t}"), [0, a + b + c, ""]);
    assertEquals([await list("{t"), await list("oth")], [[0, a + b + c, ""], [0, "other{t}\t0\n", ""]]);
    assertEquals(await list("{t} --from {t}b"), [0, b + c, ""]);
    assertEquals(await list("{t} --to {t}c --reverse"), [0, b + a, ""]);
    assertEquals([await list("{none}"), await list("{t}", true)], [[0, "", ""], [0, a, ""]]);

    const [code, out, err] = await list("{t} --limit 2");
    assertEquals([code, out], [0, a + b]);
    assertEquals(await list(`{t} --limit 2 ${/--cursor\S+/.exec(err)}`), [0, c, ""]);
    const [{ key }, { cursor }] = parseLines((await list("{t} --reverse --limit 1 --json"))[1]);
    assertEquals([key, await list(`{t} --reverse --cursor ${cursor}`)], ["{t}c", [0, b + a, ""]]);
  }));

Deno.test("list quotes bytes and tabs, shows each sibling, and prints the JSON of get", () =>
  withList(async (list, client, cluster) => {
    await client.set("{b}\t\udcff", Uint8Array.of(0x1b, 0xff));
    assertEquals(await list("{b}"), [0, '"{b}\\t\\xff"\t"\\x1b\\xff"\n', ""]);
    const [binary] = parseLines((await list("{b} --json"))[1]);
    assertEquals([binary.key_base64, binary.values[0].value_base64], [btoa("{b}\t\xff"), btoa("\x1b\xff")]);

    await Promise.all([client.put("{t}a", 9), client.put("{t}b", 2)]);
    const [code, out, err] = await list("{t}");
    assertEquals(out.trimEnd().split("\n").sort(), ["{t}a\t1", "{t}a\t9", "{t}b\t2", "{t}b\t2", "{t}c\t3"]);
    assertEquals([code, (await list("{t}b"))[0]], [4, 4]);
    assertMatch(err, /siblings/);
    const [jsonCode, json] = await list("{t}a --json");
    const got = (await denamo("get {t}a --json", cluster)).out;
    assertEquals([jsonCode, parseLines(json)], [0, [{ key: "{t}a", ...got }]]);
  }));

Deno.test("list refuses a bound or cursor outside its prefix, and fails without a quorum", () =>
  withList(async (list, _client, cluster) => {
    const foreign = /--cursor\S+/.exec((await list("{t} --limit 1"))[2]);
    const refusals = [
      ["{t} --from a", /from/],
      ["{t} --cursor !", /cursor/],
      [`{u} ${foreign}`, /cursor/],
    ] as const;
    for (const [line, reason] of refusals) {
      const [code, out, err] = await list(line);
      assertEquals([code, out], [1, ""], line);
      assertMatch(err, reason);
    }
    assertMatch((await list("{t}*"))[2], /PREFIX is not a pattern/);
    for (const index of [1, 2]) cluster.kill(index);
    assertEquals((await list("{t}"))[0], 5);
  }));
