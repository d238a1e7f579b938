import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { findProblems } from "./problems.ts";
import { CASES, MEMBERS, RING, WELL } from "./testing/health_cases.ts";
import { begun, member } from "../dynamo/ring/testing/rings.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { Memory } from "../admin_rules/health_report.ts";

Deno.test("problems: none are found in a healthy cluster", () => {
  assertEquals(findProblems(WELL), []);
});

for (const [codes, change] of CASES) {
  const names = Object.keys(change).join(", ");
  Deno.test(`problems: if the node's state has unhealthy values in the fields ${names}, the reported problems are ${codes.join(", ")}`, () => {
    const found = findProblems({ ...WELL, ...change });
    assertEquals(found.map(({ code }) => code), codes);
    for (const { help, message } of found) {
      assert(help.length > 0, `nothing helps where ${message}`);
      assert(!/undefined|null|NaN/.test(message + JSON.stringify(help)), message);
    }
  });
}

Deno.test("problems: with two of three replicas down and a sloppy quorum, only reads are reported as failing", () => {
  const fourth = { ...MEMBERS[0]!, id: "4".repeat(32), address: "127.0.0.1:3004" };
  const ring = { ...RING, members: [...MEMBERS, fourth] };
  const reach = new Map([[MEMBERS[1]!.id, "down"], [MEMBERS[2]!.id, "down"], [fourth.id, "alive"]] as const);
  const [worst] = findProblems({ ...WELL, ring, reach });
  assertEquals(worst?.message, "no key can be read: too few replicas are available");
  const [strict] = findProblems({ ...WELL, ring, reach, quorum: { r: 2, w: 2, sloppy: false } });
  assertEquals(strict?.message, "no key can be read or written: too few replicas are available");
});

Deno.test("problems: the suggested command to add a node uses a port that no member and no seed uses", () => {
  const ring = { ...RING, members: MEMBERS.slice(0, 1), owners: RING.owners.map(() => [0]) };
  for (const [seed, port] of [["localhost:3002", 3003], ["localhost:65535", 65_534]] as const) {
    const [few] = findProblems({ ...WELL, ring, reach: new Map(), seeds: ["localhost:3001", seed] });
    assertEquals(few?.message, "only 1 copy of each key is kept instead of 3: the cluster has 1 member");
    assertEquals(few?.help[0]?.command, `denamo server -p ${port} --seeds 127.0.0.1:3001 --zone z`);
  }
});

Deno.test("problems: if a node cannot join because a member has the same address, the first advice is to use another data directory", () => {
  const refusal = { by: "127.0.0.1:3002", code: "address-taken", message: "" };
  const [taken] = findProblems({ ...WELL, asks: { seeds: [], refusal } });
  assertEquals(taken?.help.map(({ command }) => command), [
    "denamo server -p 3001 --seeds 127.0.0.1:3002 --storage-path DIR",
    "denamo replace 127.0.0.1:3001 -p 3001 --known-cluster-node 127.0.0.1:3002",
    "denamo status -p 3002",
  ]);
});

Deno.test("problems: if this node's cluster name is wrong, the suggested command contains the correct name", () => {
  const refusal = {
    by: "127.0.0.1:3002",
    code: "mismatch",
    message: "a in the cluster, b here",
    setting: { flag: "cluster", value: "a" },
  };
  const [differs] = findProblems({ ...WELL, asks: { seeds: [], refusal } });
  const commands = differs?.help.map(({ command }) => command);
  assertEquals(commands, ["denamo server -p 3001 --seeds 127.0.0.1:3002 --cluster a"]);
});

Deno.test("problems: if one of three members is down, the advice is to start or replace it", () => {
  const [down] = findProblems({ ...WELL, reach: new Map([[MEMBERS[2]!.id, "down"]]) });
  assertEquals(down?.help.map(({ command }) => command), [
    "denamo health -p 3003",
    "denamo replace 127.0.0.1:3003 -p 3003 --known-cluster-node 127.0.0.1:3001",
  ]);
});

Deno.test("problems: a member that runs on an emptied directory is not called down, and can take its old place", () => {
  const { id } = MEMBERS[2]!;
  const refusals = new Map(
    [[id, { code: "cluster-id", message: "the id of cluster denamo differs" }]] as const,
  );
  const [found] = findProblems({ ...WELL, reach: new Map([[id, "down"]]), refusals });
  assertEquals(
    found?.message,
    "127.0.0.1:3003 is running, but with an empty data directory or that of another cluster",
  );
  assertEquals(found?.help[0]?.purpose, "restart it with its own data directory; then check it with");
  assertEquals(
    found?.help[1]?.command,
    "denamo replace 127.0.0.1:3003 -p 3003 --known-cluster-node 127.0.0.1:3001",
  );
});

