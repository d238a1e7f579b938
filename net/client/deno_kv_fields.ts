/**
 * Keeps a result from being mistaken for an entry of Deno KV. Ported code tests `entry.value !== null` or
 * `entry.versionstamp !== null` to see whether a key exists. A result has neither field, so both tests would be true
 * for a missing key. The compiler rejects them, but `deno run` checks no types, so reading the fields must also throw.
 *
 * Getters that throw would break `assertEquals` of the standard library, which reads every property of an object's
 * prototypes. So a proxy at the end of the prototype chain throws instead. It lists no properties, and it is consulted
 * only for names that the result does not have.
 */

const ADVICE: ReadonlyMap<string | symbol, string> = new Map([
  ["value", "call json(), text() or bytes() to read the value, and use exists to test for a missing key"],
  ["versionstamp", "pass its context to compareAndSet, and use exists to test for a missing key"],
]);

/** Makes the instances of a base class throw a `TypeError` when their `value` or `versionstamp` is read. */
export function refuseDenoKvFields(prototype: object): void {
  const guard = new Proxy({}, {
    get(target: object, name: string | symbol, receiver: unknown): unknown {
      const advice = ADVICE.get(name);
      if (advice !== undefined) throw new TypeError(`a result has no property "${String(name)}": ${advice}`);
      return Reflect.get(target, name, receiver);
    },
  });
  Object.setPrototypeOf(prototype, guard);
}
