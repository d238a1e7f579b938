/** The commands of Redis that this port refuses, and why. */

const words = (text: string) => text.trim().split(/\s+/);

/** Each reason is the end of the error reply, after "NAME is not supported: ". */
export const REFUSALS: readonly { readonly reason: string; readonly commands: readonly string[] }[] = [
  {
    reason: "denamo has no blocking commands, because a queue would rewrite its whole backlog on every push",
    commands: words("blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop"),
  },
  {
    reason: "denamo has no streams",
    commands: words(
      "xadd xread xreadgroup xrange xrevrange xlen xdel xack xgroup xinfo xpending xclaim xautoclaim xtrim",
    ),
  },
  {
    reason: "denamo has no function libraries, so send the code with EVAL",
    commands: words("fcall fcall_ro"),
  },
  { reason: "read the value, and compute its digest in the client", commands: ["digest"] },
  {
    reason:
      "it is unnecessary, because every acknowledged write is already on disk on a majority of its replicas",
    commands: ["save", "bgsave", "bgrewriteaof", "lastsave"],
  },
  {
    reason: "the database is a part of each stored key, so a swap would have to rewrite all keys atomically",
    commands: ["swapdb"],
  },
  {
    reason: "run denamo top, which shows the hottest keys and the slowest calls of the whole cluster",
    commands: words("monitor slowlog hotkeys"),
  },
  {
    reason: "copy data with denamo import --from or denamo export, or with plain commands",
    commands: words("replicaof slaveof migrate dump restore"),
  },
  {
    reason: "use the command line: denamo help",
    commands: words("shutdown failover debug acl latency"),
  },
];

export const NO_NOTIFICATIONS =
  "ERR keyspace notifications are not supported: no message would ever arrive. Poll the keys, or have their " +
  "writers announce changes with PUBLISH";
export const NO_CONFIG_SET =
  "ERR CONFIG SET is not supported: a node takes its settings from its flags, environment and configuration file";

/**
 * Further Redis commands and subcommands that are not supported. The port rejects most of them as unknown.
 * They are listed so that `incompatibilities.ts` can count them by name.
 */
export const MISSING_COMMANDS: ReadonlySet<string> = new Set(words(`
  hexpire hpexpire hexpireat hpexpireat hexpiretime hpexpiretime httl hpttl hpersist hgetex hsetex hgetdel
  msetex delifeq xsetid xdelex xackdel vadd vsim sync psync replconf
  client|caching client|tracking client|kill client|pause client|unpause client|reply client|unblock
  config|set config|resetstat config|rewrite cluster|countkeysinslot cluster|getkeysinslot cluster|replicas
  function|delete function|dump function|restore function|stats module|load script|debug
  object|encoding object|freq object|idletime memory|stats memory|doctor client|maint_notifications
`));

/** The prefixes of the commands of Redis's common modules. */
export const MODULES: readonly string[] = words("json. ft. ts. bf. cf. cms. topk. tdigest. graph. cl.");
