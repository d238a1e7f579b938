/** Tests what a node does for the sake of earlier releases. `campaign upgrade` runs the real release before. */

import { FORMAT_VERSION } from "../../../storage/journal/format.ts";
import { isSegment } from "../../../storage/journal/segments.ts";
import { frameOf } from "../../../net/testing/message_samples.ts";
import { READINGS, spokenIn } from "../../../net/test_cluster/instruments/tap.ts";
import type { Frame } from "../../../net/wire/frames/frame.ts";
import { validateHello } from "../../../net/wire/handshake.ts";
import { HELLO } from "../../../net/wire/messages/handshake_messages.ts";
import { readMessage } from "../../../net/wire/messages/message.ts";
import { cluster as startListeners } from "../../../net/testing/harness.ts";
import type { CapturedPacket } from "../../../storage/env/simulated/links.ts";
import { u32At } from "../../../storage/util/bytes.ts";
import { assertEquals, assertMatch } from "../../../storage/util/testing/assert.ts";
import { linesOf, readFolder } from "../../fixtures/folder.ts";
import type { RecordedFrame } from "../../fixtures/frames.ts";
import { BACKUP, backUp } from "../helpers/backups.ts";
import { nodeName, onStage, type Stage } from "../helpers/stage.ts";

/** Whether the journal of node 0 in this directory has a format that 0.2.0 refuses. */
function isMarked({ world }: Stage, directory: string): boolean {
  return [...world.disk(nodeName(0)).snapshot()].some(([path, bytes]) =>
    `/${path}`.startsWith(`${directory}/node/`) && isSegment(path) && u32At(bytes!, 8) > FORMAT_VERSION
  );
}

Deno.test("a node marks its directory and its backups before its first transaction", () =>
  onStage({ nodes: 1 }, async (stage) => {
    await backUp(stage, 0);
    assertEquals([isMarked(stage, "/data"), isMarked(stage, BACKUP)], [true, true]);
  }));

Deno.test("the hello of a member that runs 0.2.0 is refused as too old", async () => {
  const { nodes } = await startListeners(1);
  const folder = readFolder(`${import.meta.dirname}/../../fixtures/0.2.0`);
  const hellos = linesOf<RecordedFrame>(folder, "frames.jsonl").filter(({ kind }) => kind === "hello");
  assertEquals(hellos.length > 1, true);
  for (const { base64 } of hellos) {
    const hello = readMessage(HELLO, frameOf(Uint8Array.fromBase64(base64)));
    assertMatch(JSON.stringify(validateHello(hello, nodes[0]!.nodeInfo)), /the connecting side is too old/);
  }
});

Deno.test("a node tells members of 0.3.0 in its hello that transactions may begin", async () => {
  const seen: CapturedPacket[] = [];
  await onStage({ nodes: 2, onMessage: (packet) => seen.push(packet) }, () => Promise.resolve());
  const stages = new Set<number | undefined>();
  const read = (frame: Frame) => {
    const { nodeInfo, upgradeStage } = readMessage(HELLO, frame);
    if (nodeInfo !== null) stages.add(upgradeStage);
    return { text: "" };
  };
  spokenIn(seen, new Map(READINGS).set(HELLO.number, { name: HELLO.name, read }));
  assertEquals(stages, new Set([3]));
});
