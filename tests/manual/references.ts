/** Generates the pages in `cli/docs/reference/` that list what the code has in tables. */

import { FAILURE_CODES } from "../../actors/dynamo/quorum/failure.ts";
import { Histogram, RequestMetrics } from "../../actors/kv/request_metrics.ts";
import { definiteFailure } from "../../actors/messages/coordinator_protocol.ts";
import { GROUPS as SETTING_GROUPS, SETTINGS } from "../../actors/node/settings_table.ts";
import { SECTIONS } from "../../cli/commands.ts";
import { type Command, WHERE } from "../../cli/common/command.ts";
import { configFlags } from "../../cli/common/config.ts";
import { type Flag, formatFlag } from "../../cli/common/flags.ts";
import { usages } from "../../cli/run.ts";
import { isTemporary } from "../../net/client/errors.ts";
import { STATUSES } from "../../net/http/http_message.ts";
import { labelsOf, nodeMetrics, portMetrics } from "../../net/http/metrics.ts";
import { simulatedHttp } from "../../net/http/testing/simulated.ts";
import { GROUPS as REDIS_GROUPS } from "../../net/redis/commands/command_table.ts";
import { MISSING_COMMANDS, MODULES, REFUSALS } from "../../net/redis/commands/refused_commands.ts";
import { RequestFailed } from "../../net/redis/keys/store.ts";
import { Cluster } from "../../net/test_cluster/cluster.ts";
import { toAnchor } from "../../cli/tools/site/markdown.ts";

const code = (text: string) => `\`${text}\``;
const shell = (lines: readonly string[]) => ["```sh", ...lines, "```"].join("\n");

/** Turns a text for a terminal into Markdown. */
function prose(text: string): string {
  const literal =
    /`.*?`|(?<![\w-])--[a-z][\w-]*|\b[A-Z]+_[A-Z_]+\b|[^\s(]*(?::\/\/|[<*\\])(?:\S*[^\s.,;)])?/g;
  return text.replaceAll(literal, (found) => found.startsWith("`") ? found : code(found));
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return [head, head.map(() => "-"), ...rows]
    .map((row) => `| ${row.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`).join("\n");
}

/** Returns the literals of an exported list, union or object, each with its comment or with "". */
function readComments(path: string, name: string): [literal: string, comment: string][] {
  const source = Deno.readTextFileSync(new URL(`../../${path}`, import.meta.url));
  const [declaration] = new RegExp(`^export \\w+ ${name} =.*?;$`, "ms").exec(source)!;
  return Array.from(
    declaration.matchAll(/(?:\/\*\*(.*?)\*\/)?\n {2}(?:\| "|"|\w+: )([\w-]+)/gs),
    ([, comment = "", literal]) => [literal!, comment.replaceAll(/\n +\*/g, "").trim()],
  );
}

function settings(): string[] {
  const groups = Map.groupBy(Object.entries(SETTINGS), ([path]) => SETTING_GROUPS[path.split(".")[0]!]?.doc);
  return [
    "# Settings",
    "Settings come from flags, environment variables, a JSON file and defaults, in that order of precedence. " +
    "An invalid or unknown setting causes an error that names it. These three lines all set `quorum.n`:",
    shell([
      "denamo server --quorum-n 5",
      "DENAMO_QUORUM_N=5 denamo server",
      'denamo server --config-path node.json   # {"quorum":{"n":5}}',
    ]),
    "The flag of `mayBootstrap` is `--may-bootstrap`, and its variable is `DENAMO_MAY_BOOTSTRAP`.",
    ...[...groups].flatMap(([title = "The node", rows]) => [
      `## ${title}`,
      table(
        ["setting", "default", "meaning", "value"],
        rows.map((
          [path, { kind, defaultText, help }],
        ) => [code(path), ...[defaultText, help, kind.expected].map(prose)]),
      ),
    ]),
  ];
}

function flagTable(flags: readonly [string, Flag<unknown>][]): string {
  return table(
    ["flag", "meaning"],
    flags.map(([name, flag]) => [
      code(`${formatFlag(name, flag)} ${flag.kind.placeholder}`.trim()),
      prose(flag.defaultText === undefined ? flag.help : `${flag.help} (default ${flag.defaultText})`),
    ]),
  );
}

