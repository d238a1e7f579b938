/** The playground's challenges. Any sequence of actions that meets the conditions in `goals.ts` solves one. */

import * as goals from "./goals.ts";

export interface PlaygroundChallenge {
  readonly name: string;
  readonly title: string;
  readonly intro: string;
  /** The cluster size. With three nodes there is no fallback, so no hint repairs a replica before the visitor does. */
  readonly nodes: 3 | 5;
  readonly hasAntiEntropy: boolean;
  /** The outcomes to reach, in any order. The steps that prepare an outcome belong in its hint. */
  readonly goals: readonly {
    readonly text: string;
    readonly hint: string;
    readonly isMet: goals.GoalCondition;
  }[];
  /** The page shows this when all goals are reached. */
  readonly lesson: string;
  /** The section of the Dynamo paper. */
  readonly section: string;
  /** The source file that implements the mechanism that the challenge teaches. */
  readonly file: string;
}

export const CHALLENGES: readonly PlaygroundChallenge[] = [{
  name: "siblings",
  title: "Make siblings, and merge them",
  intro: "Ann and Bob share one cart. What happens if both change it, and neither knows of the other?",
  nodes: 5,
  hasAntiEntropy: true,
  goals: [{
    text: "Make a node hold two carts at once",
    hint: "Let Ann add something. Then let Bob add something, without reading first.",
    isMet: goals.holdsSiblings,
  }, {
    text: "Replace them by one cart that has all their items",
    hint: "A write replaces only what its writer has seen. So read the cart, and then merge. " +
      "If you type a cart yourself, separate its items with commas.",
    isMet: goals.mergesSiblings,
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
    text: "Get a write acknowledged while all owners are dead",
    hint: "The owners are the filled circles. Click each of them, and choose Kill. " +
      "Then add something through a running node, which you choose beside the shopper’s name.",
    isMet: goals.writesWithoutOwners,
  }, {
    text: "Get such a write to all owners",
    hint: "Restart the owners, and watch the hints. If an owner stays stale, let time pass.",
    isMet: goals.handsOff,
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
  goals: [{
    text: "Read a stale cart, which lacks an acknowledged write",
    hint:
      "Click n2, which Bob talks to, and kill it. Let Ann add something, and restart n2. Set R to 1, and let Bob read.",
    isMet: goals.readsStale,
  }, {
    text: "Choose R and W with R + W > N, write, and read",
    hint: "N is 3, so try R = 2 and W = 2, or R = 1 and W = 3. " +
      "A write keeps the W with which it was made: raising W afterwards does not help.",
    isMet: goals.readsWithOverlap,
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
  goals: [{
    text: "Let a read repair a stale owner",
    hint: "With anti-entropy off, kill n2, let Ann add something, and restart n2. Let Bob read with R = 2.",
    isMet: goals.repairsBy("Read repair"),
  }, {
    text: "Let anti-entropy repair a stale owner",
    hint: "Make a node miss a write again. Open “Merkle trees”, and find the difference. " +
      "Switch anti-entropy on there, and let time pass.",
    isMet: goals.repairsBy("Anti-entropy"),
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
    text: "Give each side of a split an acknowledged item of its own",
    hint:
      "Click n1 and n2, and choose Isolate: each side needs W = 2 nodes. Then let Ann and Bob add something.",
    isMet: goals.diverges,
  }, {
    text: "Heal the network, and get the items of both sides in one read",
    hint: "“Heal the network” is below the ring. If a read finds only one side’s items, let time pass.",
    isMet: goals.readsBothSides,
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
    text: "Read the cart from a new owner while the old owners are dead",
    hint: "The owners are the filled circles. Kill each of them, except for the new node. " +
      "One owner is too few for R = 2, so set R to 1, and read through a running node.",
    isMet: goals.readsFromNewOwner,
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
    text: "Destroy every copy of an acknowledged write to the cart",
    hint: "Set W to 1, isolate n5, and let Ann add something. Then wipe n5: killing it keeps the disk.",
    isMet: goals.losesWrite,
  }],
  lesson: "An acknowledged write is on at least W disks, and usually on N. It is lost only if all of these " +
    "fail before a repair copies it. With W = 1, one disk can be enough.",
  section: "6.1",
  file: "actors/dynamo/quorum/write_quorum.ts",
}];
