import type { SecretStep } from "../../actors/admin_rules/secrets.ts";
import { formatAddress } from "../../storage/env/address.ts";
import { LIMITS } from "../../storage/util/limits.ts";
import type { Signed } from "../common/certificates.ts";
import { answer, command, CommandError, EXIT, WHERE } from "../common/command.ts";
import { SECRET_VARIABLE } from "../common/config.ts";
import { connectOptionsFrom, newSecretFrom } from "../common/keys.ts";
import { accepted, connectTo } from "../common/node_client.ts";
import { counted } from "../common/paint.ts";
import { withDefault } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";

const SECRET_BYTES = 32;

export const secretNew = command({
  name: "secret new",
  summary: "Generate the cluster secret, which is required to run nodes on several machines",
  details:
    "Writes a new file that only you can read. Copy it to every machine of the cluster, and start each node with\n" +
    "--secret-path FILE. Other commands find it through DENAMO_SECRET_PATH or the node's --config-path.\n" +
    "The secret grants full access.",
  examples: ["secret new cluster.secret"],
  words: ["FILE"],
  flags: {},
  async run(_flags, context, [path]) {
    const { random } = await context.environment();
    const secret = random.bytes(SECRET_BYTES).toBase64({ alphabet: "base64url" });
    context.terminal.writeSecret(path!, `${secret}\n`);
    context.terminal.inheritOwner(path!);
    context.terminal.out(`wrote ${path}; copy it to every node, and pass it with --secret-path\n`);
  },
});

/**
 * Builds the command for one step of rotating the cluster secret. `done` is the verb for the success message, such as
 * "accepted".
 */
function secretStep(step: SecretStep["step"], summary: string, details: string, done: string) {
  return command({
    name: `secret ${step}`,
    summary,
    details: `${details}\n` +
      "Every member must be up and have completed the previous step. Each member rewrites its own secret file.\n" +
      "You may repeat a step. denamo status shows the secrets of all members.",
    examples: [`secret ${step} new.secret`],
    words: ["FILE"],
    flags: WHERE,
    async run(flags, context, [path]) {
      const { terminal } = context;
      const secret = newSecretFrom(terminal, path!);
      const { secrets = [] } = connectOptionsFrom(terminal, formatAddress(flags));
      if (secrets.length === 0) {
        const advice = "give it with --config-path or DENAMO_SECRET_PATH, and do not log in as a user";
        throw new CommandError(`this command needs the cluster's current secret: ${advice}`, EXIT.usage);
      }
      // Connect with the new secret for the last step, which closes all connections that were made with any other
      // secret.
      if (step === "finish") terminal.setVariable(SECRET_VARIABLE, [secret, ...secrets].join(" "));
      await using client = await connectTo(flags, context);
      const outcome = await client.admin("changeSecret", { step, secret }, { timeoutMs: LIMITS.deadlineMs });
      const { name, members } = accepted(outcome);
      answer(context, { message: `the secret ${name} is ${done} by ${counted(members, "member")}` });
    },
  });
}

export const secretAdd = secretStep(
  "add",
  "Rotate the secret, step 1 of 3: all members also accept the new one",
  "Generate FILE with denamo secret new. The next step is denamo secret use.",
  "accepted",
);

export const secretUse = secretStep(
  "use",
  "Rotate the secret, step 2 of 3: all members use the new one",
  "Then issue every user a new file with denamo user password. The next step is denamo secret finish.",
  "used",
);

export const secretFinish = secretStep(
  "finish",
  "Rotate the secret, step 3 of 3: all members reject the old one",
  "User files issued before denamo secret use stop working.",
  "the only one accepted",
);

const HOSTS = kind.list(kind.host);

export const certificateNew = command({
  name: "certificate new",
  summary: "Generate a certificate for HTTPS, if you have no certificate authority (CA)",
  details:
    "HOSTS are the names and addresses of the machine, separated by commas. Writes HOST.pem and HOST.key (HOST is\n" +
    "the first of them), and the CA files authority.pem and authority.key if they do not exist yet. Run it once for\n" +
    "each machine, in the same directory. Start a node with --http-certificate HOST.pem --http-key HOST.key.\n" +
    "Clients need authority.pem. Keep authority.key elsewhere: anyone who has it can issue certificates.",
  examples: ["certificate new node1.example,10.0.0.1"],
  words: ["HOSTS"],
  flags: {
    days: withDefault(kind.integer(1, 3_650, "DAYS"), 365, "How long the certificate is valid"),
    directory: withDefault(kind.directory, ".", "Directory for the certificate and key files"),
  },
  async run({ days, directory }, { terminal }, [words]) {
    const hosts = HOSTS.fromText(words!);
    const name = hosts?.[0]?.replaceAll(":", "_"); // Windows allows no colon in the name of a file
    if (hosts === undefined || name === undefined) {
      const problem = `expected names and addresses without ports, separated by commas, not "${words}"`;
      throw new CommandError(problem, EXIT.usage);
    }
    const { join } = await import("node:path");
    const at = (file: string) => join(directory, file);
    const { newAuthority, signedBy } = await import("../common/certificates.ts");
    const write = (name: string, { key, certificate }: Signed) => {
      terminal.writeSecret(at(`${name}.key`), key);
      terminal.writeSecret(at(`${name}.pem`), certificate);
    };
    try {
      const isNew = !terminal.hasFile(at("authority.pem"));
      const authority = isNew ? await newAuthority() : {
        certificate: terminal.readFile(at("authority.pem")),
        key: terminal.readSecret(at("authority.key")),
      };
      if (isNew) {
        write("authority", authority);
        terminal.out(
          `created a new certificate authority (CA), ${
            at("authority.pem")
          }; generate the other machines' certificates in this ` +
            "directory too, so that they share this CA\n",
        );
      }
      write(name, await signedBy(authority, hosts, days));
      for (const file of [`${name}.key`, `${name}.pem`]) terminal.inheritOwner(at(file));
    } catch (error) {
      throw new CommandError(error);
    }
    terminal.out(`wrote ${at(`${name}.pem`)} and ${at(`${name}.key`)}, valid for ${days} days\n`);
  },
});
