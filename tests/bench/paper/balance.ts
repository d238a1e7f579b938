/** Says how evenly a load is spread over nodes. */

export function meanOf(loads: readonly number[]): number {
  return loads.reduce((sum, load) => sum + load) / loads.length;
}

/** The mean load divided by the highest: the "load balancing efficiency" of Dynamo, section 6.2. */
export function balanceOf(loads: readonly number[]): number {
  return meanOf(loads) / Math.max(...loads);
}

export interface RingBalance {
  readonly copyBalance: number;
  /** The balance of first owners. They lead while all members are healthy. */
  readonly leaderBalance: number;
}

export function ringBalance(
  { members, owners }: {
    readonly members: readonly unknown[];
    readonly owners: readonly (readonly number[])[];
  },
): RingBalance {
  const balance = (holders: readonly number[]) => {
    const counts = members.map(() => 0);
    for (const holder of holders) counts[holder]!++;
    return balanceOf(counts);
  };
  return { copyBalance: balance(owners.flat()), leaderBalance: balance(owners.map(([first]) => first!)) };
}
