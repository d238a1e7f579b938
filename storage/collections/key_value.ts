/** The type of a value for Redis clients. */

/** The kinds of collections, by the names that Redis's command TYPE gives them. */
export type CollectionType = "hash" | "set" | "zset" | "list";

/** The content type of each kind of collection. Every other value is a string for Redis clients. */
export const COLLECTION_CONTENT_TYPES: Readonly<Record<CollectionType, string>> = {
  hash: "application/vnd.denamo.hash",
  set: "application/vnd.denamo.set",
  zset: "application/vnd.denamo.zset",
  list: "application/vnd.denamo.list",
};

const TYPES = new Map<string | undefined, CollectionType>(
  Object.entries(COLLECTION_CONTENT_TYPES).map((
    [type, contentType],
  ) => [contentType, type as CollectionType]),
);

/** Returns the type of a value for Redis clients. */
export function redisTypeOf({ contentType }: { readonly contentType?: string }): CollectionType | "string" {
  return TYPES.get(contentType) ?? "string";
}
