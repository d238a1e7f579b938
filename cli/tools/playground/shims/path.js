/** Paths on a simulated disk. */

export { dirname, isAbsolute, normalize, relative, resolve } from "deno-std/path/posix/mod.js";
export const sep = "/";
