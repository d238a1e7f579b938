/** Tests who may send administrative requests. */

import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { User } from "../../actors/admin_rules/users.ts";
import type { NodeContext } from "../../actors/messages/directory.ts";
import { NO_PASSWORD } from "../../actors/admin_rules/testing/users.ts";
import { askOperator } from "./operator_requests.ts";

Deno.test("only a current administrator of all keys can make a backup and download it", async () => {
  const context = { log: { info() {} } } as unknown as NodeContext;
  const requests = {
    backup: { directory: null },
    backupProgress: { number: 1 },
    readBackup: { number: 1, path: "backup.json", offset: 0 },
    endBackup: { number: 1 },
  };
  for (const [kind, body] of Object.entries(requests)) {
    const ask = async (role: User["role"], prefixes: readonly string[] = [], isCurrent = true) => {
      const sender = { remote: "host", user: { name: "ann", role, prefixes } as User };
      const request = { sender, isCurrent: () => isCurrent, kind, body, timeoutMs: 1000 };
      const answer = await askOperator(context, request, () => Promise.resolve({ ok: true, reply: {} }));
      return answer.ok ? "ok" : answer.code;
    };
    const refused = [ask("read"), ask("write"), ask("admin", ["shop/"]), ask("admin", [], false)];
    assertEquals(await Promise.all(refused), refused.map(() => "forbidden"), kind);
    assertEquals(await ask("admin"), "ok", kind);
  }
});

Deno.test("a change of users names its admin, for the check against the table of a majority", async () => {
  const context = { log: { info() {} } } as unknown as NodeContext;
  const user: User = { name: "ann", role: "admin", prefixes: [], ...NO_PASSWORD };
  const body = { name: "bob", rights: null, password: null };
  const request = {
    sender: { remote: "host", user },
    isCurrent: () => true,
    kind: "changeUser",
    body,
    timeoutMs: 1,
  };
  const answer = await askOperator(context, request, (_, reply) => Promise.resolve({ ok: true, reply }));
  assertEquals(answer, { ok: true, reply: { ...body, admin: user } });
});
