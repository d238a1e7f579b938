/**
 * Orders the commits of one process. Commits are optimistic, so of a thousand simultaneous sums of one key, only one
 * would succeed in each round. Instead, a commit waits while another one is in flight on any of its keys, and the
 * commits that wait for the same keys form a group, which runs as one transaction.
 */

import type { KvDatabase } from "./database.ts";
import { commitGroup, type CommitOutcome } from "./group_commit.ts";
import type { KvCommit } from "./messages.ts";
import { keysOfCommit, validateCommit } from "./mutations.ts";

/** A commit does not join a group that would then have more keys than this. */
const GROUP_KEYS = 100;

interface CommitGroup {
  /** A group waits only for groups with lower numbers, so no groups can wait for each other. */
  readonly number: number;
  readonly commits: KvCommit[];
  readonly names: Set<string>;
  /** Resolve when the groups that use its keys before it have ended. */
  readonly earlier: Set<Promise<unknown>>;
  readonly ending: PromiseWithResolvers<CommitOutcome[]>;
  hasBegun: boolean;
}

export class CommitQueue {
  /** The last group that uses each key, until that group has ended. */
  readonly #lastGroups = new Map<string, CommitGroup>();
  #groupCount = 0;

  constructor(readonly database: KvDatabase) {}

  /** Returns the commit's versionstamp, or null if a check has failed. */
  async commit(commit: KvCommit): Promise<Uint8Array | null> {
    validateCommit(commit, this.database.layout);
    const names = [...keysOfCommit(commit).keys()];
    const ahead = [...new Set(names.flatMap((name) => this.#lastGroups.get(name) ?? []))];
    const [newest] = ahead.sort((a, b) => b.number - a.number);
    const mayJoin = newest?.hasBegun === false && newest.names.union(new Set(names)).size <= GROUP_KEYS;
    const group = mayJoin ? newest : this.#createGroup();
    for (const other of ahead) if (other !== group) group.earlier.add(other.ending.promise);
    for (const name of names) {
      group.names.add(name);
      this.#lastGroups.set(name, group);
    }
    const place = group.commits.length;
    group.commits.push(commit);
    if (!mayJoin) void this.#run(group);
    const outcome = (await group.ending.promise)[place]!;
    if (outcome instanceof Error) throw outcome;
    return outcome;
  }

  #createGroup(): CommitGroup {
    const ending = Promise.withResolvers<CommitOutcome[]>();
    return {
      number: this.#groupCount++,
      commits: [],
      names: new Set(),
      earlier: new Set(),
      ending,
      hasBegun: false,
    };
  }

  async #run(group: CommitGroup): Promise<void> {
    const deadline = this.database.chooseDeadline();
    for (const ending of group.earlier) await ending; // the loop also visits what is added meanwhile
    group.hasBegun = true;
    const outcomes = await commitGroup(this.database, group.commits, deadline);
    for (const name of group.names) if (this.#lastGroups.get(name) === group) this.#lastGroups.delete(name);
    group.ending.resolve(outcomes);
  }
}
