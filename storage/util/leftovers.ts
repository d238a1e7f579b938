/**
 * Recognises what a shell, a template, an editor or a comment has left in a value. Almost any text is a valid
 * directory, zone or secret, so such a value would silently name another one. It is rejected and never repaired,
 * because a node that already runs with it would then move.
 */

/** A pattern, and the end of a sentence that says what is wrong with a text that matches it. */
type Rule = readonly [pattern: RegExp, problem: string];

const IN_ANY_TEXT: readonly Rule[] = [
  [/[\r\n]$/, "ends with a newline"],
  [/^\s|\s$/, "begins or ends with white space"],
  [/\p{Cc}/u, "contains a control character"],
  [/[\ufffd\p{Cs}]/u, "contains a character that was lost when it was decoded"],
  // Only the joiners are part of the spelling of some languages.
  [/(?![\u200c\u200d])\p{Cf}/u, "contains an invisible character"],
  [/^(".*"|'.*'|“.*”|‘.*’)$/, "is enclosed in quotes"],
];

const IN_NAMES: readonly Rule[] = [
  ...IN_ANY_TEXT,
  [/[\u00a0\u2007\u202f]/, "contains a no-break space"],
  [/\s#(?!\d)/, 'contains " #", which looks like a comment'],
  [/^\$\w|\$[{(]|\$[A-Z_]{2}|%[A-Za-z_]{3}\w*%|^%[A-Za-z]\b|\{\{/, "contains an unexpanded variable"],
  [/^"|"$/, "has a stray quote"],
];

const IN_PATHS: readonly Rule[] = [
  [/\p{Cc}./su, "contains a control character; in JSON, write each \\ as \\\\ or /"],
  [/^~/, "begins with ~, which only a shell expands"],
  [/^[a-z][a-z\d+]+:\/\//i, "is a URL"],
  ...IN_NAMES,
];

/** Random characters may contain any short pattern, so these rules describe the whole text. */
const IN_SECRETS: readonly Rule[] = [
  ...IN_ANY_TEXT,
  [
    /^(\$\{.*\}|\$\(.*\)|\$(env:)?([A-Z\d_]+|[a-z\d_]+)|%\w+%|\{\{.*\}\}|<[\w -]+>)$/,
    "is an unexpanded variable",
  ],
  [/^[A-Z_]*SECRET=/, "begins with the name of a variable"],
  [/^([a-z][a-z\d+]+:\/\/|arn:aws)/, "is a reference to a secret"],
  [/^((?=\/.*[._-])|~|\.\.?|[A-Za-z]:|%\w+%?|\$\{?\w+\}?)[/\\][\w./\\@ -]+$/, "is the name of a file"],
  [/^(?!.*[A-Za-z\d][A-Z])[\w.@-]*([/\\][\w.@-]+)+$|\.(secret|txt|key)$/, "is the name of a file"],
];

function firstProblem(rules: readonly Rule[], text: string): string | null {
  return rules.find(([pattern]) => pattern.test(text))?.[1] ?? null;
}

/** Returns what is left over in a name such as a zone, for example "ends with a newline"; null if nothing is. */
export function leftoverInName(text: string): string | null {
  return firstProblem(IN_NAMES, text);
}

/** Returns the error message for the path of a directory, or null. Judges only the parts that would be created. */
export function pathProblem(path: string, exists: (path: string) => boolean): string | null {
  if (firstProblem(IN_PATHS, path) === null) return null;
  const ends = Array.from(path.matchAll(/(?<=.)([/\\]|$)/gs), ({ index }) => index);
  const existingEnd = ends.findLast((end) => exists(path.slice(0, end)));
  const leftover = firstProblem(IN_PATHS, path.slice(existingEnd));
  return leftover && `expected a literal path, not "${path}"; it ${leftover}`;
}

/** Like {@link leftoverInName}, for a secret or a password. The result quotes nothing. */
export function leftoverInSecret(text: string): string | null {
  // Unlike a file name, random text has many capital letters and digits in the middle of its words.
  const breaks = text.match(/[A-Za-z\d](?=[A-Z])|\d(?=[a-z])/g) ?? [];
  const isRandom = /^[A-Za-z\d./]+$/.test(text) && breaks.length >= 3 && !text.endsWith(".secret");
  return isRandom ? null : firstProblem(IN_SECRETS, text);
}