function describeCommand(command: Command): string[] {
  const { name, summary, details = "", examples, flags } = command;
  const asksNode = Object.entries(WHERE).every(([name, flag]) => flags[name] === flag);
  const [shared, note] = name === "server"
    ? [configFlags(), " Each [setting](settings.md) is a flag, too."]
    : asksNode
    ? [WHERE, " It takes [the flags that choose a node](#choosing-a-node)."]
    : [{}, ""];
  const own = Object.entries(flags).filter(([name]) => !(name in shared));
  return [
    `### denamo ${name}`,
    `${prose(summary)}.`,
    / {2}/.test(details) ? ["```text", details, "```"].join("\n") : prose(details),
    `Usage: ${usages(command).map((usage) => code(`denamo ${usage}`)).join(" or ")}.${note}`,
    own.length === 0 ? "" : flagTable(own),
    shell(examples.map((example) => `denamo ${example}`)),
  ];
}

function commands(): string[] {
  const link = ({ name }: Command) => `[${code(name)}](#denamo-${name.replace(" ", "-")})`;
  return [
    "# Commands",
    "`denamo help` lists the commands of the command line (CLI), and `denamo COMMAND --help` explains one. " +
    "In a checkout, type `deno task denamo` for `denamo`.",
    table(
      ["purpose", "commands"],
      SECTIONS.map(({ title, commands }) => [title, commands.map(link).join(", ")]),
    ),
    "On a terminal, the commands that show a state draw tables. Elsewhere, and with `--json`, they print JSON. " +
    "A failed request prints its [error](errors.md) on standard error: as a sentence if that is a terminal, " +
    "and otherwise as one line of JSON.",
    "## Choosing a node",
    flagTable(Object.entries(WHERE)),
    "## Exit codes",
    table(["code", "meaning"], readComments("cli/common/command.ts", "EXIT")),
    ...SECTIONS.flatMap(({ title, commands }) => [`## ${title}`, ...commands.flatMap(describeCommand)]),
  ];
}

const REDIS_TITLES: Readonly<Record<string, string>> = {
  "string": "Strings",
  "bitmap": "Bitmaps",
  "hyperloglog": "HyperLogLog",
  "hash": "Hashes",
  "set": "Sets",
  "sorted-set": "Sorted sets",
  "list": "Lists",
  "geo": "Geospatial indexes",
  "generic": "Keys",
  "scripting": "Lua scripts",
  "pubsub": "Publish and subscribe",
  "denamo": "Concurrent writes",
};

function redisCommands(): string[] {
  const named = (name: string) => code(name.toUpperCase().replace("|", " "));
  return [
    "# Redis commands",
    "The Redis port supports the commands in these tables. The [refused](#refused-commands) and the " +
    "[missing](#missing-commands) commands are at the end.",
    ...Object.entries(REDIS_GROUPS).flatMap(([group, commands]) => [
      `## ${REDIS_TITLES[group] ?? group[0]!.toUpperCase() + group.slice(1)}`,
      table(
        ["command", "what it does"],
        Object.entries(commands).flatMap(([name, { summary, subcommands = {} }]) => [
          [named(name), prose(summary)],
          ...Object.entries(subcommands).map((
            [sub, { summary }],
          ) => [named(`${name} ${sub}`), prose(summary)]),
        ]),
      ),
    ]),
    "## Refused commands",
    "These commands are not supported, and their error says why.",
    table(
      ["commands", "why"],
      REFUSALS.map(({ commands, reason }) => [commands.map(named).join(" "), reason]),
    ),
    "## Missing commands",
    `Every other command gets an error, too. Among them are ${[...MISSING_COMMANDS].map(named).join(", ")}.`,
    `denamo has no modules: ${MODULES.map((prefix) => named(`${prefix}*`)).join(", ")}.`,
  ];
}

/** The parts of the OpenAPI document that the page shows. */
interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly format?: string;
  readonly description?: string;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly enum?: string[];
  readonly anyOf?: Schema[];
  readonly items?: Schema;
  readonly prefixItems?: Schema[];
  readonly properties?: Record<string, Schema>;
  readonly required?: string[];
}

