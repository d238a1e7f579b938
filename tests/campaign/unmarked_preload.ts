/**
 * Preloaded into a node, this module stops the node's upgrade at one instant: the node tells the others that it runs
 * the new release, but has not yet marked its own directory. `upgrade_campaign.ts` rolls it back from there.
 */

import { UpgradeKeeper } from "../../actors/node/upgrade_keeper.ts";

UpgradeKeeper.prototype.enter = () => Promise.resolve();
