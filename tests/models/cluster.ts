/**
 * The cluster of `retry_model.ts`: three replicas of one key, with read and write quorums of two. The model builds its
 * calls from the steps in this file.
 *
 * Every version that was created may reach any replica at any later time, like a delayed message or a hinted handoff.
 * Any replica may merge another replica's object, as in read repair and anti-entropy. At most one node is down at a
 * time.
 */

import { encodeObject } from "../../actors/dynamo/object/codec.ts";
import { shownValues } from "../../actors/dynamo/object/conflicts.ts";
import { STORE_PREFIX } from "../../actors/dynamo/object/ids.ts";
import type { Sibling, StoredObject, Write } from "../../actors/dynamo/object/object.ts";
import { descends, type Dot, type VersionVector } from "../../actors/dynamo/object/version_vector.ts";
import { equalBytes } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import type { SimulatedRandom } from "../../storage/env/simulated/random.ts";
import type { Product } from "./product.ts";
import type { RetryRead } from "./retry_checker.ts";
import { choose, type ModelProcess, ModelViolation, type ModelWorld } from "./scheduler.ts";
import { NAMES, namesIn, requestIdOf } from "./values.ts";

const NODES = ["x", "y", "z"] as const;
/** The name of a replica. */
export type ModelNode = typeof NODES[number];

const NOTHING: StoredObject = { vector: [], siblings: [] };
const actorOf = (node: ModelNode) => STORE_PREFIX + `${NODES.indexOf(node)}`.repeat(30);

/**
 * The relative frequencies of background events, keyed by the first word of the step: a delayed write arrives, a
 * replica is repaired, a node goes down, the node comes back, and a replication times out.
 */
export const BACKGROUND_SPEEDS = { reaches: 0.02, repairs: 0.003, removes: 0.03, ends: 0.05, times: 0.05 };

/** The replicas, and the messages between them. */
export class ModelCluster {
  readonly held: Record<ModelNode, StoredObject> = { x: NOTHING, y: NOTHING, z: NOTHING };
  #away: ModelNode | null = null;
  /** How far the wall clock of each node is from the true time. */
  readonly #skewMs: Record<ModelNode, number>;
  readonly #issued = { x: 0, y: 0, z: 0 };
  /** All objects that a replica has ever held. */
  readonly #reached: StoredObject[] = [NOTHING];
  /** The merge of all versions ever created, which every replica will hold once all messages have arrived. */
  #healed = NOTHING;
  /** The cached result of {@link views}. It is reset to null whenever a replica changes. */
  #views: Map<string, StoredObject> | null = null;

