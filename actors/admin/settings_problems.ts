/** Finds settings that are not in effect, that contradict each other, or that put too much on one machine. */

import type { NodeId } from "../dynamo/object/ids.ts";
import { applyUpdates, effectiveQuorum, type Ring, unstaged } from "../dynamo/ring/ring.ts";
import { machineOf } from "../dynamo/ring/machines.ts";
import { run } from "./advice.ts";
import { pendingUpdates, zoneAndWeight } from "./member_settings.ts";
import type { MemberSettings } from "../messages/operator_protocol.ts";
import type { Finding, Help } from "../admin_rules/health_report.ts";

interface SettingsInputs {
  readonly node: NodeId;
  readonly address: string;
  readonly ring: Ring;
  readonly settings: ReadonlyMap<NodeId, MemberSettings>;
}

export function settingsProblems(inputs: SettingsInputs): Finding[] {
  const pending = notInRing(inputs);
  return [
    ...contradictions(inputs),
    ...pending.length > 0 ? pending : sharedZones(inputs),
    ...crowdedMachines(inputs),
  ];
}

function rebalanceHelp(address: string, condition = ""): Help[] {
  return [
    run("rebalance --plan", address, `${condition}see which data must move`),
    run("rebalance", address, "then move it"),
  ];
}

/**
 * Reports members whose configured zone or weight differs from the ring's, unless the running change is about to apply
 * it.
 */
function notInRing({ node, address, ring, settings }: SettingsInputs): Finding[] {
  const members = applyUpdates(ring.members, ring.change?.updates);
  return pendingUpdates(members, settings).map((update) => {
    const member = members.find(({ id }) => id === update.id)!;
    const isSelf = member.id === node;
    return {
      code: "rebalance-needed",
      member: isSelf ? null : member.address,
      severity: "degraded",
      message: `${isSelf ? "this node" : member.address} is configured with ${zoneAndWeight(update)}, ` +
        `but data is still assigned to it according to ${zoneAndWeight(member)}`,
      help: rebalanceHelp(address, "restart all nodes whose zone or weight changes, and "),
    };
  });
}

/** Reports partitions whose copies span fewer zones than they could. A cancelled membership change can cause this. */
function sharedZones({ address, ring: { members, owners, change } }: SettingsInputs): Finding[] {
  const zones = new Set(unstaged(members).map(({ zone }) => zone)).size;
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

/**
 * Reports a machine with several nodes whose loss the cluster would not survive. The hosts in the members' addresses
 * tell the machines apart, because the zones may be wrong. A cluster on a single machine is not reported, because it is
 * not expected to survive that loss.
 */
function crowdedMachines({ address, ring: { n, members, owners, change } }: SettingsInputs): Finding[] {
  const hosts = members.map((member) => machineOf(member.address));
  const voters = unstaged(members);
  const machines = Map.groupBy(voters, (member) => machineOf(member.address));
  const hostCount = new Set(hosts).size;
  if (hostCount === 1 || change !== null) return [];
  const report = (message: string, help: Help[]): Finding[] => [
    { code: "crowded-machine", member: null, severity: "degraded", message, help },
  ];
  const count = owners.filter((list) => new Set(list.map((owner) => hosts[owner])).size < list.length).length;
  if (count > 0) {
    const message = `${count} of ${owners.length} partitions have several copies on one machine, ` +
      "so the loss of one machine can lose acknowledged writes";
    if (machines.size < Math.min(n, hostCount)) {
      return report(message, rebalanceHelp(address, "staged members receive data only from a rebalance; "));
    }
    return report(
      message,
      hostCount < n
        ? [run("health", address, `use at least ${n} machines, each with a zone of its own; then check`)]
        : rebalanceHelp(address, "give all nodes of a machine its name as their zone, restart them, and "),
    );
  }
  const [host, { length }] = [...machines].reduce((a, b) => b[1].length > a[1].length ? b : a);
  if (length === 1 || 2 * length < voters.length) return [];
  return report(
    `${host} runs ${length} of ${voters.length} members: if it is lost, the others are not a majority, ` +
      "and can neither replace nor remove these members",
    voters.length < members.length
      ? rebalanceHelp(address, "staged members count toward a majority only after a rebalance; ")
      : [
        run("health", address, "start more nodes on the other machines, or let some leave there; then check"),
      ],
  );
}

/**
 * Reports members whose settings conflict with this node's: a different `resp.cluster`, or quorums that do not overlap.
 */
function contradictions({ node, ring, settings }: SettingsInputs): Finding[] {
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
  if (own.respCluster !== null && theirs.respCluster === !own.respCluster) {
    return `has resp.cluster ${theirs.respCluster}, and this node has ${own.respCluster}`;
  }
  const overlap = (reader: MemberSettings, writer: MemberSettings) => {
    const { n, r, w } = effectiveQuorum(ring, ring.n, reader.r, writer.w);
    return r + w > n;
  };
  // Different default quorums are harmless if all read and write quorums overlap, or if this node's own R and W do not
  // overlap in the first place.
  if (!overlap(own, own)) return null;
  if (overlap(own, theirs) && overlap(theirs, own)) return null;
  return `has R = ${theirs.r} and W = ${theirs.w}, and this node has R = ${own.r} and W = ${own.w}: ` +
    "a read through one of them can miss a write through the other";
}
