/**
 * Lets the tests of engines read as a store does on a slow disk.
 *
 * @module
 */

import type { Engine, ScanOptions, ScanPage } from "../engine/engine.ts";
import { NOT_PREFETCHED, requireKeys, withPrefetch } from "../engine/prefetch.ts";
import { diskWith } from "../env/wrapped_disk.ts";
import type { EngineLocation, EngineSubject } from "./subject.ts";

/** The same place, but its disk always asks for prefetches. */
export function alwaysSlow(place: EngineLocation): EngineLocation {
  return { ...place, disk: diskWith(place.disk, { isSlow: () => true }) };
}

/** Prefetches a key, and then gets it. */
export function prefetchAndGet(
  engine: Engine,
  partition: number,
  key: Uint8Array,
): Promise<Uint8Array | null> {
  return withPrefetch((prefetch) => {
    requireKeys(engine, prefetch, partition, [key]);
    return engine.get(partition, key);
  });
}

/** Prefetches a page, and then scans it. */
export function prefetchAndScan(engine: Engine, options: ScanOptions): Promise<ScanPage> {
  return withPrefetch((prefetch) => engine.scan({ ...options, prefetch }));
}

/** Returns a `scan` that reads its page at once, but delivers it only after a prefetch that lasts as long as `wait`. */
export function delayedScan(engine: Engine, wait: () => Promise<unknown>): Engine["scan"] {
  const pages = new WeakMap<object, ScanPage>();
  return ({ prefetch, ...options }) => {
    if (prefetch === undefined) return engine.scan(options);
    if (prefetch.hasBegun) return pages.get(prefetch)!;
    pages.set(prefetch, engine.scan(options));
    prefetch.hold({
      sizeBytes: 1,
      phase: "wanted",
      holders: 0,
      load: async () => void await wait(),
      forget() {},
    });
    throw NOT_PREFETCHED;
  };
}

/** A subject for histories, whose `get` and `scan` prefetch first. Both return promises, which a history awaits. */
export function prefetching(subject: EngineSubject): EngineSubject {
  const open = async (place: EngineLocation) =>
    new Proxy(await subject.open(alwaysSlow(place)), {
      get(engine, name) {
        if (name === "get") return prefetchAndGet.bind(null, engine);
        if (name === "scan") return prefetchAndScan.bind(null, engine);
        const value: unknown = Reflect.get(engine, name);
        return typeof value === "function" ? value.bind(engine) : value;
      },
    });
  return { ...subject, open };
}
