const LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/** Returns the letter that stands for a member. As on the dashboard, it follows from the member's ordinal. */
export function letterOfMember({ ordinal = 0 }: { readonly ordinal?: number }): string {
  return LETTERS[ordinal % LETTERS.length]!;
}
