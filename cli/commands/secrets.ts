import type { Signed } from "../common/certificates.ts";
import { command, CommandError, EXIT } from "../common/command.ts";
import { defaulted } from "../common/flags.ts";
import * as kind from "../common/kinds.ts";

const SECRET_BYTES = 32;

export const secretNew = command({
  name: "secret new",
  summary: "Make the secret that lets the nodes of a cluster run on several machines",
  details:
    "Writes a new file that only you can read. Copy it to every machine of the cluster, and start each node\n" +
    "with --secret-path FILE. Other commands find it by DENAMO_SECRET_PATH, or by the node's --config-path.\n" +
    "The secret gives every right.",
  examples: ["secret new cluster.secret"],
  words: ["FILE"],
  flags: {},
  async run(_flags, context, [path]) {
    const { random } = await context.environment();
    const secret = random.bytes(SECRET_BYTES).toBase64({ alphabet: "base64url" });
    context.terminal.writeSecret(path!, `${secret}\n`);
    context.terminal.out(`wrote ${path}; start every node with --secret-path and a copy of it\n`);
  },
});

const HOSTS = kind.list(kind.host);

export const certificateNew = command({
  name: "certificate new",
  summary: "Make a certificate for HTTPS, if you have no certificate authority",
  details:
    "HOSTS are the names and addresses of the machine, separated by commas. Writes HOST.pem and HOST.key (HOST is\n" +
    "the first of them), and authority.pem and authority.key if they do not exist yet. Run it once for each\n" +
    "machine or tool, in the same directory. Start a node with --http-certificate HOST.pem --http-key HOST.key, and\n" +
    "perhaps --http-authority authority.pem. Keep authority.key elsewhere: everybody who has it can make certificates.",
  examples: ["certificate new node1.example,10.0.0.1"],
  words: ["HOSTS"],
  flags: {
    days: defaulted(kind.integer(1, 3_650, "DAYS"), 365, "How long the certificate is valid"),
    directory: defaulted(kind.directory, ".", "The directory of these files"),
  },
  async run({ days, directory }, { terminal }, [words]) {
    const hosts = HOSTS.fromText(words!);
    const [name] = hosts ?? [];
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
          `made a new authority, ${
            at("authority.pem")
          }; make the certificates of all other machines in this ` +
            "directory, too, so that they have the same authority\n",
        );
      }
      write(name, await signedBy(authority, hosts, days));
    } catch (error) {
      throw new CommandError(error);
    }
    terminal.out(`wrote ${at(`${name}.pem`)} and ${at(`${name}.key`)}, valid for ${days} days\n`);
  },
});
