/**
 * The playground's challenges. Each goal is a condition on the cart's replicas and on a call's result, so any sequence
 * of actions that satisfies it counts.
 */

import { NODES, type ShopperName } from "./actions.ts";
import { itemsIn } from "./cart.ts";
import { isReadRepair } from "./sentences.ts";
import { type ClusterSnapshot, type Episode, healedIn, ownersIn, valuesOfCopy } from "./views.ts";

export interface PlaygroundChallenge {
  readonly name: string;
  readonly title: string;
  readonly intro: string;
  /** The cluster size. With three nodes there is no fallback, so no hint repairs a replica before the visitor does. */
  readonly nodes: 3 | 5;
  readonly hasAntiEntropy: boolean;
  /** The goals must be reached in this order. */
  readonly goals: readonly {
    readonly text: string;
    readonly hint: string;
    isMet(episode: Episode): boolean;
  }[];
  /** The page shows this when all goals are reached. */
  readonly lesson: string;
  /** The section of the Dynamo paper. */
  readonly section: string;
  /** The source file that implements the mechanism that the challenge teaches. */
  readonly file: string;
}

const cartsIn = (snapshot: ClusterSnapshot) => ownersIn(snapshot).map(({ copy }) => valuesOfCopy(copy));
const hasSiblings = (snapshot: ClusterSnapshot) => cartsIn(snapshot).some(({ length }) => length > 1);
const areOwnersDead = (snapshot: ClusterSnapshot) =>
  ownersIn(snapshot).every(({ state }) => state === "dead");
const hasStaleOwner = (snapshot: ClusterSnapshot) =>
  ownersIn(snapshot).some(({ state, isStale }) => state === "up" && isStale);
const isWritten = ({ action, ending }: Episode) => action.kind === "put" && ending?.ok === true;
const readIn = ({ action, ending }: Episode) => action.kind === "get" && ending?.ok ? ending : null;
const isNew = (node: string) => NODES.indexOf(node) >= 5;

/** Whether a network partition separates the nodes that the two shoppers use. */
function areApart({ after, controls: { via } }: Episode): boolean {
  const isFar = (who: ShopperName) => after.nodes.some(({ name, isCutOff }) => name === via[who] && isCutOff);
  return isFar("Ann") !== isFar("Bob");
}

function isWrittenApart(who: ShopperName, episode: Episode): boolean {
  return "who" in episode.action && episode.action.who === who && isWritten(episode) && areApart(episode);
}

function areOnlyNewOwnersUp(snapshot: ClusterSnapshot): boolean {
  const running = ownersIn(snapshot).filter(({ state }) => state === "up");
  return running.length > 0 && running.every(({ name }) => isNew(name));
}

const MAKE_STALE = {
  text: "Make a running node miss a write",
  hint: "Click the node that Bob talks to, and kill it. Let Ann add something. Then restart the node.",
  isMet: ({ after }: Episode) => hasStaleOwner(after),
};

