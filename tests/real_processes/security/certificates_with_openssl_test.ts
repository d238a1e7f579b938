/**
 * Tests that the certificates from `denamo certificate new` pass OpenSSL's strict verification, which Python 3.13
 * enables by default.
 */

import { RealTerminal } from "../../../cli/common/terminal.ts";
import { run } from "../../../cli/run.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { assertEquals } from "../../../storage/util/testing/assert.ts";
import { isInstalled, Scratch } from "../helpers/harness.ts";

const P256 = "ecparam -name prime256v1 -genkey -noout";
const OTHER = "/C=DE/O=Shop, Inc./CN=root";

/** The command that makes an authority's key, its name, and its key identifier. */
const AUTHORITIES = {
  "a new authority": null,
  "an authority with an unusual key identifier": [P256, OTHER, "0102030405"],
  "an authority with a P-384 key": ["ecparam -name secp384r1 -genkey", OTHER, "hash"],
  "an authority with an RSA key": ["genrsa -traditional", OTHER, "hash"],
} as const;

for (const [name, authority] of Object.entries(AUTHORITIES)) {
  Deno.test(`a certificate by ${name} passes openssl verify -x509_strict`, {
    ignore: !isInstalled("openssl"),
  }, async () => {
    using scratch = new Scratch();
    const shell = (line: string) => {
      const { code, stderr } = new Deno.Command("sh", { args: ["-c", line], cwd: scratch.path }).outputSync();
      assertEquals(code, 0, `${line}: ${new TextDecoder().decode(stderr)}`);
    };
    if (authority !== null) {
      const [makeKey, subject, keyId] = authority;
      shell(`openssl ${makeKey} -out authority.key && chmod 440 authority.key`);
      shell(
        `openssl req -x509 -key authority.key -subj '${subject}' -addext keyUsage=critical,keyCertSign ` +
          `-addext subjectKeyIdentifier=${keyId} -addext authorityKeyIdentifier=none -out before.pem`,
      );
      shell("cp before.pem authority.pem && chmod 644 authority.pem");
    }
    const terminal = Object.assign(new RealTerminal(), { out() {} });
    const context = Object.create(new CliWorld(), { terminal: { value: terminal } });
    assertEquals(
      await run(["certificate", "new", "node1,127.0.0.1", "--directory", scratch.path], context),
      0,
    );
    for (const purpose of ["sslserver", "sslclient"]) {
      shell(`openssl verify -x509_strict -purpose ${purpose} -CAfile authority.pem node1.pem`);
    }
    shell("cat node1.key node1.pem authority.pem > bundle.pem && openssl x509 -in bundle.pem -noout");
    if (authority !== null) shell("cmp before.pem authority.pem");
  });
}
