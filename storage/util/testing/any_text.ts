import * as fc from "fast-check";

/** Half of the characters are ASCII, the others any that Unicode has. */
const character = fc.oneof(fc.nat(0x7f), fc.nat(0x10ffff - 0x800))
  .map((number) => String.fromCodePoint(number < 0xd800 ? number : number + 0x800)); // there is no half of a pair

/** Draws any text. `fc.string({ unit: "binary" })` does the same, but its first use takes two seconds. */
export const anyText: fc.Arbitrary<string> = fc.string({ unit: character });
