/**
 * Maps the file system errors of Linux, macOS and Windows to disk error codes. An error that is not listed here means
 * that the disk is broken.
 */

import type { DiskErrorCode } from "../environment.ts";
import { codeOf, errorName, type Meanings, NOT_NOW } from "./system_calls.ts";

/** The names of the error numbers for which Deno has no name, or a misleading one. */
const NAMES: Partial<Record<typeof Deno.build.os, Record<number, string>>> = {
  linux: { 23: "ENFILE", 25: "ENOTTY", 37: "ENOLCK", 38: "ENOSYS", 122: "EDQUOT" },
  darwin: { 23: "ENFILE", 25: "ENOTTY", 69: "EDQUOT", 77: "ENOLCK", 78: "ENOSYS", 102: "ENOTSUP" },
  windows: { 1: "ENOTSUP", 1295: "EDQUOT" },
};

const FILE_ERRORS: Meanings<DiskErrorCode> = {
  "not-found": ["ENOENT", "ENOTDIR"],
  "exists": ["EEXIST"],
  // ELOOP: the data file is a symbolic link; see `RealDisk.open`. EBUSY: on Windows, another program has it open.
  "denied": ["EACCES", "EPERM", "ELOOP", "EBUSY"],
  "no-space": ["ENOSPC", "EDQUOT"],
  "read-only": ["EROFS"],
  "exhausted": NOT_NOW,
};

/** The errors that mean "not supported". macOS returns ENOTTY, because a sync there is the `fcntl` call F_FULLFSYNC. */
const UNSUPPORTED = ["ENOTSUP", "ENOSYS", "EINVAL", "ENOTTY"];

/** The errors with which a file system says that it does not have a feature. None of them reports lost data. */
const LACKS = {
  "sync for files": UNSUPPORTED,
  "sync for directories": [...UNSUPPORTED, "EBADF"],
  "locks": [...UNSUPPORTED, "ENOLCK"],
  "hard links": [...UNSUPPORTED, "EPERM"],
};

export type Feature = keyof typeof LACKS;

function nameOf(error: unknown): string {
  if (!(error instanceof Error)) return "";
  const number = "errno" in error
    ? -Number(error.errno)
    : Number(/\(os error (\d+)\)/.exec(error.message)?.[1]);
  return NAMES[Deno.build.os]?.[number] ?? errorName(error);
}

/** Maps an error of a file system to a disk error code; `io` if it is unknown. */
export function fileErrorCode(error: unknown): DiskErrorCode {
  return codeOf(FILE_ERRORS, nameOf(error)) ?? "io";
}

/** If a call that needs `feature` has failed because the file system lacks it, returns a sentence that says so. */
export function explainUnsupported(feature: Feature, error: unknown): string | null {
  if (!LACKS[feature].includes(nameOf(error))) return null;
  return `this file system does not support ${feature}; use a directory on another file system (${
    (error as Error).message
  })`;
}
