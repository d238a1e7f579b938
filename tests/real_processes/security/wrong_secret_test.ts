/**
 * Restarts a member with a different cluster secret, or with none. Both that member and the rest of the cluster must
 * report the cause, and recommend the right fix.
 */

import { Client } from "../../../net/client/client.ts";
import { assert, assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { Fleet } from "../helpers/fleet.ts";
import { newSecret, Scratch, until } from "../helpers/harness.ts";

Deno.test("if a member restarts with another secret or with none, status says so, and advises restarting only that member", async () => {
  using scratch = new Scratch();
  const secrets = [newSecret(), newSecret()] as const;
  const paths = secrets.map((secret, index) => {
    Deno.writeTextFileSync(`${scratch.path}/${index}`, secret, { mode: 0o600 });
    return `${scratch.path}/${index}`;
  });
  let ownFlags = ["--secret-path", paths[0]!];
  await using fleet = await Fleet.start({
    flags: (place) => place === 2 ? ownFlags : ["--secret-path", paths[0]!],
    connect: { secrets: [secrets[0]] },
  });
  await fleet.stop(2);
  ownFlags = ["--secret-path", paths[1]!];
  await fleet.boot(2);
  const untilReported = async (place: number, secret: string | null, code: string) => {
    await using client = await Client.connect([fleet.address(place)], {
      ...secret && { secrets: [secret] },
      discover: false,
    });
    return await until(`${code} at node ${place}`, async () => {
      const { problems } = await client.admin("health", {});
      const isReported = problems.some((problem) => problem.code === code && /secret/.test(problem.message));
      return isReported ? problems : undefined;
    });
  };

  const atOthers = await untilReported(0, secrets[0], "member-down");
  assertMatch(
    atOthers[0]!.message,
    /is running, but this node cannot connect to it: the two nodes have different secrets/,
  );
  assertEquals(atOthers.flatMap(({ help }) => help), [{
    purpose: "restart it with the same secret as the other members; then check it with",
    command: `denamo health -p ${fleet.ports[2]}`,
  }]);

  await until("a mismatch with both other members", async () => {
    const problems = await untilReported(2, secrets[1], "no-majority");
    return problems.filter(({ message }) => message.includes("different secrets")).length === 2;
  });
  const atMember = await untilReported(2, secrets[1], "no-majority");
  const changes = atMember.flatMap(({ help }) => help).filter(({ purpose }) => /start|stop/.test(purpose));
  assert(changes.length > 0);
  for (const { purpose, command } of changes) {
    assertMatch(purpose, /^restart this node with the same secret/);
    assertEquals(command, `denamo health -p ${fleet.ports[2]}`);
  }

  await fleet.stop(2);
  ownFlags = [];
  await fleet.boot(2);
  for (const [place, secret] of [[0, secrets[0]], [2, null]] as const) {
    await until(`advice about the missing secret at node ${place}`, async () => {
      const problems = (await untilReported(place, secret, "member-down"))
        .filter(({ code }) => ["member-down", "no-majority", "no-quorum"].includes(code));
      return problems.every(({ help }) => /both have the cluster's secret/.test(help[0]!.purpose));
    });
  }
});
