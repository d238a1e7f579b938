/**
 * The interfaces of the conformance suite: the engine to test, and the machine to test it on.
 *
 * @module
 */

import type { Environment } from "../env/environment.ts";
import type { Engine } from "../engine/engine.ts";

/** The environment of an engine, and where its files are. */
export interface EngineLocation extends Environment {
  /** The directory of the store. */
  readonly directory: string;
}

/** An engine to test. */
export interface EngineSubject {
  /** The name of the engine, for the names of tests. */
  readonly name: string;
  /** False: `count`, and the keys and live bytes of `stats`, may count an overwritten key more than once. */
  readonly exactCounts?: boolean;
  /** Open the engine, with the sync policy `always`. Small segments, tables and buffers make a short test do more. */
  open(place: EngineLocation): Promise<Engine>;
  /** The kinds of files that the engine writes, with a pattern for their paths. A long workload writes to all. */
  readonly files?: Readonly<Record<string, RegExp>>;
}

/** A machine to test an engine on. */
export interface EngineWorld {
  /** The environment of the running process, and the directory of the store, which is the same on every call. */
  place(): EngineLocation;
  /** Let time pass until a promise settles. */
  settle<T>(promise: Promise<T>): Promise<T>;
  /** Let time pass until a promise settles or the process ends. Resolves to false when the process has ended. */
  survives(promise: Promise<void>): Promise<boolean>;
}

/** A change of the disk that a power cut has prevented. */
export interface Missed {
  /** The operation, such as `write`. */
  readonly operation: string;
  /** The path that it would have changed. */
  readonly path: string;
}

/** A machine that fails on demand. After its process has ended, {@link EngineWorld.place} belongs to a new process. */
export interface FaultyWorld extends EngineWorld {
  /** Let time pass. */
  runFor(ms: number): Promise<void>;
  /** Cut the power instead of making the `count`-th change of the disk from now on (1: the next one). */
  crashAt(count: number): void;
  /** Number of changes of the disk so far. */
  changes(): number;
  /** The change that the last power cut of {@link FaultyWorld.crashAt} has prevented; null when there was none. */
  missed(): Missed | null;
  /** End the process. The disk keeps everything that was written. */
  kill(): void;
  /** Cut the power now. */
  crash(): void;
  /** Size of all files. */
  usedBytes(): number;
  /** How the disk fails. */
  readonly faults: {
    /** Probability that a read fails. */
    readErrorRate: number;
    /** Probability that no file descriptor is left when a file is opened. */
    exhaustedRate: number;
    /** Probability that a sync fails. */
    syncErrorRate: number;
    /** Probability that a write fails. */
    writeErrorRate: number;
    /** Probability that a write writes only a part. */
    shortWriteRate: number;
    /** Capacity of the disk in bytes. */
    capacityBytes: number;
    /** Whether every change of the disk fails. */
    readOnly: boolean;
  };
}

/** A test of an engine. `newWorld` creates a machine from a seed. */
export type Check<W extends EngineWorld> = (
  subject: EngineSubject,
  newWorld: (seed: number) => W,
) => Promise<void>;
