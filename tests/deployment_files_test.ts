/**
 * Checks the files that start nodes as services, and the operator's pages, against the commands and flags of the
 * program.
 */

import { parse, parseAll } from "@std/yaml";
import type { Service } from "kubernetes-types/core/v1.d.ts";
import type { StatefulSet } from "kubernetes-types/apps/v1.d.ts";
import { assert, assertEquals } from "../storage/util/testing/assert.ts";
import type { NodeOptions } from "../net/server/node.ts";
import { Cluster } from "../net/test_cluster/cluster.ts";
import { nodeMetrics, portMetrics } from "../net/http/metrics.ts";
import { Histogram, RequestMetrics } from "../actors/kv/request_metrics.ts";
import { SETTINGS } from "../actors/node/settings_table.ts";
import { parseFlags } from "../cli/common/flags.ts";
import { COMMANDS } from "../cli/commands.ts";
import { run } from "../cli/run.ts";
import { CliWorld, type WorldOptions } from "../cli/testing/world.ts";
import { OPERATOR_PAGES } from "./real_processes/helpers/manual_commands.ts";

const read = (path: string) => Deno.readTextFileSync(new URL(`../cli/${path}`, import.meta.url));
const PAGE = read("docs/operate/deploy.md");
const IMAGE = read("conf/Containerfile");
const SECRET = "x7Kq9ZpL2mWv8RtB4nYc6HsD1fGj3AeU";

/** The options of the node that a command line starts, given these variables and files. */
async function started(line: string, options: WorldOptions): Promise<NodeOptions> {
  const world = new CliWorld(options);
  const ended = run(line.split(" "), world);
  await Promise.race([ended, world.nodeStarts.promise]);
  assert(world.started !== undefined, world.stderr);
  world.signal();
  await ended;
  return world.started;
}

/** The variables that the image sets. */
function variablesOfImage(): Record<string, string> {
  return Object.fromEntries(
    [...IMAGE.matchAll(/\b(DENAMO_\w+)=(\S+)/g)].map(([, name, value]) => [name, value]),
  );
}

/** Check what every node of a cluster on several machines needs. `directory` is kept when the node restarts. */
function check(node: NodeOptions, directory: string): void {
  assertEquals([node.host, node.secrets], ["0.0.0.0", [SECRET]]);
  assert(node.seeds!.includes(node.advertise!), `${node.advertise} is one of the seeds`);
  assert(
    node.storage!.path!.startsWith(`${directory}/`),
    `${node.storage!.path} is in ${directory}, which is kept`,
  );
}

Deno.test("the systemd unit starts a node with the settings from the manual", async () => {
  const unit = read("conf/denamo.service");
  const [, line] = /^ExecStart=.*?\/denamo (.*)$/m.exec(unit)!;
  const [, settings] = /^```json\n(.*?)^```$/ms.exec(PAGE)!;
  const files = { "/etc/denamo/denamo.json": settings!, "/etc/denamo/secret/cluster.secret": SECRET };
  assertEquals(read("conf/denamo.json"), settings);
  const [, directory] = /^StateDirectory=(.*)$/m.exec(unit)!;
  check(await started(line!, { files }), `/var/lib/${directory}`);
});