  constructor(
    readonly world: ModelWorld,
    readonly product: Product,
    random: SimulatedRandom,
    maxSkewMs: number,
  ) {
    const skew = () => random.pick([0, 0, Math.round(random.between(-maxSkewMs, maxSkewMs))]);
    this.#skewMs = { x: skew(), y: skew(), z: skew() };
    world.spawn("a crash", this.#absences());
    world.spawn("anti-entropy", this.#repairs());
  }

  /** The nodes that are up, excluding those in `except`. */
  present(...except: ModelNode[]): ModelNode[] {
    return NODES.filter((node) => node !== this.#away && !except.includes(node));
  }

  /** Reads two replicas, one after the other. Returns the merge of their objects. */
  *read(): ModelProcess<StoredObject> {
    const first = yield* choose("reads", () => this.present());
    const found = this.held[first];
    const second = yield* choose("reads", () => this.present(first));
    return this.product.merge(found, this.held[second]);
  }

  /**
   * If `node` lacks versions that the write's context refers to, merges another replica's object into its own. That
   * replica may lack them too, so `node` is not guaranteed to have them afterwards.
   */
  *catchUp(node: ModelNode, context: VersionVector): ModelProcess {
    if (descends(this.held[node].vector, context)) return;
    const other = yield* choose(`fetches for ${node} from`, () => this.present(node));
    this.#store(node, this.held[other]);
  }

  /** Creates a version at `node`, as `version_creator.ts` does. Returns the new object; null if it is refused. */
  create(
    node: ModelNode,
    name: string,
    write: Omit<Write, "dot" | "wallMs" | "crc32c">,
  ): StoredObject | null {
    const outcome = this.product.createVersion(this.held[node], {
      ...write,
      crc32c: write.value === null ? 0 : crc32c(write.value),
      dot: { writerId: actorOf(node), counter: this.#issued[node] + 1 },
      wallMs: this.world.nowMs + this.#skewMs[node],
    });
    if (!outcome.ok) return null;
    const { object } = outcome;
    this.#issued[node]++;
    this.#healed = this.product.merge(this.#healed, object);
    this.#hold(node, object);
    this.world.spawn(`a late copy of ${name}`, this.#lateCopies(node, object));
    return object;
  }

  /** Replicates a new object from `creator` to a second replica. Returns false if the replication times out. */
  *replicate(creator: ModelNode, object: StoredObject): ModelProcess<boolean> {
    const step = yield () => [...this.present(creator).map((node) => `replicates to ${node}`), "times out"];
    if (step === "times out") return false;
    this.#store(step.at(-1) as ModelNode, object);
    return true;
  }

  /** Returns what a client would see if a read returned this object. */
  show(object: StoredObject): RetryRead {
    const { values } = shownValues(object, () => this.world.nowMs);
    return { values, hasTombstone: object.siblings.some(({ tombstone }) => tombstone) };
  }

  /** Every object that a read could return: from each pair of replicas now, and after all messages have arrived. */
  views(): ReadonlyMap<string, StoredObject> {
    const { held: { x, y, z }, product: { merge } } = this;
    return this.#views ??= new Map([
      ["x and y", merge(x, y)],
      ["x and z", merge(x, z)],
      ["y and z", merge(y, z)],
      ["the healed cluster", this.#healed],
    ]);
  }

  describe(): string {
    const lines = NODES.map((node) =>
      `${node} (skew ${this.#skewMs[node]} ms) holds ${textOf(this.held[node])}`
    );
    return [`the time is ${this.world.nowMs}`, ...lines].join("\n");
  }

  #store(node: ModelNode, object: StoredObject): void {
    this.#hold(node, this.product.merge(this.held[node], object));
  }

  /**
   * Replaces a replica's object. Also runs {@link checkLaws} on the objects of the three replicas, and on the new
   * object with two older objects.
   */
  #hold(node: ModelNode, object: StoredObject): void {
    this.held[node] = object;
    this.#views = null;
    const reached = this.#reached;
    const older = (share: number) => reached[Math.floor(share * reached.length)]!;
    checkLaws(this.product, this.held.x, this.held.y, this.held.z);
    checkLaws(this.product, object, older(1 / 3), older(2 / 3));
    reached.push(object);
  }

  *#lateCopies(creator: ModelNode, object: StoredObject): ModelProcess {
    for (const holders = [creator]; holders.length < NODES.length;) {
      const node = yield* choose("reaches", () => this.present(...holders));
      this.#store(node, object);
      holders.push(node);
    }
  }

  *#repairs(): ModelProcess {
    const pairs = () => this.present().flatMap((to) => this.present(to).map((from) => `${to} from ${from}`));
    for (;;) {
      const [to, from] = (yield* choose("repairs", pairs)).split(" from ") as [ModelNode, ModelNode];
      this.#store(to, this.held[from]);
    }
  }

  *#absences(): ModelProcess {
    for (;;) {
      this.#away = yield* choose("removes", () => NODES);
      yield () => ["ends"];
      this.#away = null;
    }
  }
}

/**
 * Checks on three objects that `merge` is commutative, associative and idempotent. The results must be equal byte for
 * byte, because replicas compare encoded objects.
 */
function checkLaws({ merge }: Product, a: StoredObject, b: StoredObject, c: StoredObject): void {
  const expect = (law: string, left: StoredObject, right: StoredObject) => {
    if (equalBytes(encodeObject(left), encodeObject(right))) return;
    throw new ModelViolation("merge is no join", `it is not ${law} on ${[a, b, c].map(textOf).join(", ")}`);
  };
  const both = merge(a, b);
  expect("commutative", both, merge(b, a));
  expect("associative", merge(both, c), merge(a, merge(b, c)));
  expect("idempotent", merge(both, { ...both }), both); // a copy, because merge has a shortcut for the same object
}

/** Formats an object, such as `{A@x1 wallMs=1000000 | x1}`: the siblings with their dots, then the version vector. */
function textOf({ siblings, vector }: StoredObject): string {
  const dotText = ({ writerId, counter }: Dot) =>
    (NODES.find((node) => actorOf(node) === writerId) ??
      NAMES.find((name) => requestIdOf(name) === writerId)!) +
    counter;
  const siblingText = (sibling: Sibling) => {
    const value = sibling.tombstone ? "tombstone" : namesIn([sibling]).join("");
    const fields = (["wallMs", "isOverwrite"] as const).filter((field) => field in sibling);
    return [`${value}@${dotText(sibling.dot)}`, ...fields.map((field) => `${field}=${sibling[field]}`)].join(
      " ",
    );
  };
  return `{${siblings.map(siblingText).join(", ")} | ${vector.map(dotText).join(" ")}}`;
}
