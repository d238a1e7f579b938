/** Reads the `Accept` header, which gives media ranges a weight from 0 (refused) to 1 (RFC 9110, section 12.5.1). */

import { mediaTypeOf } from "./http_message.ts";

const WEIGHT = /;\s*q=([\d.]+)\s*(?:;|$)/i;

export class Accept {
  readonly #weights = new Map<string, number>();

  constructor(header = "*/*") {
    for (const range of header.split(",")) {
      const weight = Number(WEIGHT.exec(range)?.[1]);
      const name = mediaTypeOf(range);
      // The parameters of a range are ignored, so several entries may name one range.
      this.#weights.set(name, Math.max(weight <= 1 ? weight : 1, this.named(name) ?? 0));
    }
  }

  /** Returns the weight of exactly this range, if the header has it. */
  named(range: string): number | undefined {
    return this.#weights.get(range);
  }

  /** Returns the weight of the most specific range that matches a media type, if any does. */
  weightOf(type: string): number | undefined {
    return this.named(type) ?? this.named(`${type.split("/")[0]}/*`) ?? this.named("*/*");
  }
}
