/**
 * The fragment of the page's address: the run as `core/link.ts` encodes it, and then the place in the page as a query,
 * such as `?view=experiments&experiment=quorum&guess=1&step=2&--r=1`. The playground itself has no query.
 */

import { encodeLink } from "../core/link.ts";

/** Returns the encoded run, and the place as an object of strings. Neither is validated. */
export function readAddress() {
  const [link, ...query] = location.hash.slice(1).split("?");
  return { link, place: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

export function formatAddress(run, place) {
  const query = String(new URLSearchParams(place));
  return `#${encodeLink(run)}${query && `?${query}`}`;
}
