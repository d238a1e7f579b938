/** The list of all exhibits: the files in which the flip campaign flips bits. */

import { engineExhibit, RECIPES } from "./flip_engines.ts";
import type { Exhibit } from "./flip_target.ts";
import { nodeExhibit } from "./flip_node.ts";

const NODE = "node: journal";

/** The names of all exhibits. */
export const EXHIBITS: readonly string[] = [...Object.keys(RECIPES), NODE];

/** Create an exhibit. The same name always gives the same files. */
export async function exhibit(name: string): Promise<Exhibit> {
  return name === NODE ? await nodeExhibit(name) : await engineExhibit(name, RECIPES[name]!);
}
