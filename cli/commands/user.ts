import type { AccessStatus, UserChange } from "../../actors/messages/access_protocol.ts";
import { ROLES } from "../../actors/admin_rules/users.ts";
import {
  answer,
  command,
  CommandError,
  type Context,
  EXIT,
  JSON_FLAG,
  show,
  WHERE,
} from "../common/command.ts";
import { booleanFlag, repeatable, required, type Values, withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";
import { accepted, connectTo, isRequestFailure } from "../common/node_client.ts";
import { type Paint, table } from "../common/paint.ts";
import { describeAge } from "./status.ts";

/** Options of requests that change a user. The timeout is long, because several members have to answer. */
const CHANGE = { timeoutMs: 15_000 };
const PASSWORD_BYTES = 24;
const ROLE_HELP = "Permissions: read-only, read-write, or full access";
const PREFIX = repeatable(
  kind.prefix,
  "Allow only keys that begin with this literal text; repeat it to allow more",
);
const NO_LIST = {
  flags: ["--prefixes"],
  advice: "give each prefix its own flag, as in --prefix cart: --prefix session:",
};

export const userAdd = command({
  name: "user add",
  summary: "Add a user, who can access the cluster without knowing the cluster secret",
  details:
    "Generates a password and writes it to a new file that only you can read. Give the file to the user, who sets\n" +
    "DENAMO_USER_PATH to its path. The roles are read, write and admin. Each includes the permissions of the\n" +
    "previous ones.",
  examples: ["user add shop shop.user --role write --prefix cart: --prefix session:"],
  words: ["NAME", "FILE"],
  flags: {
    role: withDefault(kind.choice(...ROLES), "write", ROLE_HELP),
    prefix: PREFIX,
    ...WHERE,
  },
  refuses: NO_LIST,
  run: ({ role, prefix: prefixes = [], ...where }, context, words) =>
    setPassword(where, context, words, { role, prefixes }),
});

export const userPassword = command({
  name: "user password",
  summary: "Generate a new password for a user; the permissions stay the same",
  details:
    "Writes the password to a new file, as denamo user add does. Connections with the old password are closed.\n" +
    "If you rotate the cluster secret, do this for every user: the file also contains the CA certificate that\n" +
    "verifies the nodes.",
  examples: ["user password shop new.user"],
  words: ["NAME", "FILE"],
  flags: WHERE,
  run: (flags, context, words) => setPassword(flags, context, words, null),
});

/** Create a password, write it to a file, and give it to the cluster. If the cluster refuses, remove the file. */
async function setPassword(
  where: Values<typeof WHERE>,
  context: Context,
  words: readonly string[],
  rights: UserChange["rights"],
): Promise<void> {
  const [name, path] = words as [string, string];
  const { terminal } = context;
  await using client = await connectTo(where, context);
  const { authority } = await client.admin("users", {});
  if (authority === null) {
    const advice = 'generate one with "denamo secret new FILE", and start every node with --secret-path FILE';
    throw new CommandError(`users can be added only if the cluster has a secret: ${advice}`);
  }
  const { random } = await context.environment();
  const password = random.bytes(PASSWORD_BYTES).toBase64({ alphabet: "base64url" });
  // Write the file before changing the password, so that a failed write leaves the old password valid.
  terminal.writeSecret(path, `${JSON.stringify({ user: name, password, authority })}\n`);
  try {
    accepted(await client.admin("changeUser", { name, rights, password }, CHANGE));
  } catch (error) {
    const mayHaveHappened = isRequestFailure(error) && !error.definite;
    if (!mayHaveHappened) terminal.remove(path);
    throw error;
  }
  answer(context, { message: "Ok", ...rights });
}

export const userRights = command({
  name: "user rights",
  summary: "Change a user's permissions; the password stays the same",
  details:
    "Replaces all of the user's permissions, so specify the role and either --prefix or --all-keys. The user's\n" +
    "connections are closed, and clients get the new permissions when they reconnect.",
  examples: ["user rights shop --role read --prefix cart:", "user rights shop --role admin --all-keys"],
  words: ["NAME"],
  flags: {
    role: required(kind.choice(...ROLES), ROLE_HELP),
    prefix: PREFIX,
    "all-keys": booleanFlag("Every key"),
    ...WHERE,
  },
  rivals: [["prefix", "all-keys"]],
  refuses: NO_LIST,
  async run({ role, prefix: prefixes = [], "all-keys": hasAllKeys, ...where }, context, [name]) {
    if (prefixes.length === 0 && !hasAllKeys) {
      throw new CommandError(
        "specify which keys the user may access, with --prefix or --all-keys",
        EXIT.usage,
      );
    }
    await using client = await connectTo(where, context);
    const change = { name: name!, rights: { role, prefixes }, password: null };
    accepted(await client.admin("changeUser", change, CHANGE));
    answer(context, { message: "Ok", ...change.rights });
  },
});

export const userRemove = command({
  name: "user remove",
  summary: "Remove a user",
  details: "The user's connections are closed.",
  examples: ["user remove shop"],
  words: ["NAME"],
  flags: WHERE,
  async run(flags, context, [name]) {
    await using client = await connectTo(flags, context);
    accepted(await client.admin("changeUser", { name: name!, rights: null, password: null }, CHANGE));
    answer(context, { message: "Ok" });
  },
});

export const userList = command({
  name: "user list",
  summary: "List the users and their permissions",
  examples: ["user list"],
  flags: { ...WHERE, ...JSON_FLAG },
  async run(flags, context) {
    await using client = await connectTo(flags, context);
    const { users, ageMs } = await client.admin("users", {});
    show(flags, context, { users, ageMs }, showUsers);
  },
});

function showUsers({ users, ageMs }: Pick<AccessStatus, "users" | "ageMs">, paint: Paint): string {
  const quoted = (prefix: string): string => /[\s,]/.test(prefix) ? `"${prefix}"` : prefix;
  const rows = users.map((
    { name, role, prefixes },
  ) => [name, role ?? "", prefixes.map(quoted).join(", ") || "any key"]);
  return `${table(paint, ["user", "role", "keys"], rows)}${describeAge(ageMs)}\n`;
}