Deno.test("problems: while a lost member is replaced, the advice is to wait, and not to start or remove it", () => {
  const { id } = MEMBERS[2]!;
  const change = { since: RING.epoch, joining: [], leaving: [id], gone: [id], moves: [] };
  const found = findProblems({ ...WELL, ring: { ...RING, change }, reach: new Map([[id, "down"]]) });
  const [replaced] = found.filter(({ code }) => code === "member-down");
  assert(replaced?.message.includes("is being replaced"));
  assertEquals(replaced?.help.map(({ command }) => command), ["denamo status -p 3001"]);
});

Deno.test("problems: copies that share a zone although another zone has none are reported", () => {
  const members = [...MEMBERS, { ...MEMBERS[0]!, id: "4".repeat(32), address: "127.0.0.1:3004", zone: "y" }];
  const ring = { ...RING, members, owners: [[0, 1, 3], ...RING.owners.slice(1)] };
  assertEquals(findProblems({ ...WELL, ring }).map(({ message }) => message), [
    "the copies of 3 of 4 partitions are in fewer zones than they could be",
  ]);
});

/** The messages and the first advice for members at these hosts, with these owners of each partition. */
function crowding(hosts: readonly string[], ...owners: number[][]): string[] {
  const members = hosts.map((host, at) => ({
    ...MEMBERS[0]!,
    id: `${at + 1}`.repeat(32),
    address: `${host}:300${at}`,
  }));
  return findProblems({ ...WELL, ring: { ...RING, members, owners, partitions: owners.length } })
    .filter(({ code }) => code === "crowded-machine")
    .flatMap(({ message, help }) => [message, help[0]!.purpose]);
}

Deno.test("problems: copies on one machine are reported, with the advice to add machines or to correct the zones", () => {
  const message = "1 of 2 partitions have several copies on one machine, " +
    "so the loss of one machine can lose acknowledged writes";
  assertEquals(crowding([..."aabbc"], [0, 1, 2], [0, 2, 4]), [
    message,
    "give all nodes of a machine its name as their zone, restart them, and see which data must move",
  ]);
  assertEquals(
    crowding([..."aabb"], [0, 1, 2], [0, 2, 3])[1],
    "use at least 3 machines, each with a zone of its own; then check",
  );
  assertEquals(crowding([..."aabbc"], [1, 3, 4], [0, 2, 4]), []);
  assertEquals(crowding(["localhost", "127.0.0.1", "127.0.0.2", "[::1]"], [0, 1, 2]), []);
});

Deno.test("problems: a machine that runs half of the members is reported, unless it runs only one", () => {
  assertEquals(
    crowding([..."baac"], [0, 1, 3])[0],
    "a runs 2 of 4 members: if it is lost, the others are not a majority, " +
      "and can neither replace nor remove these members",
  );
  assertEquals(crowding([..."ab"], [0, 1]), []);
});

Deno.test("health report: it shows how long each problem has lasted, and omits a problem such as an unreachable member for the first seconds", () => {
  const memory = new Memory();
  const down = findProblems({ ...WELL, reach: new Map([[MEMBERS[2]!.id, "down"]]) });
  const cut = findProblems({ ...WELL, reach: new Map([[MEMBERS[2]!.id, "unreachable"]]) });
  const ages = (found: typeof down, nowMs: number) =>
    memory.reportFor(found, nowMs).problems.map(({ forMs }) => forMs);
  assertEquals([ages(down, 1_000), ages(down, 61_000)], [[0], [60_000]]);
  assertEquals(memory.reportFor([], 62_000), { severity: "healthy", problems: [] });
  assertEquals(ages(down, 63_000), [0]);
  assertEquals([ages(cut, 70_000), ages(cut, 74_000), ages(cut, 76_000)], [[], [], [6_000]]);
});

Deno.test("problems: a disk is reported below 15 % of free space, unless the store has ample room on it", () => {
  const codes = (free: number, total: number, store: number) => {
    const space = { freeBytes: free * 2 ** 30, totalBytes: total * 2 ** 30 };
    return findProblems({ ...WELL, space, storeBytes: store * 2 ** 30 }).map(({ code }) => code).join();
  };
  assertEquals([codes(1.6, 10, 8), codes(1.4, 10, 8), codes(140, 1000, 800)], ["", "disk-low", "disk-low"]);
  assertEquals([codes(50, 1000, 1), codes(4, 1000, 1)], ["", "disk-low"]);
});

