import { assert, assertEquals, assertThrows } from "../../storage/util/testing/assert.ts";
import { readAddresses } from "./addresses.ts";

Deno.test("an address without a port has the default port", () => {
  const { addresses } = readAddresses("localhost, [::1],[::1]:7,10.0.0.1:8\n", {});
  assertEquals(addresses, ["localhost:3001", "[::1]:3001", "[::1]:7", "10.0.0.1:8"]);
  assertEquals(readAddresses("denamo:7", {}).addresses, ["denamo:7"]);
  for (const wrong of ["3001", "::1", "a:", "a:70000"]) {
    assertThrows(() => readAddresses(wrong, {}), Error, "is not host:port");
  }
});

Deno.test("a URL gives several hosts, and a user or the secret", () => {
  const [user, password, authority] = ["a@b", "p:@/?#%, +é", "-----BEGIN\nx+/=\n"];
  const [u, p, a] = [user, password, authority].map(encodeURIComponent);
  assertEquals(readAddresses(`denamo://${u}:${p}@one,[::1]:7/?authority=${a}\n`, { zone: "z" }), {
    addresses: ["one:3001", "[::1]:7"],
    options: { user, password, authority, zone: "z" },
  });
  assertEquals(readAddresses("denamo://:se-cret=@one", {}).options, { secrets: ["se-cret="] });
  assertEquals(readAddresses(["denamo://one"], {}), { addresses: ["one:3001"], options: {} });
  assertThrows(() => readAddresses("denamo://a:b@one", { user: "c" }), Error, "not both");
});

Deno.test("a URL that is almost right is refused, and the error does not show its password", () => {
  const wrong = [
    "ann:hunter2@host",
    "redis://ann:hunter2@host",
    "denamo:/ann:hunter2@host",
    "denamo://ann:hunter2",
    "denamo:ann:hunter2",
    encodeURIComponent("denamo://ann:hunter2@host"),
    "denamo://hunter2@host",
    "denamo://ann:hunter2%@host",
    "denamo://ann:hunter2/x@host",
    "denamo://ann:hunter2@host:port",
    "denamo://ann:hunter2@host/0",
    "denamo://host?password=hunter2",
    ["denamo://ann:hunter2@a", "denamo://ann:hunter2@b"],
    new URL("denamo://ann:hunter2@host"),
  ];
  for (const url of wrong) {
    const error = assertThrows(() => readAddresses(url as string, {}), Error, "URL");
    assert(!Deno.inspect(error).includes("hunter2"), error.message);
  }
});

Deno.test("a URL with an empty secret is refused, so that the client does not connect without encryption", () => {
  assertThrows(() => readAddresses("denamo://:@one", {}), Error, "the secret in the URL is empty");
});
