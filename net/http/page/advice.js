/**
 * Groups problems by kind, so that the dashboard reports each kind once, however many members it affects. Has no side
 * effects.
 */

import { counted } from "./words.js";

/** @typedef {import("../../../actors/messages/overview.ts").ReportedProblem} Problem */
/** @typedef {{ purpose: string, commands: { command: string, subject: string }[] }} Step */

/**
 * The codes of cluster-wide problems. Any other problem belongs to the member that it names, or else to its reporter.
 */
const OF_CLUSTER = [
  "no-quorum",
  "change-waits",
  "crowded-machine",
  "oversized-partition",
  "under-replicated",
];
const PLURALS = new Map([["is down", "are down"], ["does not answer", "do not answer"]]);

/** Whether the members that report a problem have it themselves. */
export function isOwn({ member, code }) {
  return member === null && !OF_CLUSTER.includes(code);
}

/** Names a few members: `a`, `a and b`, `a, b and 3 others`. */
export function named(addresses) {
  const [first, second, ...rest] = addresses;
  if (second === undefined) return first;
  if (rest.length === 0) return `${first} and ${second}`;
  return `${first}, ${second} and ${rest.length === 1 ? rest[0] : counted(rest.length, "other")}`;
}

/**
 * Returns one group for each kind of problem, in the order of `problems`. `message` summarizes all problems in the
 * group; it is null if no single sentence can. Each piece of advice appears in only one group.
 * @param {readonly Problem[]} problems
 * @param {readonly string[]} addresses the addresses of all members
 * @returns {{ problems: Problem[], message: string | null, steps: Step[] }[]}
 */
export function groupProblems(problems, addresses) {
  const known = new Set(addresses);
  const given = new Set();
  const isNew = ({ purpose, command }) => {
    const key = `${purpose.replace(/\S+/g, (word) => known.has(word) ? "it" : word)} ${command}`;
    return !given.has(key) && given.add(key);
  };
  // Assign advice to problems that name a member first. A cluster-wide problem is often a consequence of those, so it
  // keeps only the advice that has not been given yet.
  const causesFirst = problems.toSorted((a, b) => Number(a.member === null) - Number(b.member === null));
  const help = new Map(causesFirst.map((problem) => [problem, problem.help.filter(isNew)]));
  return [...Map.groupBy(problems, ({ code }) => code).values()].map((some) => (
    { problems: some, message: jointMessage(some), steps: stepsFor(some, help) }
  ));
}

function jointMessage(problems) {
  if (problems.length === 1) return problems[0].message;
  const byState = Map.groupBy(problems, ({ member, message }) => message.replace(`${member} `, ""));
  if (![...byState.keys()].every((state) => PLURALS.has(state))) return null;
  return [...byState].map(([state, some]) => {
    const members = some.map(({ member }) => member).sort();
    return `${named(members)} ${some.length > 1 ? PLURALS.get(state) : state}`;
  }).join("; ");
}

/** Groups the advice into one step per purpose. Each step lists the command for every affected member. */
function stepsFor(problems, help) {
  const all = problems.flatMap((problem) => {
    const subject = problem.member ?? problem.by[0];
    const host = subject.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
    const general = (purpose) =>
      problems.length > 1 ? purpose.replace(`on ${host},`, "on its machine,") : purpose;
    return help.get(problem).map(({ purpose, command }) => ({ purpose: general(purpose), command, subject }));
  });
  return [...Map.groupBy(all, ({ purpose }) => purpose)].map(([purpose, some]) => {
    const commands = some.map(({ command, subject }) => ({ command, subject }));
    return { purpose, commands: commands.sort((a, b) => a.subject.localeCompare(b.subject)) };
  });
}
