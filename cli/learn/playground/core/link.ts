/** Encodes a run in the fragment of a URL, and decodes it. Anybody can craft a link, so its content is validated. */

import {
  type Infer,
  integer,
  list,
  nullable,
  oneOf,
  record,
  schema,
} from "../../../../storage/util/schema.ts";
import { actionSchema, MAX_N } from "./actions.ts";
import { CHALLENGES } from "./challenges.ts";

/** The most actions that a run can have. This bounds its replay time and its memory use. */
export const MAX_ACTIONS = 1_000;
const MAX_LINK_LENGTH = 200_000;

const runSchema = record({
  seed: integer(0, 1_000_000),
  n: integer(1, MAX_N),
  challenge: nullable(oneOf(...CHALLENGES.map(({ name }) => name))),
  actions: list(actionSchema, MAX_LINK_LENGTH),
});

export type PlaygroundRun = Infer<typeof runSchema>;

export const FIRST_RUN: PlaygroundRun = { seed: 1, n: 3, challenge: null, actions: [] };

/** Returns the fragment, without `#`: JSON in base64url, which mail and chat programs leave in one piece. */
export function encodeLink(run: PlaygroundRun): string {
  const bytes = Array.from(
    new TextEncoder().encode(JSON.stringify(run)),
    (byte) => String.fromCharCode(byte),
  );
  return btoa(bytes.join("")).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** Decodes a run from a URL fragment, or returns the reason why the fragment is invalid. */
export function decodeLink(fragment: string): PlaygroundRun | "damaged" | "too long" {
  if (fragment === "") return FIRST_RUN;
  if (fragment.length > MAX_LINK_LENGTH) return "too long";
  try {
    const binary = atob(fragment.replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(binary, (byte) => byte.charCodeAt(0));
    const run = schema(runSchema, JSON.parse(new TextDecoder().decode(bytes)));
    return run.actions.length > MAX_ACTIONS ? "too long" : run;
  } catch {
    return "damaged";
  }
}
