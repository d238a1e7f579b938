/**
 * Decides for each challenge whether a student has really done what it asks. The playground follows writes by their
 * version vectors. The oracles share none of that code: they follow the item that each put adds (`student.ts`).
 */

import type { MachineFacts, WitnessedStep } from "./witness.ts";

type Steps = readonly WitnessedStep[];

function has(carts: readonly string[], item: string): boolean {
  return carts.some((cart) => cart.split(", ").includes(item));
}

function isOnAnyDisk(machines: readonly MachineFacts[], item: string): boolean {
  return machines.some(({ carts, hintedCarts }) => has([...carts, ...hintedCarts], item));
}

function ownersAmong(machines: readonly MachineFacts[]): MachineFacts[] {
  return machines.filter(({ isOwner }) => isOwner);
}

function listPuts(steps: Steps) {
  return steps.flatMap((step, index) => {
    const { action, call } = step;
    if (action.kind !== "put" || call === null) return [];
    return [{
      ...step,
      ...call,
      index,
      who: action.who,
      value: action.value,
      item: action.value.split(", ").at(-1)!,
    }];
  });
}

function listAcknowledged(steps: Steps) {
  return listPuts(steps).filter(({ isOk }) => isOk);
}

/** The successful reads, each with the items that were acknowledged before it and were still on some disk. */
function listReads(steps: Steps) {
  return steps.flatMap((step, index) => {
    if (step.action.kind !== "get" || !step.call?.isOk) return [];
    const items = ["milk", ...listAcknowledged(steps.slice(0, index)).map(({ item }) => item)];
    return [{ ...step, ...step.call, index, due: items.filter((item) => isOnAnyDisk(step.before, item)) }];
  });
}

/** The owners whose carts have changed in a step. */
function listChanged({ before, after }: WitnessedStep): MachineFacts[] {
  return ownersAmong(after).filter(({ id, carts }) =>
    carts.length > 0 && before.some((old) => old.id === id && String(old.carts) !== String(carts))
  );
}

export const ORACLES: Readonly<Record<string, (steps: Steps) => boolean>> = {
  siblings: (steps) =>
    steps.some(({ after }) => after.some(({ carts }) => carts.length > 1)) &&
    listPuts(steps).some(({ seen, value, item }) =>
      seen.length > 1 && seen.flatMap((cart) => cart.split(", ")).every((old) => has([value], old)) &&
      isOnAnyDisk(steps.at(-1)!.after, item)
    ),

  sloppy: (steps) =>
    listAcknowledged(steps).some(({ before, item }) =>
      ownersAmong(before).every(({ isAlive }) => !isAlive) &&
      ownersAmong(steps.at(-1)!.after).every(({ carts }) => has(carts, item))
    ),

  stale(steps) {
    const reads = listReads(steps);
    const wasStale = reads.some(({ due, values }) => due.some((item) => !has(values, item)));
    const wasSafe = reads.some(({ index, r }) =>
      r + (listAcknowledged(steps.slice(0, index)).at(-1)?.w ?? 0) > 3
    );
    return wasStale && wasSafe;
  },

  repair(steps) {
    const isRepairedAfter = (step: WitnessedStep, labels: readonly string[]) =>
      listChanged(step).some(({ name }) =>
        step.flights.some(({ to, label }) => to === name && labels.includes(label))
      );
    // A read may also repair a node during a later action, if that node responds late.
    const firstRead = steps.findIndex(({ action, call }) => action.kind === "get" && call !== null);
    const byRead = firstRead >= 0 &&
      steps.slice(firstRead).some((step) => isRepairedAfter(step, ["read repair", "copy"]));
    const byAntiEntropy = steps.some((step) =>
      step.hasAntiEntropy && isRepairedAfter(step, ["keys", "values"])
    );
    return byRead && byAntiEntropy;
  },

  split(steps) {
    const isWhole = (machines: readonly MachineFacts[]) =>
      machines.every(({ cutFrom }) => cutFrom.length === 0);
    const reads = listReads(steps).filter(({ before }) => isWhole(before));
    return steps.some(({ after }, index) => {
      const items = ["milk", ...listPuts(steps.slice(0, index + 1)).map(({ item }) => item)]
        .filter((item) =>
          listAcknowledged(steps.slice(0, index + 1)).some(({ value }) => has([value], item))
        );
      const far = after.filter(({ name }) => after[0]!.cutFrom.includes(name));
      const near = after.filter((machine) => !far.includes(machine));
      const isRead = (values: readonly string[], own: MachineFacts[], other: MachineFacts[]) =>
        items.some((item) => isOnAnyDisk(own, item) && !isOnAnyDisk(other, item) && has(values, item));
      return reads.some((read) =>
        read.index > index && isRead(read.values, near, far) && isRead(read.values, far, near)
      );
    });
  },

  join(steps) {
    const read = listReads(steps).at(-1);
    if (read?.index !== steps.length - 1) return false;
    const founders = steps[0]!.before.map(({ id }) => id);
    const alive = ownersAmong(read.after).filter(({ isAlive }) => isAlive);
    return alive.every(({ id }) => !founders.includes(id)) &&
      alive.some(({ carts, cutFrom }) =>
        !cutFrom.includes(read.via) && carts.some((cart) => read.values.includes(cart))
      );
  },

  /** Valid only after all faults have ended, and every delayed message has had time to arrive. */
  loss: (steps) =>
    ["milk", ...listAcknowledged(steps).map(({ item }) => item)].some((item) =>
      !isOnAnyDisk(steps.at(-1)!.after, item)
    ),
};