Deno.test("problems: the certificate that expires first is reported from 28 days before, and after it has expired", () => {
  const certificates = [
    { setting: "http.certificate", subject: "CN=root", expiresMs: 0 },
    ...WELL.certificates,
  ];
  const said = (day: number) => findProblems({ ...WELL, certificates, wallMs: day * 86_400_000 })[0]?.message;
  const name = 'the certificate "CN=root" in http.certificate';
  assertEquals([-29, -27, -0.5, 0.5].map(said), [
    undefined,
    `${name} expires in 27 days`,
    `${name} expires in less than a day`,
    `${name} has expired`,
  ]);
});

/** A cluster on three machines, set up as in `cli/docs/operate/deploy.md`. */
const APART = {
  ...WELL,
  address: "node1.example:3001",
  ring: {
    ...RING,
    members: MEMBERS.map((member, at) => ({
      ...member,
      address: `node${at + 1}.example:3001`,
      zone: `r${at + 1}`,
    })),
  },
  settings: new Map(),
  flags: {
    "host": "0.0.0.0",
    "secret-path": "/etc/my secret",
    "advertise": "node1.example:3001",
    "zone": "r1",
    "partitions": "4",
    "storage-path": "/data",
    "http-port": "9001",
  },
};

Deno.test("problems: a node with a configuration file names settings, and never advises denamo server", () => {
  const flags = { "config-path": "/etc/denamo.json", seeds: "a:1" };
  for (const [, change] of CASES) {
    const found = JSON.stringify(findProblems({ ...WELL, ...change, flags }));
    assert(!found.includes("denamo server"), found);
  }
  const refusal = { by: "a:1", code: "mismatch", message: "", setting: { flag: "quorum-n", value: "5" } };
  const { purpose } = findProblems({ ...APART, flags, asks: { seeds: [], refusal } })[0]!.help[0]!;
  assert(purpose.includes("(set quorum.n to 5 in /etc/denamo.json on node1.example)"), purpose);
});

Deno.test("problems: the command that corrects N keeps the node's other settings, and lowers R and W", () => {
  const refusal = {
    by: "node2.example:3001",
    code: "mismatch",
    message: "",
    setting: { flag: "quorum-n", value: "1" },
  };
  const [differs] = findProblems({ ...APART, asks: { seeds: [], refusal } });
  const { command } = differs!.help[0]!;
  assert(command.endsWith("--http-port 9001 --quorum-n 1 --quorum-r 1 --quorum-w 1"), command);
  assert(command.includes("--advertise node1.example:3001"), command);
});

Deno.test("problems: a command that works on one machine only names that machine, and quotes its directory", () => {
  const refusing = { store: "full: no space left", others: null };
  const { help } = findProblems({ ...APART, directory: "/my data", refusing }).find(({ code }) =>
    code === "disk-full"
  )!;
  const { purpose, command } = help.find(({ command }) => command.startsWith("df "))!;
  assertEquals([purpose.split(",")[0], command], ["on node1.example", 'df -h "/my data"']);
});

Deno.test("health report: a vote that blocks the writes of a lone node is a failure only if it lasts", () => {
  const ring = { ...RING, members: MEMBERS.slice(0, 1), owners: RING.owners.map(() => [0]) };
  const [memory, found] = [new Memory(), findProblems({ ...WELL, ring, writesBlocked: true })];
  assertEquals([0, 5_000].map((nowMs) => memory.reportFor(found, nowMs).severity), ["degraded", "failing"]);
});

const STAGED = [4, 5, 6, 7].map((digit) => ({
  id: String(digit).repeat(32),
  address: `big:300${digit}`,
  zone: "big",
  weight: 1,
  isStaged: true,
}));
const WITH_STAGED = { ...RING, members: [...MEMBERS, ...STAGED] };

/** Returns the problems of the first member, and the commands that they advise. */
function problemsWith(ring: Ring, down: readonly { id: string }[] = []) {
  const reach = new Map(
    ring.members.map(({ id }) => [id, down.some((lost) => lost.id === id) ? "down" : "alive"] as const),
  );
  const found = findProblems({ ...WELL, ring, reach });
  return { found, commands: found.flatMap(({ help }) => help.map(({ command }) => command)) };
}

Deno.test("problems: copies on one machine beside staged members on another need a rebalance", () => {
  const { found, commands } = problemsWith(WITH_STAGED);
  assertEquals(found.map(({ code }) => code), ["crowded-machine"]);
  assertEquals(commands.at(-1), "denamo rebalance -p 3001");
});