interface Content {
  readonly description: string;
  readonly content?: Record<string, { schema: Schema }>;
  readonly headers?: Record<string, { description: string }>;
}

interface Operation {
  readonly operationId: string;
  readonly summary: string;
  readonly description?: string;
  readonly parameters: {
    name: string;
    in: string;
    description: string;
    schema: Schema;
    required?: boolean;
  }[];
  readonly requestBody?: Content;
  readonly responses: Record<string, Content>;
}

function describeType(schema: Schema): string {
  const name = schema.$ref?.split("/").at(-1);
  if (name) return `[${name}](#${toAnchor(name)})`;
  if (schema.enum) return schema.enum.map(code).join(" or ");
  if (schema.anyOf) return schema.anyOf.map(describeType).join(" or ");
  if (schema.items) return `list of ${describeType(schema.items)}`;
  if (schema.prefixItems) return `(${schema.prefixItems.map(describeType).join(", ")})`;
  if (schema.maximum) return `${schema.minimum} to ${schema.maximum}`;
  return schema.format ?? schema.type!;
}

/** Returns a row for each field of an object, and for the fields of the objects within it. */
function fieldRows({ items, properties = {}, required = [] }: Schema, path = ""): string[][] {
  if (items) return fieldRows(items, `${path}[]`);
  return Object.entries(properties).flatMap(([name, field]) => {
    const whole = path === "" ? name : `${path}.${name}`;
    const row = [
      code(required.includes(name) ? whole : `${whole}?`),
      describeType(field),
      field.description ?? "",
    ];
    return [row, ...fieldRows(field, whole)];
  });
}

const tableIfAny: typeof table = (head, rows) => rows.length === 0 ? "" : table(head, rows);

function describeOperation(title: string, operation: Operation): string[] {
  const { operationId, summary, description = "", parameters, requestBody, responses } = operation;
  const typesOf = ({ content = {} }: Content) =>
    [...new Set(Object.values(content).map(({ schema }) => describeType(schema)))].join(" or ");
  const answers = Object.entries(responses).filter(([status]) => status !== "default");
  const headers = new Map(answers.flatMap(([, { headers = {} }]) => Object.entries(headers)));
  return [
    `### ${operationId}`,
    `${code(title)}: ${summary}. ${description}`,
    tableIfAny(
      ["parameter", "in", "value", "meaning"],
      parameters.map((
        parameter,
      ) => [
        code(parameter.required ? parameter.name : `${parameter.name}?`),
        parameter.in,
        describeType(parameter.schema),
        parameter.description,
      ]),
    ),
    requestBody ? `Body: ${typesOf(requestBody)}. ${requestBody.description}` : "",
    table(
      ["status", "body", "meaning"],
      answers.map(([status, response]) => [status, typesOf(response), response.description]),
    ),
    tableIfAny(
      ["response header", "meaning"],
      [...headers].map(([name, header]) => [code(name), header.description]),
    ),
  ];
}

async function http(): Promise<string[]> {
  const { text } = await simulatedHttp({ nodes: 1, seed: 1 }, (send) => send(0, "GET", "/v1/openapi.json"));
  const { paths, components } = JSON.parse(text);
  const operations = Object.entries<Record<string, Operation>>(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) =>
      [`${method.toUpperCase()} ${path}`, operation] as const
    )
  );
  return [
    "# HTTP operations",
    "This page shows the OpenAPI document that each node serves. [The HTTP API](../develop/http.md) explains how " +
    "to use it. A `?` marks an optional parameter or field. Every request may also fail with an [Error](#error) " +
    "and [its status](errors.md#http-status-codes).",
    table(
      ["request", "purpose"],
      operations.map((
        [title, operation],
      ) => [`[${code(title)}](#${toAnchor(operation.operationId)})`, operation.summary]),
    ),
    "## Requests",
    ...operations.flatMap(([title, operation]) => describeOperation(title, operation)),
    "## JSON schemas",
    ...Object.entries<Schema>(components.schemas).flatMap(([name, schema]) => [
      `### ${name}`,
      schema.items ? `A ${describeType(schema)}. ${schema.description ?? ""}` : "",
      tableIfAny(["field", "value", "meaning"], fieldRows(schema)),
    ]),
  ];
}

