const LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/** Returns the letter that represents a member. It is derived from the member's ordinal; A to Z match the dashboard. */
export function letterOfMember({ ordinal = 0 }: { readonly ordinal?: number }): string {
  return LETTERS[ordinal % LETTERS.length]!;
}