Deno.test("problems: staged members count for no zone, machine or majority", () => {
  const apart = MEMBERS.map((member, at) => ({ ...member, address: `host${at}:3001` }));
  const ring = { ...RING, members: [...apart, ...STAGED] };
  assertEquals(problemsWith(ring).found, []);
  assertEquals(problemsWith(ring, STAGED).found.filter(({ code }) => code !== "member-down"), []);
  const { found } = problemsWith(WITH_STAGED, MEMBERS.slice(1));
  assert(found.some(({ message }) => message.includes("reaches 1 of 3 voting members")));
  const notReachedBy = new Set(STAGED.map(({ id }) => id));
  assertEquals(findProblems({ ...WELL, ring: WITH_STAGED, notReachedBy })[0]?.severity, "degraded");
});

Deno.test("problems: the advice removes a machine only if all its members are down", () => {
  const command = "denamo force-remove --machine big -p 3001";
  assert(problemsWith(WITH_STAGED, STAGED).commands.includes(command));
  assert(!problemsWith(WITH_STAGED, STAGED.slice(1)).commands.includes(command));
});

Deno.test("problems: a removal is advised only if enough members and machines remain", () => {
  // Each letter is a member, and names its machine. A capital letter is down.
  const cases: [layout: string, isAdvised: boolean, change?: { joining?: number; leaving?: number }][] = [
    ["aaA", false],
    ["aaaA", true],
    ["abC", false],
    ["abcD", true],
    ["aabbCC", false],
    ["aabbcC", true],
    ["aabbccDD", true],
    ["aaaB", false],
    ["aabB", true],
    ["aabbCD", false],
    ["abcDE", true],
    ["abCd", false, { leaving: 3 }],
    ["abcD", true, { leaving: 3 }],
    ["abC", true, { leaving: 2 }],
    ["abC", true, { joining: 2 }],
    ["abCd", true, { joining: 3 }],
    ["abcD", false, { leaving: 2, joining: 3 }],
  ];
  for (const [layout, isAdvised, roles] of cases) {
    const members = [...layout.toLowerCase()].map((host, index) => ({
      ...MEMBERS[0]!,
      id: String(index + 1).repeat(32),
      address: `${host}:${3001 + index}`,
    }));
    const idsOf = (index?: number) => index === undefined ? [] : [members[index]!.id];
    const change = roles &&
      {
        since: RING.epoch,
        joining: idsOf(roles.joining),
        leaving: idsOf(roles.leaving),
        gone: [],
        moves: [],
      };
    const down = members.filter((_, index) => /[A-Z]/.test(layout[index]!));
    const { commands } = problemsWith({ ...RING, members, change: change ?? null }, down);
    const advises = (name: string) => commands.some((command) => command.startsWith(`denamo ${name} `));
    assertEquals(
      [advises("force-remove"), advises("replace")],
      [isAdvised, true],
      JSON.stringify([layout, roles]),
    );
  }
});

Deno.test("problems: an under-replicated cluster with staged members needs a rebalance, not another node", () => {
  const ring = { ...RING, members: [MEMBERS[0]!, ...STAGED], owners: RING.owners.map(() => [0]) };
  assertEquals(problemsWith(ring).commands, ["denamo rebalance -p 3001"]);
});

Deno.test("problems: after the loss of a replacement, cancel is advised only until a partition has switched", () => {
  const [old, successor] = [MEMBERS[2]!, member(9)];
  const before = begun(RING, { kind: "replace", id: old.id, member: successor, isGone: true });
  const [switched, ...moves] = before.change!.moves;
  const after = {
    ...before,
    owners: before.owners.with(0, switched!.others),
    change: { ...before.change!, moves },
  };
  const advised = (ring: Ring) =>
    ["replace", "cancel", "recover"].filter((verb) =>
      problemsWith(ring, [old, successor]).commands.some((command) => command.includes(verb))
    );
  assertEquals([advised(before), advised(after)], [["replace", "cancel"], ["replace"]]);
});

Deno.test("problems: a node that is throttled while it catches up says to pause the load", () => {
  const adviceOf = (change: Partial<typeof WELL>) =>
    findProblems({ ...WELL, ...change }).map(({ help }) => help[0]!.purpose.split(/[,;]/)[0]);
  assertEquals(adviceOf({ uncompared: 3 }), ["no action needed"]);
  assertEquals(adviceOf({ uncompared: 3, isThrottled: true }), ["pause the write load"]);
  assertEquals(adviceOf({ isThrottled: true }), []);
});
