/** All experiments, in the order of the paper. */

import type { Experiment } from "../lab/experiment.ts";
import { clocks } from "./clocks.ts";
import { conflict } from "./conflict.ts";
import { deletes } from "./deletes.ts";
import { durability } from "./durability.ts";
import { gossip } from "./gossip.ts";
import { handoff } from "./handoff.ts";
import { lock } from "./lock.ts";
import { partition } from "./partition.ts";
import { quorum } from "./quorum.ts";
import { rebalance } from "./rebalance.ts";
import { repair } from "./repair.ts";
import { replicas } from "./replicas.ts";
import { unique } from "./unique.ts";

/** All experiments, in the order of the paper. */
export const EXPERIMENTS = [
  partition,
  replicas,
  conflict,
  clocks,
  quorum,
  handoff,
  repair,
  deletes,
  gossip,
  durability,
  rebalance,
  unique,
  lock,
] as unknown as readonly Experiment[];