function errors(): string[] {
  const ofNodes = new Map(readComments("actors/dynamo/quorum/failure.ts", "FAILURE_CODES"));
  const meanings = new Map([
    ...readComments("actors/runtime/messages.ts", "AskErrorCode"),
    ...readComments("net/client/errors.ts", "ClientErrorCode"),
    ...ofNodes,
  ]);
  const row = (name: string) => {
    if (!meanings.get(name)) throw new Error(`the error code ${name} needs a comment`);
    return [code(name), meanings.get(name)!, isTemporary(name) ? "yes" : "no"];
  };
  const head = ["code", "meaning", "temporary"];
  const listed = <K>(groups: Map<K, string[]>) =>
    [...groups].map(([key, names]) => [code(`${key}`), names.map(code).join(", ")]).sort();
  return [
    "# Errors",
    "A failed call rejects with a `DenamoError`. Its `code` says why. Two more fields say whether you may retry:",
    "- `isTemporary`: the same call may succeed later.\n" +
    "- `definite`: the call has changed nothing. If this is false, a write may have taken effect.",
    "If a `signal` aborted the call, the code is `aborted`, and the error's `cause` is the signal's reason.",
    "## Error codes common to all protocols",
    table(head, FAILURE_CODES.map(row)),
    "## Additional client error codes",
    table(head, [...meanings.keys()].filter((name) => !ofNodes.has(name)).sort().map(row)),
    "## Redis error replies",
    "The first word of the reply depends on the code. Every failure that is not definite begins with `TIMEOUT`. " +
    "In a pipeline, `CLUSTERDOWN` and `TRYAGAIN` " +
    "[may become `ERR`](../develop/retries-and-idempotence.md#redis-and-http).",
    table(
      ["first word", "codes"],
      listed(
        Map.groupBy(FAILURE_CODES, (name) => new RequestFailed(definiteFailure(name, "")).message.trim()),
      ),
    ),
    "## HTTP status codes",
    'The body is `{"error":{"code":…,"message":…,"definite":…}}`. A code that is not listed gets 409. ' +
    "A transaction that is in doubt gets 422, whatever its code.",
    table(["status", "codes"], listed(Map.groupBy(Object.keys(STATUSES), (name) => STATUSES[name]))),
    "The command line prints the same JSON, and has [exit codes](commands.md#exit-codes).",
  ];
}

async function metrics(): Promise<string[]> {
  await using cluster = await Cluster.inProcess({ nodes: 1, seed: 1 });
  const status = await cluster.run(async () => await (await cluster.connect()).admin("status", {}));
  const admission = { waiting: 0, maxInFlight: 0, isShedding: false };
  const list = (metrics: ReturnType<typeof nodeMetrics>) =>
    table(
      ["metric and labels", "type", "meaning"],
      Object.entries(metrics).map(([name, [type, help, value]]) => [
        [name, ...labelsOf(value).map((label) => `{${label}}`)].map(code).join(" "),
        type,
        help,
      ]),
    );
  return [
    "# Metrics",
    "Each node serves these metrics for Prometheus at `/metrics` of its HTTP port. With a certificate and a secret, " +
    "Prometheus needs [a user](../operate/monitoring.md#a-user-for-prometheus). denamo comes with a " +
    "[Prometheus configuration](../../conf/prometheus.yaml), [alerts](../../conf/alerts.yaml) and a " +
    "[Grafana dashboard](../../conf/grafana.json).",
    shell(["curl http://127.0.0.1:8080/metrics"]),
    "## Requests and latency",
    list(portMetrics(new RequestMetrics(), new Histogram(), admission)),
    "## The node and its cluster",
    list(nodeMetrics(status)),
  ];
}

/** The pages by name. Each function returns blocks of Markdown. */
export const REFERENCES = { settings, commands, "redis-commands": redisCommands, http, errors, metrics };
