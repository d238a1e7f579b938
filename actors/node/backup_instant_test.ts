import { assertEquals } from "../../storage/util/testing/assert.ts";
import type { Ring } from "../dynamo/ring/ring.ts";
import { chooseInstant, type PlacedBackup } from "./backup_instant.ts";

/** Five members, named a to e. Each partition has three neighbours as its owners. */
const RING = {
  members: [..."abcde"].map((id) => ({ id })),
  owners: [0, 1, 2, 3, 4].map((first) => [first, (first + 1) % 5, (first + 2) % 5]),
} as unknown as Ring;

/** The backups of `nodes`, whose manifests name the instant `id` with these `members`. */
function of(nodes: string, id: string, members = nodes): PlacedBackup[] {
  return [...nodes].map((node) => ({ node, ring: RING, instant: { id, at: id, members: [...members] } }));
}

const SINGLES = [..."abcde"].flatMap((node) => of(node, node));

const CASES:
  readonly (readonly [string, readonly PlacedBackup[], instant: string | null, skipped: string])[] = [
    ["a whole set is restored", of("abcde", "1"), "1", ""],
    ["one backup of a whole set is restored on its own machine", of("a", "1", "abcde"), "1", ""],
    ["a backup that knows that it was left out is skipped", of("e", "1", "abcd"), "1", "e"],
    [
      "a backup of another night is skipped",
      [...of("abcd", "1", "abcde"), ...of("e", "2", "abcde")],
      "1",
      "e",
    ],
    [
      "a backup made with --alone is skipped",
      [...of("abcd", "1"), { node: "e", ring: RING, instant: null }],
      "1",
      "e",
    ],
    ["two backups that were left out are needed for majorities", of("abcde", "1", "abc"), null, ""],
    ["a late backup is skipped while the others are unknown", of("e", "2"), null, "e"],
    ["a late backup is restored if the others have no instant either", SINGLES, null, ""],
    ["a backup whose instant is null is restored", [{ node: "e", ring: RING, instant: null }], null, ""],
    [
      "the backups of an older release are restored",
      [..."abcde"].map((node) => ({ node, ring: RING })),
      null,
      "",
    ],
  ];

for (const [title, backups, instant, skipped] of CASES) {
  Deno.test(title, () => {
    const choice = chooseInstant(backups);
    assertEquals([choice.instant?.id ?? null, choice.skipped.join("")], [instant, skipped]);
  });
}
