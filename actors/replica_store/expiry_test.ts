import type { Engine } from "../../storage/engine/engine.ts";
import { assert, assertEquals } from "../../storage/util/testing/assert.ts";
import { fake } from "../runtime/testing/fake.ts";
import { ExpiryIndex } from "./expiry.ts";
import { createVersion, type StoredObject } from "../dynamo/object/object.ts";
import { merge } from "../dynamo/object/merge.ts";
import { encodeObject } from "../dynamo/object/codec.ts";
import { Records } from "./records.ts";
import { crc32c } from "../../storage/util/crc32c.ts";

/** Each owner of a partition waits this much longer than the previous owner. */
const TURN_MS = 15_000;
/** If an expired key was not deleted, it is reported again after this time. */
const AGAIN_MS = 30_000;

/** An object with one value for each of these expiry times. A value with the time `Infinity` never expires. */
function objectOf(...expires: readonly number[]): StoredObject {
  return expires.map((expiresMs, n) => {
    const outcome = createVersion(null, {
      context: [],
      value: Uint8Array.of(n),
      crc32c: crc32c(Uint8Array.of(n)),
      requestId: n.toString(16).padStart(32, "0"),
      wallMs: 1,
      dot: { writerId: n.toString(16).padStart(32, "a"), counter: 1 },
      ...(expiresMs < Infinity && { expiresMs }),
    });
    assert(outcome.ok);
    return outcome.object;
  }).reduce((a, b) => merge(a, b));
}

/** An {@link ExpiryIndex} for four partitions. Only partition 2 has keys. */
class Stage {
  /** How many keys a page has. */
  pageKeys = 1;
  readonly objects = new Map<number, StoredObject>();
  readonly expiry: ExpiryIndex;

  constructor() {
    const scan = ({ partition, after }: { readonly partition: number; readonly after?: Uint8Array }) => {
      const keys = [...this.objects.keys()].sort().filter((key) =>
        partition === 2 && key > (after?.[0] ?? -1)
      );
      const entries = keys.slice(0, this.pageKeys).map((key) => ({
        key: Uint8Array.of(key),
        record: encodeObject(this.objects.get(key)!),
      }));
      return { entries, done: keys.length <= this.pageKeys };
    };
    this.expiry = new ExpiryIndex(
      new Records({ scan } as unknown as Engine, fake().environment.log),
    );
  }

  put(key: number, ...expires: readonly number[]): void {
    const object = objectOf(...expires);
    this.objects.set(key, object);
    this.expiry.note(2, object);
  }

  /**
   * All keys that are due at this time. `turn` is the position of this node among the owners; -1 if it is not an owner.
   */
  async dueAt(nowMs: number, turn = 0): Promise<number[]> {
    const due: number[] = [];
    for (let steps = 0;; steps++) {
      assert(steps < 100, "it never ends");
      const step = await this.expiry.step(4, nowMs, (partition) => {
        assert(partition < 4, "there is no such partition");
        return partition === 2 ? turn : -1;
      });
      if (step === null) return due;
      due.push(...step.due.map(({ key }) => key[0]!));
    }
  }
}

Deno.test("expiry: a key counts as expired when all of its values have expired, and not before", async () => {
  const stage = new Stage();
  stage.pageKeys = 3;
  stage.put(1, 1_000);
  stage.put(2, 900_000);
  stage.put(3, Infinity);
  stage.put(4, 1_000, Infinity);
  stage.put(5, 1_000, 2_000);
  assertEquals(await stage.dueAt(999), []);
  assertEquals(await stage.dueAt(1_000), [1]);
  assertEquals(await stage.dueAt(1_999), []);
  assertEquals(await stage.dueAt(2_000), [1, 5]);
  stage.objects.delete(1);
  stage.objects.delete(5);
  assertEquals(await stage.dueAt(899_999), []);
  assertEquals(await stage.dueAt(900_000), [2]);
});

Deno.test("expiry: an expired key that was not deleted is reported again after 30 seconds", async () => {
  const stage = new Stage();
  stage.put(1, 1_000);
  assertEquals(await stage.dueAt(1_000), [1]);
  assertEquals(await stage.dueAt(1_000 + AGAIN_MS - 1), []);
  assertEquals(await stage.dueAt(1_000 + AGAIN_MS), [1]);
});

Deno.test("expiry: the first owner of a key reports it as expired, and the second owner only some time later", async () => {
  const stage = new Stage();
  stage.expiry.note(0, objectOf(1_000)); // a partition that belongs to other nodes
  stage.put(1, 1_000);
  stage.put(2, 5_000);
  assertEquals(await stage.dueAt(900_000, -1), []);
  assertEquals(await stage.dueAt(1_000 + TURN_MS - 1, 1), []);
  assertEquals(await stage.dueAt(1_000 + TURN_MS, 1), [1]);
  stage.objects.delete(1);
  assertEquals(await stage.dueAt(900_000, 1), [2]);
});

Deno.test("expiry: if a value is written while its partition is being scanned, its expiry is still detected", async () => {
  const stage = new Stage();
  stage.put(2, 900_000);
  stage.put(3, 1_000);
  const turnOf = (partition: number) => partition === 2 ? 0 : -1;
  assertEquals((await stage.expiry.step(4, 1_000, turnOf))?.due, []); // reads the page with key 2
  stage.put(1, 2_000);
  stage.put(0, 950_000);
  assertEquals(await stage.dueAt(1_000), [3]);
  stage.objects.delete(3);
  assertEquals(await stage.dueAt(2_000), [1]);
});
