/** Finds settings that are not in effect, and settings in which the members contradict each other. */

import type { NodeId } from "../dynamo/object/ids.ts";
import { applyUpdates, effectiveQuorum, type Ring } from "../dynamo/ring/ring.ts";
import { run } from "./advice.ts";
import { pendingUpdates, zoneAndWeight } from "./member_settings.ts";
import type { MemberSettings } from "../messages/operator_protocol.ts";
import type { Finding, Help } from "../messages/verdict.ts";

interface SettingsFacts {
  readonly node: NodeId;
  readonly address: string;
  readonly ring: Ring;
  readonly settings: ReadonlyMap<NodeId, MemberSettings>;
}

export function settingsProblems(facts: SettingsFacts): Finding[] {
  const pending = notInRing(facts);
  return [...contradictions(facts), ...pending.length > 0 ? pending : sharedZones(facts)];
}

function rebalanceHelp(address: string, condition = ""): Help[] {
  return [
    run("rebalance --plan", address, `${condition}see which data must move`),
    run("rebalance", address, "then move it"),
  ];
}

/** Reports members whose configured zone or weight the ring neither has nor is about to get. */
function notInRing({ node, address, ring, settings }: SettingsFacts): Finding[] {
  const members = applyUpdates(ring.members, ring.change?.updates);
  return pendingUpdates(members, settings).map((update) => {
    const member = members.find(({ id }) => id === update.id)!;
    const isSelf = member.id === node;
    return {
      code: "rebalance-needed",
      member: isSelf ? null : member.address,
      severity: "degraded",
      message: `${isSelf ? "this node" : member.address} is configured with ${zoneAndWeight(update)}, ` +
        `but the ring places its copies by ${zoneAndWeight(member)}`,
      help: rebalanceHelp(address, "restart all nodes whose zone or weight changes, and "),
    };
  });
}

/** Reports partitions whose copies are in fewer zones than they could be. A cancelled change leaves some behind. */
function sharedZones({ address, ring: { members, owners, change } }: SettingsFacts): Finding[] {
  const zones = new Set(members.map(({ zone }) => zone)).size;
  if (zones === 1 || change !== null) return [];
  const isCrowded = (list: readonly number[]) =>
    new Set(list.map((owner) => members[owner]!.zone)).size < Math.min(zones, list.length);
  const count = owners.filter(isCrowded).length;
  if (count === 0) return [];
  const message =
    `the copies of ${count} of ${owners.length} partitions are in fewer zones than they could be`;
  return [{
    code: "rebalance-needed",
    member: null,
    severity: "degraded",
    message,
    help: rebalanceHelp(address),
  }];
}

/** Reports members whose settings break a promise of this node's settings. */
function contradictions({ node, ring, settings }: SettingsFacts): Finding[] {
  const own = settings.get(node);
  return ring.members.flatMap(({ id, address }): Finding[] => {
    const theirs = settings.get(id);
    const why = own === undefined || theirs === undefined ? null : contradiction(ring, own, theirs);
    if (why === null) return [];
    const help = [
      run("health", address, "restart one of the two with the settings of the other; then check"),
    ];
    return [{
      code: "settings-differ",
      member: address,
      severity: "degraded",
      message: `${address} ${why}`,
      help,
    }];
  });
}

function contradiction(ring: Ring, own: MemberSettings, theirs: MemberSettings): string | null {
  if (own.conflicts !== theirs.conflicts) {
    return `has conflicts ${theirs.conflicts}, and this node has ${own.conflicts}`;
  }
  const overlap = (reader: MemberSettings, writer: MemberSettings) => {
    const { n, r, w } = effectiveQuorum(ring, ring.n, reader.r, writer.w);
    return r + w > n;
  };
  // Other defaults do no harm while all quorums overlap, or if this node's own R and W promise no overlap.
  if (!overlap(own, own) || overlap(own, theirs) && overlap(theirs, own)) return null;
  return `has R = ${theirs.r} and W = ${theirs.w}, and this node has R = ${own.r} and W = ${own.w}: ` +
    "a read through one of them can miss a write through the other";
}