Deno.test("the systemd template starts the nodes of the manual's table, and number 0 is the plain unit's node", async () => {
  const [unit, template] = [read("conf/denamo.service"), read("conf/denamo@.service")];
  const page = read("docs/operate/several-nodes.md");
  const [, settings] = /^```json\n(.*?)^```$/ms.exec(page)!;
  const files = { "/etc/denamo/denamo.json": settings!, "/etc/denamo/secret/cluster.secret": SECRET };
  const lineOf = (service: string, number = "") =>
    /^ExecStart=.*?\/denamo (.*)$/m.exec(service)![1]!.replace("%i", number);
  const rows = [...page.matchAll(/^\| `denamo@(\d+)` +\| (\d+) +\| (\d+) +\| `(.*)`/gm)];
  assertEquals(rows.length, 3);
  for (const [, number, ...expected] of rows) {
    const { port, http, storage, advertise } = await started(lineOf(template, number), { files });
    assertEquals([port, http!.port, storage!.path].map(String), expected);
    assertEquals(advertise, `node1.example:${port}`);
  }
  assertEquals(await started(lineOf(template, "0"), { files }), await started(lineOf(unit), { files }));
  assert(unit.includes("\nConflicts=denamo@0.service\n"));
  assert(
    PAGE.includes(`\nenv --block-signal=USR1 denamo ${lineOf(template, "0")}\n`),
    "the command for other supervisors",
  );
  const common = (service: string) =>
    service.split("\n").filter((line) => !/^(#|Description|ExecStart|Conflicts|Before)/.test(line));
  assertEquals(common(template), common(unit));
});

Deno.test("the image installs an init process and starts denamo with it, and no file replaces this entry point", () => {
  const [init, ...rest] = JSON.parse(/^ENTRYPOINT (.*)$/m.exec(IMAGE)![1]!) as string[];
  assertEquals([init, rest.at(-1)], ["tini", "denamo"]);
  assert(/^RUN .*apt-get install .*\btini\b/m.test(IMAGE));
  assert(!/\bentrypoint:/.test(read("conf/compose.yaml")) && !OPERATOR_PAGES.includes("--entrypoint"));
  const [, , set] = parseAll(read("conf/kubernetes.yaml")) as [Service, unknown, StatefulSet];
  assertEquals(set.spec!.template.spec!.containers[0]!.command, undefined);
});

Deno.test("each service of the compose file starts a node that the others reach by the service's name", async () => {
  interface Node {
    readonly command: string;
    readonly environment: Record<string, string>;
    readonly volumes: readonly string[];
    readonly ports: readonly string[];
  }
  const { services, volumes } = parse(read("conf/compose.yaml")) as {
    services: Record<string, Node>;
    volumes: Record<string, null>;
  };
  for (const [name, { command, environment, ports, volumes: [volume] }] of Object.entries(services)) {
    const variables = { ...variablesOfImage(), ...environment, DENAMO_SECRET: SECRET };
    const node = await started(command, { variables });
    const [source, directory] = volume!.split(":") as [string, string];
    check(node, directory);
    assertEquals([node.advertise, source in volumes], [`${name}:3001`, true]);
    assertEquals([node.resp?.host, node.resp?.plaintext], ["0.0.0.0", true]);
    assertEquals(ports.map((port) => port.replace(/:\d+:/, " ")), [`127.0.0.1 ${node.resp!.port}`]);
  }
  assertEquals(Object.keys(services).length, 3);
});

Deno.test("each pod of the StatefulSet starts a node that the others and its probes can reach", async () => {
  const [service, , set, redis] = parseAll(read("conf/kubernetes.yaml")) as [
    Service,
    unknown,
    StatefulSet,
    Service,
  ];
  const { replicas, serviceName, template } = set.spec!;
  assertEquals([redis.spec!.selector, template.spec!.enableServiceLinks], [template.metadata!.labels, false]);
  const { env, readinessProbe, livenessProbe, volumeMounts } = template.spec!.containers[0]!;
  const [, command] = /^CMD \["(.*)"\]$/m.exec(IMAGE)!;
  for (let index = 0; index < replicas!; index++) {
    const pod = `${set.metadata!.name}-${index}`;
    const own = env!.filter(({ name }) => name.startsWith("DENAMO_"))
      .map(({ name, value = SECRET }) => [name, value.replace("$(POD)", pod)]);
    const node = await started(command!, {
      variables: { ...variablesOfImage(), ...Object.fromEntries(own) },
    });
    check(node, volumeMounts![0]!.mountPath);
    assertEquals([node.resp?.host, node.resp?.plaintext], ["0.0.0.0", true]);
    assertEquals(node.resp!.port, redis.spec!.ports![0]!.port);
    assertEquals(
      [node.advertise, serviceName],
      [`${pod}.${service.metadata!.name}:3001`, service.metadata!.name],
    );
    for (const { path, port } of [readinessProbe!.httpGet!, livenessProbe!.httpGet!]) {
      assertEquals(node.http, { host: "0.0.0.0", port: Number(port) });
      assert(SETTINGS["http.port"].help.includes(path!), `there is ${path}`);
    }
  }
});

Deno.test("the pods start, find each other and stay alive while none of them is ready, as after a power cut", () => {
  const [service, , set] = parseAll(read("conf/kubernetes.yaml")) as [Service, unknown, StatefulSet];
  const { livenessProbe, startupProbe } = set.spec!.template.spec!.containers[0]!;
  assertEquals(set.spec!.podManagementPolicy, "Parallel");
  assertEquals(service.spec!.publishNotReadyAddresses, true);
  assertEquals([livenessProbe!.httpGet!.path, startupProbe], ["/healthz", undefined]);
});

Deno.test("the pods meet the Pod Security Standard `restricted`, as the user of the image", () => {
  const [, , set] = parseAll(read("conf/kubernetes.yaml")) as [Service, unknown, StatefulSet];
  const { securityContext: pod, containers } = set.spec!.template.spec!;
  const user = Number(/^USER (\d+)$/m.exec(IMAGE)![1]);
  assertEquals(
    [pod!.runAsNonRoot, pod!.runAsUser, pod!.seccompProfile?.type],
    [true, user, "RuntimeDefault"],
  );
  for (const { securityContext: own } of containers) {
    assertEquals([own?.allowPrivilegeEscalation, own?.capabilities], [false, { drop: ["ALL"] }]);
  }
});

Deno.test("the sandbox of the unit lets a node compile code, and write its secret and Deno's cache", () => {
  const setting = (name: string) => new RegExp(`^${name}=(.*)$`, "m").exec(read("conf/denamo.service"))?.[1];
  assertEquals(["ProtectSystem", "MemoryDenyWriteExecute"].map(setting), ["strict", undefined]);
  assert(PAGE.includes(`"${setting("ReadWritePaths")}/cluster.secret"`));
  assert(read("tools/deb/postinst").includes(`--home-dir /var/lib/${setting("StateDirectory")} `));
});

Deno.test("the address of a proxy reaches the node from the command line", async () => {
  const line = "server --storage-path data --http-port 9001 --http-url https://example.com/denamo/";
  const node = await started(line, {});
  assertEquals(node.http?.url, "https://example.com/denamo/");
});

Deno.test("every command on the operator's pages is valid, and every file that they name exists", () => {
  const lines = [...OPERATOR_PAGES.matchAll(/^```sh\n(.*?)^```$/gms)].flatMap(([, block]) =>
    block!.replaceAll("$port", "3001").replace(/^ssh .*/gm, "").split(/\n| \| | +#.*|; | &$/m)
  );
  const given = [...lines, ...OPERATOR_PAGES.matchAll(/`(denamo [^`]+)`/g).map(([, line]) => line!)]
    .map((line) => /(?:^|dist\/| )denamo ([a-z].*)$/.exec(line)?.[1]?.split(" "))
    .filter((words) => words !== undefined);
  assert(given.length > 15, "commands were found");
  for (const words of given) {
    const command = COMMANDS.find(({ name }) => words.join(" ").startsWith(name))!;
    assert(command !== undefined, `there is denamo ${words.join(" ")}`);
    const parsed = parseFlags(words.slice(command.name.split(" ").length), command.flags);
    assert(parsed.ok, `denamo ${words.join(" ")}: ${parsed.ok || parsed.problem}`);
  }
  for (const [path] of OPERATOR_PAGES.matchAll(/cli\/conf\/[\w.]+/g)) read(`../${path}`);
});

Deno.test("the alerts and the dashboard for Grafana use only metrics that a node has", async () => {
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1 });
  const status = await cluster.run(async () => await (await cluster.connect()).admin("status", {}));
  const names = Object.keys({
    ...nodeMetrics(status),
    ...portMetrics(new RequestMetrics(), new Histogram(), { waiting: 0, maxInFlight: 32, isShedding: false }),
  });
  const suffixes = ["", "_bucket", "_sum", "_count"];
  const known = new Set(names.flatMap((name) => suffixes.map((suffix) => `${name}${suffix}`)));
  for (const path of ["conf/alerts.yaml", "conf/grafana.json"]) {
    const used = read(path).match(/\b(denamo|process)_\w+/g)!;
    assert(used.length > 5, path);
    assertEquals(used.filter((name) => !known.has(name)), [], path);
  }
});

const hasSystemd = Deno.build.os === "linux" && exists("/usr/bin/systemd-analyze");

Deno.test({
  name: "systemd finds nothing wrong with the units and the template",
  ignore: !hasSystemd,
  fn() {
    const directory = Deno.makeTempDirSync();
    try {
      const names = ["denamo.service", "denamo@.service", "denamo-backup.service", "denamo-backup.timer"];
      for (const name of names) {
        const unit = read(`conf/${name}`).replace(/\/usr\/s?bin\/denamo\S*/, Deno.execPath());
        Deno.writeTextFileSync(`${directory}/${name}`, unit);
      }
      const args = ["verify", ...names.map((name) => `${directory}/${name.replace("@", "@0")}`)];
      const { code, stderr } = new Deno.Command("/usr/bin/systemd-analyze", { args }).outputSync();
      assertEquals([code, new TextDecoder().decode(stderr)], [0, ""]);
    } finally {
      Deno.removeSync(directory, { recursive: true });
    }
  },
});

function exists(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}
