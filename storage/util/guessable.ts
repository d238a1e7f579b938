/**
 * Recognises secrets and passwords that are long enough, but follow a pattern.
 *
 * No function can tell whether a text is random. This one counts the characters that a guesser could not predict from
 * the two characters before them. A random text has hardly any predictable characters, even if it has only hex digits.
 */

/** Keyboard rows, and words that people often put into secrets. */
const COMMON = "qwertyuiop qwertzuiop azertyuiop asdfghjkl zxcvbnm 1234567890 " +
  "password passphrase secret changeme denamo cluster admin example default";

/**
 * A secret is rejected unless its unpredictable characters number at least this fraction of the minimum length. A
 * random hex string is rejected about once in a million times.
 */
const MIN_SHARE = 2 / 3;

/**
 * Whether a text is shorter than `minChars`, or has too few characters that are not part of a repetition, a
 * sequence or a common word. See {@link MIN_SHARE}.
 */
export function isGuessable(text: string, minChars: number): boolean {
  const lower = text.toLowerCase();
  const stepTo = (at: number) => lower.charCodeAt(at) - lower.charCodeAt(at - 1);
  let unpredictable = 2;
  for (let at = 2; at < lower.length; at++) {
    const three = lower.slice(at - 2, at + 1);
    const isSequence = stepTo(at) === stepTo(at - 1) && Math.abs(stepTo(at)) <= 1;
    if (!isSequence && lower.indexOf(three) === at - 2 && !COMMON.includes(three)) unpredictable++;
  }
  return text.length < minChars || unpredictable < MIN_SHARE * minChars;
}
