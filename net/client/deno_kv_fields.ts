/**
 * Keeps a result from being mistaken for an entry of Deno KV. Ported code tests `entry.value !== null` or
 * `entry.versionstamp !== null` to see whether a key exists. A result has neither field, so both tests would be true
 * for a missing key. The compiler rejects them, but `deno run` checks no types, so reading the fields must also throw.
 * Likewise, a loop that repeats a commit until its `ok` is true would never end, and would write in every round.
 *
 * Getters that throw would break `assertEquals` of the standard library, which reads every property of an object's
 * prototypes. So a proxy at the end of the prototype chain throws instead. It lists no properties, and it is consulted
 * only for names that the result does not have.
 */

/** Maps each field of Deno KV to what a program should use instead. */
type Advice = ReadonlyMap<string | symbol, string>;

export const ENTRY_ADVICE: Advice = new Map([
  ["value", "call json(), text() or bytes() to read the value, and use exists to test for a missing key"],
  ["versionstamp", "pass its context to compareAndSet or check, and use exists to test for a missing key"],
]);

export const COMMIT_ADVICE: Advice = new Map([
  ["ok", "use isCommitted to test whether the checks have passed"],
  ["versionstamp", "call contextOf(key) for the context of a written key"],
]);

/** Makes the instances of a base class throw a `TypeError` when one of these fields is read. */
export function refuseDenoKvFields(prototype: object, fields: Advice): void {
  const guard = new Proxy(
    {},
    {
      get(target: object, name: string | symbol, receiver: unknown): unknown {
        const advice = fields.get(name);
        if (advice !== undefined) {
          throw new TypeError(`a result has no property "${String(name)}": ${advice}`);
        }
        return Reflect.get(target, name, receiver);
      },
    },
  );
  Object.setPrototypeOf(prototype, guard);
}
