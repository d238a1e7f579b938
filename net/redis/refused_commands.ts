/** The commands of Redis that this port refuses, and why. */

const words = (text: string) => text.trim().split(/\s+/);

/** Each reason is the end of the error reply, after "NAME is not supported: ". */
export const REFUSALS: readonly { readonly reason: string; readonly commands: readonly string[] }[] = [
  {
    reason: "use DENAMO.GET and DENAMO.PUT key value CONTEXT c, which notices concurrent writes",
    commands: ["watch"],
  },
  {
    reason: "no node can decide this alone for several keys; write the keys one by one",
    commands: words(
      "msetnx smove sinterstore sunionstore sdiffstore zinterstore zunionstore zdiffstore",
    ),
  },
  {
    reason:
      "while nodes cannot reach each other, a list could hand out one element twice; use a queue that has a leader",
    commands: words(`
      lpush rpush lpushx rpushx lpop rpop llen lrange lindex lset lrem linsert ltrim lpos lmove rpoplpush lmpop
      blpop brpop blmove brpoplpush blmpop bzpopmin bzpopmax bzmpop zmpop`),
  },
  {
    reason: "streams need one order of all entries, which a store without a leader does not have",
    commands: words(
      "xadd xread xreadgroup xrange xrevrange xlen xdel xack xgroup xinfo xpending xclaim xautoclaim xtrim",
    ),
  },
  { reason: "denamo stores data and passes on no messages", commands: ["publish", "spublish", "ssubscribe"] },
  {
    reason: "denamo runs no scripts",
    commands: words("eval evalsha eval_ro evalsha_ro script fcall fcall_ro function"),
  },
  {
    reason: "read the values, and compute it in the client",
    commands: words(`
      bitcount bitfield bitfield_ro bitop bitpos getbit setbit pfadd pfcount pfmerge lcs sort sort_ro
      geoadd geodist geohash geopos geosearch geosearchstore zdiff zinter zintercard zunion zrangestore sintercard`),
  },
  {
    reason: "a write is on the disks of W replicas when its reply arrives",
    commands: ["wait", "waitaof", "save", "bgsave", "bgrewriteaof", "lastsave"],
  },
  {
    reason: "use the command line: denamo help",
    commands: words(
      "shutdown replicaof slaveof failover debug monitor acl migrate dump restore object memory slowlog latency",
    ),
  },
];
