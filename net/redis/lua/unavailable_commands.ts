/** The commands that a Redis server runs for a script, and that denamo does not. */

const NAMES: ReadonlySet<string> = new Set(
  `
  keys scan dbsize randomkey flushall flushdb select swapdb dump restore restore-asking migrate pubsub
  asking cluster command commandlog hotkeys info lastsave lolwut pfdebug pfselftest readonly readwrite slowlog
  blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin delifeq digest msetex
  hexpire hpexpire hexpireat hpexpireat hexpiretime hpexpiretime httl hpttl hpersist hgetex hsetex hgetdel
`.trim().split(/\s+/),
);

/** Matches the commands of streams, vector sets and modules, such as XADD, VADD and JSON.GET. */
const FAMILIES = /^[xv]|\./;

/**
 * Whether Redis would run a command that denamo lacks in scripts. For any other such name, Redis returns an error too,
 * so the script's author expects one.
 */
export function runsOnlyInRedis(name: string): boolean {
  return NAMES.has(name) || FAMILIES.test(name);
}
