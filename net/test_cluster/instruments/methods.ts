/**
 * Monkey-patches methods of production classes, for tests and for the naive designs that `denamo learn` demonstrates.
 *
 * A node has no option that switches a safety mechanism off, because somebody would set it. So an experiment changes
 * the class instead. The change affects every node in the process, so the process must not run a production node.
 */

const undos: (() => void)[] = [];

/**
 * Replaces a method until {@link restoreMethods} is called.
 *
 * @param owner the prototype of a class, or the class itself for a static method
 * @param make receives the original method, and returns its replacement
 */
export function replaceMethod<O, N extends keyof O>(owner: O, name: N, make: (original: O[N]) => O[N]): void {
  const original = owner[name];
  owner[name] = make(original);
  undos.push(() => owner[name] = original);
}

/** Puts all original methods back. */
export function restoreMethods(): void {
  restoreTo(0);
}

/** Opens a scope. Disposing of it undoes the method replacements made after this call, and keeps earlier ones. */
export function replacementScope(): Disposable {
  const { length } = undos;
  return { [Symbol.dispose]: () => restoreTo(length) };
}

function restoreTo(length: number): void {
  while (undos.length > length) undos.pop()!();
}
