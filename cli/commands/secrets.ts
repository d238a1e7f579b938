import type { Signed } from "../certificates.ts";
import { command, CommandError, EXIT } from "../command.ts";
import { defaulted } from "../flags.ts";
import * as kind from "../kinds.ts";
import type { Terminal } from "../terminal.ts";

const SECRET_BYTES = 32;

export const secretNew = command({
  name: "secret new",
  summary: "Make the secret that lets the nodes of a cluster run on several machines",
  details:
    "Writes a new file that only you can read. Copy it to every machine of the cluster, and start each node\n" +
    "with --secret-path FILE. Other commands read it from DENAMO_SECRET_PATH. With the secret one can do everything.",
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
    const { signedBy } = await import("../certificates.ts");
    try {
      const authority = await authorityIn(terminal, at);
      write(terminal, at, name, await signedBy(authority, hosts, days));
    } catch (error) {
      throw new CommandError(error);
    }
    terminal.out(`wrote ${at(`${name}.pem`)} and ${at(`${name}.key`)}, valid for ${days} days\n`);
  },
});

/** Read the files of the certificate authority in the directory. If there are none, create a new authority. */
async function authorityIn(terminal: Terminal, at: (file: string) => string): Promise<Signed> {
  const path = at("authority.pem");
  if (terminal.hasFile(path)) {
    return { certificate: terminal.readFile(path), key: terminal.readSecret(at("authority.key")) };
  }
  const { newAuthority } = await import("../certificates.ts");
  const authority = await newAuthority();
  write(terminal, at, "authority", authority);
  return authority;
}

function write(terminal: Terminal, at: (file: string) => string, name: string, signed: Signed): void {
  terminal.writeSecret(at(`${name}.key`), signed.key);
  terminal.writeSecret(at(`${name}.pem`), signed.certificate);
}
