/**
 * Lets a test answer calls to the operating system as another system would.
 *
 * @module
 */

/** Replaces a property of `target` until the result is disposed. */
export function replaced<T extends object>(target: T, name: keyof T, value: unknown): Disposable {
  const original = Object.getOwnPropertyDescriptor(target, name)!;
  Object.defineProperty(target, name, { value, configurable: true });
  return { [Symbol.dispose]: () => void Object.defineProperty(target, name, original) };
}

/** An error of the system as Deno throws it. `code` is empty if Deno has no name for the number. */
export function systemError(code: string, number = 0): Error {
  return Object.assign(new Error(`it failed (os error ${number})`), code === "" ? {} : { code });
}
