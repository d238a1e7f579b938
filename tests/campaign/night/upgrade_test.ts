/** Tests the campaign `upgrade` itself: the old and the new version are the same commit. */

import { assertEquals, assertMatch, assertRejects } from "../../../storage/util/testing/assert.ts";
import { CliWorld } from "../../../cli/testing/world.ts";
import { Fleet } from "../../real_processes/helpers/fleet.ts";
import { upgradeRun } from "../upgrade_campaign.ts";

/** A shallow clone has no other commit than HEAD. */
const UPGRADE = {
  keys: 500,
  valueBytes: 100,
  perSecond: 300,
  flags: ["--partitions", "32"],
  everyMs: 1_000,
  calmMs: 0,
  calmRequests: 100,
  limitMs: 120_000,
  from: "HEAD",
};

Deno.test("real processes: three nodes go from a commit to the checkout and back, and no call fails", async () => {
  const world = new CliWorld();
  assertEquals(await upgradeRun(UPGRADE, world), [], world.stdout);
  assertMatch(world.stdout, /( runs the checkout\n[^]*){3}( runs HEAD\n[^]*){3} [1-9]\d* atomic calls/);
  assertMatch(world.stdout, /(\b[1-9]\d* transactions committed during the restart\n[^]*){6}/);
  assertMatch(world.stdout, /\n[1-9]\d* Redis commands/);
});

Deno.test("planted bug is caught: an upgrade loses a value, a counter and a Redis key", async () => {
  const { stop } = Fleet.prototype;
  Fleet.prototype.stop = async function (place) {
    const lost = ["key-000000001", "key-000000002", "key-000000003", "counter-0", "redis-0:b"];
    await (await this.door(place)).deleteMany(lost);
    await stop.call(this, place);
  };
  try {
    const problems = (await upgradeRun(UPGRADE, new CliWorld())).join("\n");
    assertMatch(problems, /key-00000000\d: number \d+ was acknowledged, .* shows nothing/);
    assertMatch(problems, /counter-0: /);
    assertMatch(problems, /MGET redis-0:a .* instead of/);
  } finally {
    Fleet.prototype.stop = stop;
  }
});

Deno.test("the upgrade campaign refuses a name that is no commit", async () => {
  for (const from of ["no-such-tag", "HEAD:cli", "--list"]) {
    await assertRejects(() => upgradeRun({ ...UPGRADE, from }, new CliWorld()), Error, "has no such commit");
  }
});
