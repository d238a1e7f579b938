/** Preloaded into a node, which then begins no round of tombstone collection. */

import { Collector } from "../../../actors/repair/tombstone_collector.ts";

Collector.prototype.lead = () => Promise.resolve();
