/** Maps the content type of a stored value to the Redis data type that Redis clients see. */

/** The kinds of collections, named as the Redis TYPE command reports them. */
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

/** Returns the Redis data type of a stored value, based on its content type. */
export function redisTypeOf({ contentType }: { readonly contentType?: string }): CollectionType | "string" {
  return TYPES.get(contentType) ?? "string";
}
