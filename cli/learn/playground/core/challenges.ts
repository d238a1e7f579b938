/** The playground's challenges. Any sequence of actions that meets the conditions in `goals.ts` solves one. */

import * as goals from "./goals.ts";
import type { Controls } from "./views.ts";

export interface PlaygroundChallenge {
  readonly name: string;
  readonly title: string;
  readonly intro: string;
  /** The cluster size. With three nodes there is no fallback, so no hint repairs a replica before the visitor does. */
  readonly nodes: 3 | 5;
  readonly hasAntiEntropy: boolean;
  /** The goals in the order of their hints. The challenge is solved as soon as all are met at once. */
  readonly goals: readonly {
    readonly text: string;
    readonly hint: string;
    isMet(history: goals.CartHistory, via: Controls["via"]): boolean;
  }[];
  /** The page shows this when all goals are reached. */
  readonly lesson: string;
  /** The section of the Dynamo paper. */
  readonly section: string;
  /** The source file that implements the mechanism that the challenge teaches. */
  readonly file: string;
}

const MAKE_STALE = {
  text: "Make a running node miss a write",
  hint: "Click the node that Bob talks to, and kill it. Let Ann add something. Then restart the node.",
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
    isMet: goals.hasMadeSiblings,
  }, {
    text: "Merge them into one, and lose no item",
    hint: "A write replaces only what its writer has seen. So read the cart, and then merge.",
    isMet: goals.hasMerged,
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
    isMet: goals.hasKilledOwners,
  }, {
    text: "Add something to the cart anyway",
    hint: "A shopper must talk to a node that is still running. Choose one beside the shopper’s name.",
    isMet: goals.hasWrittenWithoutOwners,
  }, {
    text: "Get that write to all owners",
    hint: "Restart the owners, and watch the hints. If an owner stays stale, let time pass.",
    isMet: goals.hasHandedOff,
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
  goals: [{ ...MAKE_STALE, isMet: goals.hasMadeStale }, {
    text: "Read the old cart",
    hint: "Set R to 1, and read at the stale node.",
    isMet: goals.hasReadStale,
  }, {
    text: "Read with an R that cannot miss the write",
    hint:
      "Make R greater than the number of stale owners, and read. Raising W now cannot help an earlier write.",
    isMet: goals.hasReadSafely,
  }],
  lesson:
    "A read cannot miss a write if it asks more owners than lack it. A write is on at least W owners, so " +
    "R + W > N is always enough, with the W of that write. A sloppy write is the exception: it may be on no owner yet.",
  section: "4.5",
  file: "actors/dynamo/quorum/read_quorum.ts",
}, {
  name: "repair",
  title: "Repair a replica in two ways",
  intro: "A node that was down has missed writes, and no hints were stored. How does it catch up?",
  nodes: 3,
  hasAntiEntropy: false,
  goals: [{ ...MAKE_STALE, isMet: (history) => goals.countMissedWrites(history) >= 1 }, {
    text: "Repair it with a read",
    hint: "Read at a stale node, with an R of 2 or more. " +
      "If no node is stale, switch anti-entropy off, and make one miss a write.",
    isMet: (history) => goals.hasRepaired(history, "Read repair"),
  }, {
    ...MAKE_STALE,
    text: "Make it miss another write",
    isMet: (history) => goals.countMissedWrites(history) >= 2,
  }, {
    text: "Let anti-entropy repair it",
    hint: "Open “Merkle trees”, and find the difference. Switch anti-entropy on there, and let time pass.",
    isMet: (history) => goals.hasRepaired(history, "Anti-entropy"),
  }],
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
    isMet: goals.hasSeparatedShoppers,
  }, {
    text: "Let Ann add something on her side",
    hint: "Her side needs W running nodes. They need not be owners.",
    isMet: (history) => goals.hasWrittenApart(history, "Ann"),
  }, {
    text: "Let Bob add something on his side",
    hint: "One node is too few for W = 2. If Bob’s node is alone, isolate another one, or set W to 1.",
    isMet: (history) => goals.hasWrittenApart(history, "Bob"),
  }, {
    text: "Heal the network, and read both carts",
    hint: "“Heal the network” is below the ring. " +
      "If a read finds only one cart, let time pass, or let both add something again.",
    isMet: goals.hasReadBothSides,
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
    isMet: goals.hasNewOwner,
  }, {
    text: "Kill the cart’s old owners",
    hint: "The owners are the filled circles. Kill each of them, except for the new node.",
    isMet: goals.hasKilledOldOwners,
  }, {
    text: "Read the cart from the new node",
    hint: "One owner is too few for R = 2. Set R to 1, let a shopper talk to a running node, and read.",
    isMet: goals.hasReadFromNewOwner,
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
    isMet: goals.hasWritten,
  }, {
    text: "Destroy every copy of that write",
    hint:
      "Killing is not enough, because the write is on disk. Wipe each node that holds it, even as a hint.",
    isMet: goals.hasLostWrite,
  }],
  lesson: "An acknowledged write is on at least W disks, and usually on N. It is lost only if all of these " +
    "fail before a repair copies it. With W = 1, one disk can be enough.",
  section: "6.1",
  file: "actors/dynamo/quorum/write_quorum.ts",
}];
