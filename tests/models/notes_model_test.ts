/**
 * Runs `notes_model.ts` under many schedules, to check that pages and exports show whole transactions. Planted bugs
 * show that the model detects violations, and why each rule is needed.
 */

import { expectBroken, expectCaught, expectNone, RUNS } from "./expect.ts";
import { NOTE_RULES, type NoteRules, notesModel, TORN } from "./notes_model.ts";
import { play, search } from "./scheduler.ts";

const planted = (kind: "page" | "export", bug: Partial<NoteRules>) =>
  notesModel(kind, 3, { ...NOTE_RULES, ...bug });

for (const [kind, ownerCounts] of [["page", [1, 2, 3, 5]], ["export", [1, 2, 3, 4]]] as const) {
  Deno.test(`with ${ownerCounts.join(", ")} owners, a proved ${kind} has whole transactions, and all earlier ones`, () => {
    for (const owners of ownerCounts) expectNone(search(notesModel(kind, owners), RUNS));
  });

  Deno.test(`planted bug is caught: for the ${kind}, an overwritten mark counts as untouched`, () => {
    const readNotes: NoteRules["readNotes"] = (log, since) => {
      const { keys, mark } = NOTE_RULES.readNotes(log, since);
      const isOverwritten = Math.abs(mark - since) < 2 ** 16;
      return { keys: keys ?? (isOverwritten ? [] : null), mark };
    };
    expectCaught(planted(kind, { readNotes }), TORN);
  });

  Deno.test(`planted bug is caught: for the ${kind}, a pause counts as proof`, () => {
    expectCaught(planted(kind, { confirmsAfterPause: false }), TORN);
  });

  Deno.test(`planted bug is caught: for the ${kind}, an intent that arrives by repair is not noted`, () => {
    expectCaught(planted(kind, { notesRepairs: false }), TORN);
  });
}

Deno.test("planted bug is caught: the confirmation asks other owners", () => {
  expectCaught(planted("page", { confirmsWithSameOwners: false }), TORN);
});

Deno.test("planted bug is caught: a page keeps the later of an owner's two marks", () => {
  const addWitness: NoteRules["addWitness"] = (witnesses, owner, marks) => {
    const kept = witnesses.marks.get(owner) ?? marks.intents;
    witnesses.add(owner, marks);
    witnesses.marks.set(owner, kept);
  };
  expectCaught(planted("page", { addWitness }), TORN);
});

Deno.test("planted bug is caught: an export is content with the notes of a minority", () => {
  expectCaught(planted("export", { areEnough: ({ size }) => size > 0 }), TORN);
});

/** Returns the steps of one process, such as "reader: polls 1; reader: polls 2". */
const steps = (who: string, words: string, owners: string): string =>
  [...owners].map((owner) => `${who}: ${words} ${owner}`).join("; ");

/** An export takes its marks and reads `a` while the first owners alone have the intent, which then commits. */
const pastAnIntent = (
  early: string,
  witnesses: string,
  readers: string,
  late: string,
): string => `writer: begins; a1: stores at 1; ${early && `${steps("a1", "sends to", early)};`} reader: starts
   ${steps("reader", "polls", witnesses)}; reader: goes on; ${steps("reader", "reads a at", readers)}
   a1: sends to ${late}; b1: stores at 1; ${steps("b1", "sends to", early + late)}; writer: decides
   ${steps("reader", "reads b at", readers)}
   ${steps("reader", "polls", witnesses)}; ${steps("reader", "reads b at", readers)}
   ${steps("reader", "polls", witnesses)}`;

Deno.test("planted bug is caught: a leader gives a mark while its prepare is in flight", () => {
  expectBroken(
    play(planted("export", { waitsForPrepares: false }), 1, pastAnIntent("", "12", "23", "3")),
    TORN,
  );
});

Deno.test("with five owners, three witnesses can miss an intent whose leader is not among them, but four cannot", () => {
  expectBroken(play(notesModel("export", 5), 1, pastAnIntent("2", "234", "345", "5")), TORN);
  expectNone(search(notesModel("export", 5, { ...NOTE_RULES, areEnough: ({ size }) => size >= 4 }), RUNS));
});
