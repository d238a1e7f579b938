/**
 * Keeps the garbage of a server's process within the node's memory.
 *
 * The problem: a node limits the bytes that it keeps, but V8 sizes its heap by the machine. It lets 60 MiB of live
 * objects grow to 400 MiB before it collects. Its flags cannot depend on a setting, because they are read first, and a
 * fixed limit of the heap would end a larger node.
 *
 * The idea: the process watches the size of the heap and the buffers, and asks for a full collection when they outgrow
 * the setting. That pauses the node, so V8 is left alone while there is room. The resident size would be a worse
 * signal: it stays high after a collection, because the allocator keeps freed memory for later.
 */

import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { tlsGarbageBytes } from "../../net/sockets/tls_garbage.ts";

const MIB = 1024 * 1024;
/** The part of the process that V8 does not count: Deno's code and its own data. */
const NATIVE_BYTES = 80 * MIB;
/** If the live data alone exceeds the setting, the next collection waits until the size has grown by this factor. */
const MIN_GROWTH = 1.125;
const CHECK_MS = 50;

export interface Heap {
  /** The size of all objects and buffers, including garbage. */
  sizeBytes(): number;
  collect(): void;
}

/** Returns the heap of this process. */
export function ownHeap(): Heap {
  setFlagsFromString("--expose-gc");
  return {
    sizeBytes() {
      const { total_heap_size, external_memory } = getHeapStatistics();
      return total_heap_size + external_memory + tlsGarbageBytes();
    },
    collect: runInNewContext("globalThis.gc") ?? (() => {}), // an older Deno may ignore the flag
  };
}

/** Returns a function that collects garbage if that is due. */
export function garbageCheck(memoryBytes: number, heap: Heap): () => void {
  /** The lowest size since the last collection. V8 frees buffers a moment after it has collected. */
  let liveBytes = 0;
  return () => {
    const sizeBytes = heap.sizeBytes();
    liveBytes = Math.min(liveBytes, sizeBytes);
    if (sizeBytes <= Math.max(memoryBytes - NATIVE_BYTES, MIN_GROWTH * liveBytes)) return;
    heap.collect();
    liveBytes = heap.sizeBytes();
  };
}

/** Checks the heap until the process ends. */
export function limitGarbage(memoryBytes: number): void {
  Deno.unrefTimer(setInterval(garbageCheck(memoryBytes, ownHeap()), CHECK_MS));
}
