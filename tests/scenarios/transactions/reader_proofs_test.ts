/** Puts transfers between the reads of exports and pages, to show that each part of their proof is needed. */

import { NoteLog } from "../../../actors/dynamo/transaction/notes.ts";
import { NotePoll } from "../../../actors/key_lister/note_poll.ts";
import { Rereader } from "../../../actors/kv/rereader.ts";
import { StoreNotes } from "../../../actors/replica_store/store_notes.ts";
import type { Client } from "../../../net/client/client.ts";
import { replacementScope, replaceMethod } from "../../../net/test_cluster/instruments/methods.ts";
import { decodeUtf8, encodeUtf8 } from "../../../storage/util/bytes.ts";
import { LIMITS } from "../../../storage/util/limits.ts";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { BusyBank, exportWith, summarize, valuesOfLines } from "../helpers/busy_bank.ts";
import { holdStep, reach, transfer } from "../helpers/held_transactions.ts";
import { onStage, replicasOf, type Stage } from "../helpers/stage.ts";

/**
 * Exports two accounts. In each of the first passes, a transfer commits between the two reads, even during a pause.
 *
 * @param afterTransfer runs before the pass goes on
 */
async function exportAcrossTransfers(stage: Stage, passes: number, afterTransfer: () => void = () => {}) {
  const [writer, client] = [await stage.cluster.connect(), await stage.cluster.connect()];
  await transfer(writer);
  const get = client.get.bind(client);
  let reads = 0;
  let previous: Promise<unknown> = Promise.resolve();
  const getInTurn: Client["get"] = <T>(...given: Parameters<Client["get"]>) => {
    const read = previous.then(async () => {
      if (++reads % 2 === 0 && reads <= 2 * passes) {
        assertEquals(await transfer(writer, "a", "b", 600), true);
        afterTransfer();
      }
      return await get<T>(...given);
    });
    previous = read;
    return read;
  };
  const { code, file } = await exportWith(stage, Object.assign(client, { get: getInTurn }), "file");
  return { code, isWhole: summarize(valuesOfLines(file)).total === 0 };
}

Deno.test("an export reads again after a transfer that has stopped waiting for its pause", () =>
  onStage({}, async (stage) => {
    assertEquals(await exportAcrossTransfers(stage, 3), { code: 0, isWhole: true });
  }));

Deno.test("planted bug: an export for which a pause counts as proof is torn", () =>
  onStage({}, async (stage) => {
    using _ = replacementScope();
    replaceMethod(Rereader.prototype, "finish", (finish) =>
      function (this: Rereader, ...given) {
        const { source } = this;
        const trusting: Rereader["source"] = async (pause) => {
          const noted = await source(pause);
          return pause?.step === "renew" ? { keys: [], covers: "all" } : noted;
        };
        return finish.apply(Object.assign(this, { source: trusting }), given);
      });
    assertEquals(await exportAcrossTransfers(stage, 3), { code: 0, isWhole: false });
  }));

/** Returns the notes of each store that writes from now on. */
function watchStores(): Set<StoreNotes> {
  const stores = new Set<StoreNotes>();
  replaceMethod(StoreNotes.prototype, "onWrite", (onWrite) =>
    function (this: StoreNotes, ...given) {
      stores.add(this);
      onWrite.apply(this, given);
    });
  return stores;
}

/** Other keys push the notes of a transfer out before the export has asked for them. */
function exportWithOverflow(stage: Stage) {
  const stores = watchStores();
  const key = new Uint8Array(LIMITS.keyBytes);
  return exportAcrossTransfers(stage, 1, () => {
    for (const { intents } of stores) {
      for (let sizeBytes = 0; sizeBytes < 2 * intents.maxBytes; sizeBytes += key.length) intents.add(key);
    }
  });
}

Deno.test("an export whose marks were overwritten exits 8", () =>
  onStage({}, async (stage) => {
    using _ = replacementScope();
    assertEquals(await exportWithOverflow(stage), { code: 8, isWhole: false });
  }));

Deno.test("planted bug: if an overwritten mark counts as untouched, a torn export exits 0", () =>
  onStage({}, async (stage) => {
    using _ = replacementScope();
    replaceMethod(NoteLog.prototype, "read", (read) =>
      function (this: NoteLog, ...given) {
        const { keys, mark } = read.apply(this, given);
        return { keys: keys ?? [], mark };
      });
    assertEquals(await exportWithOverflow(stage), { code: 0, isWhole: false });
  }));

Deno.test("an owner that was down notes an intent that it gets by repair", () =>
  onStage({}, async (stage) => {
    const { cluster, until } = stage;
    const [leader, , absent] = await replicasOf(await cluster.connect(), "a") as [number, number, number];
    const client = await cluster.connect({ to: [leader], discover: false });
    await cluster.stop(absent);
    using step = holdStep("commit");
    const transferred = transfer(client);
    await reach(stage, step);
    using _ = replacementScope();
    const noted: string[] = [];
    replaceMethod(StoreNotes.prototype, "onWrite", (onWrite) =>
      function (this: StoreNotes, key, object) {
        const since = this.intents.mark;
        onWrite.call(this, key, object);
        const { keys } = this.answer({ scope: { prefixes: [encodeUtf8("a")] }, since });
        noted.push(...keys!.map((key) => decodeUtf8(key)));
      });
    await cluster.start(absent);
    await until(() => noted.length > 0);
    assertEquals(noted, ["a"]);
    step.isReleased = true;
    await transferred;
  }));

Deno.test("planted bug: a page whose confirmation asks other owners is torn", () =>
  onStage({}, async (stage) => {
    using _ = replacementScope();
    replaceMethod(NotePoll.prototype, "read", (read) =>
      function (this: NotePoll, scope, marks, epoch) {
        const others = this.ring().members.filter(({ id }) => !marks.has(id));
        const asked = new Map(others.map(({ id }) => [id, null]));
        return read.call(this, scope, asked, epoch, ({ size }) => size === asked.size, true);
      });
    const client = await stage.cluster.connect();
    const options = { prefix: "{bank}", accounts: 30, payers: 4, renamers: 0 };
    const bank = await new BusyBank(stage, await stage.cluster.connect(), options).start();
    let isWhole = true;
    for (let round = 0; isWhole && round < 50; round++) {
      const values = await Array.fromAsync(client.list({ prefix: "{bank}" }), (entry) => entry.json());
      isWhole = summarize(values).total === bank.whole.total;
    }
    await bank.stop();
    assert(!isWhole);
  }));