export const CHALLENGES: readonly PlaygroundChallenge[] = [{
  name: "siblings",
  title: "Make siblings, and merge them",
  intro: "Ann and Bob share one cart. What happens if both change it, and neither knows of the other?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Make a node hold two carts at once",
    hint: "Let Ann add something. Then let Bob add something, without reading first.",
    isMet: ({ after }) => hasSiblings(after),
  }, {
    text: "Merge them into one, and lose no item",
    hint: "A write replaces only what its writer has seen. So read the cart, and then merge.",
    isMet: ({ before, after }) =>
      hasSiblings(before) &&
      cartsIn(after).every((carts) =>
        carts.length === 1 && itemsIn(cartsIn(before).flat()).every((item) => itemsIn(carts).includes(item))
      ),
  }],
  lesson:
    "Version vectors show that neither write had seen the other. Dynamo keeps both, as siblings, because " +
    "only the application knows how to merge two carts.",
  section: "4.4",
  file: "actors/dynamo/object/merge.ts",
}, {
  name: "sloppy",
  title: "Write while all owners are dead",
  intro: "Three of the five nodes own the cart. Can the shop keep selling without any of them?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Kill all owners of the cart",
    hint: "The owners are the filled circles. Click each of them, and choose Kill.",
    isMet: ({ after }) => areOwnersDead(after),
  }, {
    text: "Add something to the cart anyway",
    hint: "A shopper must talk to a node that is still running. Choose one beside the shopper’s name.",
    isMet: (episode) => isWritten(episode) && areOwnersDead(episode.after),
  }, {
    text: "Get that write to all owners",
    hint: "Restart the owners, and watch the hints. If an owner stays stale, let time pass.",
    isMet: (episode) =>
      healedIn(episode).length > 0 && ownersIn(episode.after).every(({ isStale }) => !isStale),
  }],
  lesson:
    "A sloppy quorum counts the first healthy nodes of the preference list, even if they are not owners. " +
    "These fallbacks keep the write as a hint, and hand it to its owner later. The price: until then, a read " +
    "from the owners can miss the write.",
  section: "4.6",
  file: "actors/dynamo/quorum/write_quorum.ts",
}, {
  name: "stale",
  title: "Read a stale cart, then prevent it",
  intro: "Three nodes, and no repair in the background. How many of them must a read ask?",
  nodes: 3,
  hasAntiEntropy: false,
  goals: [MAKE_STALE, {
    text: "Read the old cart",
    hint: "Set R to 1, and read at the stale node. If a read has repaired it, make it stale again.",
    isMet: (episode) => readIn(episode)?.isStale === true,
  }, {
    text: "Read with an R that cannot miss the write",
    hint: "Make R + W greater than N, and read again while the node is stale.",
    isMet(episode) {
      const { n, r, w } = episode.controls;
      return readIn(episode)?.isStale === false && hasStaleOwner(episode.before) && r + w > n;
    },
  }],
  lesson: "If R + W > N, the owners that answer a read include one that has stored the last write. " +
    "The version vectors tell which answer is newer. A sloppy write is the exception: it may be on no owner yet.",
  section: "4.5",
  file: "actors/dynamo/quorum/read_quorum.ts",
}, {
  name: "repair",
  title: "Repair a replica in two ways",
  intro: "A node that was down has missed writes, and no hints were stored. How does it catch up?",
  nodes: 3,
  hasAntiEntropy: false,
  goals: [
    MAKE_STALE,
    {
      text: "Repair it with a read",
      hint: "Read at the stale node, with an R of 2 or more.",
      isMet: isReadRepair,
    },
    { ...MAKE_STALE, text: "Make it miss another write" },
    {
      text: "Repair it without a read or a write",
      hint: "Open “Merkle trees”, and find the difference. Switch anti-entropy on there, and let time pass.",
      isMet: (episode) =>
        episode.ending === null && episode.controls.hasAntiEntropy && healedIn(episode).length > 0,
    },
  ],
  lesson:
    "Read repair fixes the keys that clients read. Anti-entropy fixes the rest: owners compare Merkle " +
    "trees, and send only the keys below hashes that differ.",
  section: "4.7",
  file: "actors/repair/anti_entropy.ts",
}, {
  name: "split",
  title: "Shop on both sides of a network partition",
  intro:
    "The network breaks in two, and each side thinks that the other is dead. Which side can keep selling?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Partition the network between Ann and Bob",
    hint:
      "Click the node that Bob talks to, and choose Isolate. Isolate n1 too, so that each side has an owner.",
    isMet: areApart,
  }, {
    text: "Let Ann add something on her side",
    hint: "Her side needs W running nodes. They need not be owners.",
    isMet: (episode) => isWrittenApart("Ann", episode),
  }, {
    text: "Let Bob add something on his side",
    hint: "One node is too few for W = 2. If Bob’s node is alone, isolate another one, or set W to 1.",
    isMet: (episode) => isWrittenApart("Bob", episode),
  }, {
    text: "Heal the network, and read both carts",
    hint: "“Heal the network” is below the ring. If a read then finds only one cart, let time pass.",
    isMet: (episode) => !areApart(episode) && (readIn(episode)?.values.length ?? 0) > 1,
  }],
  lesson:
    "In a network partition, Dynamo chooses availability over consistency: each side with W nodes accepts " +
    "writes. The sides disagree until the network heals. Then both carts are kept as siblings, and no item is lost.",
  section: "2.3",
  file: "actors/dynamo/ring/preference_list.ts",
}, {
  name: "join",
  title: "Hand the cart to a new node",
  intro: "The shop grows, and needs another machine. How much of the data must move?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Make a new node an owner of the cart",
    hint: "Click “Add a node” below the ring. If the cart keeps its owners, add another, or remove an owner.",
    isMet: ({ after }) => after.owners.some(isNew),
  }, {
    text: "Kill the cart’s old owners",
    hint: "The owners are the filled circles. Kill each of them, except for the new node.",
    isMet: ({ after }) => areOnlyNewOwnersUp(after),
  }, {
    text: "Read the cart from the new node",
    hint: "One owner is too few for R = 2. Set R to 1, let a shopper talk to a running node, and read.",
    isMet: (episode) => areOnlyNewOwnersUp(episode.after) && (readIn(episode)?.values.length ?? 0) > 0,
  }],
  lesson:
    "This is consistent hashing: a key’s hash fixes its place on the ring, however many nodes there are. " +
    "A new node takes over only its fair share of the partition replicas (tiles), and copies their data " +
    "before it serves them.",
  section: "4.2",
  file: "actors/dynamo/ring/claim.ts",
}, {
  name: "loss",
  title: "Lose an acknowledged write",
  intro: "The cluster has said “ok”. What does it take to break that promise?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Add something to the cart",
    hint: "Any write counts. To make the next step easier, first set W to 1 and isolate the shopper’s node.",
    isMet: isWritten,
  }, {
    text: "Destroy every copy of that write",
    hint:
      "Killing is not enough, because the write is on disk. Wipe each node that holds it, even as a hint.",
    isMet: ({ lost }) => lost !== null,
  }],
  lesson: "An acknowledged write is on at least W disks, and usually on N. It is lost only if all of these " +
    "fail before a repair copies it. With W = 1, one disk can be enough.",
  section: "6.1",
  file: "actors/dynamo/quorum/write_quorum.ts",
}];
