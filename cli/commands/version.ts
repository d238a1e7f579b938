import configuration from "../../deno.json" with { type: "json" };
import { answer, command, JSON_FLAG } from "../common/command.ts";
import { booleanFlag } from "../common/flags.ts";
import { paint, table } from "../common/paint.ts";

/** The licences of the runtime and of the packages in the program. A test compares the list with the packages. */
export const LICENCES: Readonly<Record<string, string>> = {
  "denamo": configuration.license,
  "deno": "MIT",
  "v8": "BSD-3-Clause",
  "@std": "MIT",
  "@exodus/bytes@1.16.0": "MIT",
  "@ioredis/commands@2.4.0": "MIT",
  "@logtape/logtape@2.4.3": "MIT",
  "@noble/hashes@2.5.1": "MIT",
  "@peculiar/asn1-asym-key@3.3.1": "MIT",
  "@peculiar/asn1-cms@3.3.1": "MIT",
  "@peculiar/asn1-csr@3.3.1": "MIT",
  "@peculiar/asn1-ecc@3.3.1": "MIT",
  "@peculiar/asn1-pfx@3.3.1": "MIT",
  "@peculiar/asn1-pkcs8@3.3.1": "MIT",
  "@peculiar/asn1-pkcs9@3.3.1": "MIT",
  "@peculiar/asn1-rsa@3.3.1": "MIT",
  "@peculiar/asn1-schema@3.3.1": "MIT",
  "@peculiar/asn1-x509-attr@3.3.1": "MIT",
  "@peculiar/asn1-x509-post-quantum@3.3.1": "MIT",
  "@peculiar/asn1-x509@3.3.1": "MIT",
  "@peculiar/utils@4.2.0": "MIT",
  "@peculiar/x509@3.2.0": "MIT",
  "asn1js@4.1.0": "BSD-3-Clause",
  "debug@4.4.3": "MIT",
  "denque@2.1.0": "Apache-2.0",
  "htm@3.1.1": "Apache-2.0",
  "preact": "MIT", // the package htm contains it
  "ioredis@6.2.0": "MIT",
  "lodash@4.18.1": "MIT",
  "ms@2.1.3": "MIT",
  "redis-errors@1.2.0": "MIT",
  "reflect-metadata@0.2.2": "Apache-2.0",
  "standard-as-callback@2.1.0": "MIT",
  "tslib@1.14.1": "0BSD",
  "tsyringe@4.10.0": "MIT",
  "uplot@1.6.32": "MIT",
  "wasmoon-lua5.1@1.18.13": "MIT",
  "lua": "MIT", // bundled in the package wasmoon-lua5.1
};

export const version = command({
  name: "version",
  summary: "Show denamo's version and what it runs on",
  examples: ["version", "version --verbose"],
  flags: { verbose: booleanFlag("Also show the commit, the platform and all licences"), ...JSON_FLAG },
  run({ verbose, json }, context) {
    const versions = { denamo: configuration.version, deno: Deno.version.deno, v8: Deno.version.v8 };
    const more = verbose && { commit: ownCommit(), target: Deno.build.target, licences: LICENCES };
    if (json) return answer(context, { ...versions, ...more });
    const { terminal } = context;
    terminal.out(`denamo ${versions.denamo} (deno ${versions.deno}, v8 ${versions.v8})\n`);
    if (!more) return;
    terminal.out(`commit ${more.commit ?? "unknown"}, for ${more.target}\n\n`);
    terminal.out(table(paint(terminal.coloured), ["part", "licence"], Object.entries(more.licences)));
  },
});

/** The compiled program reads its commit from this file, which `deno task compile` puts into it. */
export const COMMIT_FILE = "dist/commit";

/** Returns the commit from which this program was made; null if it is unknown. */
function ownCommit(): string | null {
  const root = new URL("../../", import.meta.url);
  return Deno.build.standalone ? read(new URL(COMMIT_FILE, root)) || null : readCommit(root);
}

/** Reads a git checkout's current commit from its `.git` directory. Returns null if there is none. */
export function readCommit(root: URL): string | null {
  const git = new URL(".git/", root);
  const head = read(new URL("HEAD", git));
  if (!head.startsWith("ref: ")) return head || null;
  const branch = head.slice("ref: ".length);
  const packed = read(new URL("packed-refs", git)).split("\n").find((line) => line.endsWith(` ${branch}`));
  return read(new URL(branch, git)) || packed?.split(" ")[0] || null;
}

function read(file: URL): string {
  try {
    return Deno.readTextFileSync(file).trim();
  } catch {
    return "";
  }
}
