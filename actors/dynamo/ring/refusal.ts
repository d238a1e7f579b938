/** How a change of the ring, or another command of an operator, is refused. */

/** A refused request. Programs may depend on its `code`, for example `has-data`, `already-joined` or `removed`. */
export type Refusal = { readonly ok: false; readonly code: string; readonly message: string };
