/** A log for runs whose messages nobody reads. */

import type { Log } from "../../storage/env/environment.ts";

/** A log that drops every message. */
export const quiet: Log = { debug() {}, info() {}, warn() {}, error() {}, with: () => quiet };
