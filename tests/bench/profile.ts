/** Finds the functions that took the most time in a CPU profile (`deno run --cpu-prof`). */

/** The parts of a `.cpuprofile` that are used here. Times are in microseconds. */
export interface Profile {
  /** The call tree. */
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: { readonly functionName: string; readonly url: string; readonly lineNumber: number };
  }[];
  /** By sample, the node of the tree that was running. */
  readonly samples: readonly number[];
  /** By sample, the time since the sample before. */
  readonly timeDeltas: readonly number[];
}

type CallFrame = Profile["nodes"][number]["callFrame"];

/**
 * The time of each function without its callees, as a share of all time that was not idle. The largest is first. The
 * times of functions with the same name are added up.
 */
export function selfTimes(
  { nodes, samples, timeDeltas }: Profile,
  nameOf: (frame: CallFrame) => string = functionOf,
): { name: string; share: number }[] {
  // A process that profiles itself spends time in the inspector when the profiler starts.
  const counted = nodes.filter(({ callFrame }) => !callFrame.url.endsWith("/inspector.js"));
  const names = new Map(counted.map(({ id, callFrame }) => [id, nameOf(callFrame)]));
  const times = new Map<string, number>();
  let total = 0;
  samples.forEach((id, index) => {
    const name = names.get(id);
    if (name === undefined || name === "(idle)") return;
    const us = Math.max(0, timeDeltas[index] ?? 0);
    times.set(name, (times.get(name) ?? 0) + us);
    total += us;
  });
  return [...times].map(([name, us]) => ({ name, share: us / total })).sort((a, b) => b.share - a.share);
}

function functionOf({ functionName, url, lineNumber }: CallFrame): string {
  const file = url.split("/").slice(-2).join("/");
  return `${functionName || "(anonymous)"}${file === "" ? "" : ` ${file}:${lineNumber + 1}`}`;
}

/** The folder of a function of this project. Functions of Deno and of V8 keep their names. */
export function folderOf({ functionName, url }: CallFrame): string {
  return /\/((?:actors|net|storage|cli)(?:\/\w+)*)\/\w+\.ts$/.exec(url)?.[1] ??
    (functionName || "(anonymous)");
}

/** The folders and the functions that took the most time in the profile in `directory`, one per line. */
export function hottest(directory: string, count = 40): string {
  const file = [...Deno.readDirSync(directory)].find(({ name }) => name.endsWith(".cpuprofile"));
  if (!file) return "there is no profile: the node did not end by itself\n";
  return describeProfile(JSON.parse(Deno.readTextFileSync(`${directory}/${file.name}`)), count);
}

/** The `count` functions that took the most time, after half as many folders, one per line. */
export function describeProfile(profile: Profile, count: number): string {
  const listed = [selfTimes(profile, folderOf).slice(0, count / 2), selfTimes(profile).slice(0, count)];
  return listed.map((times) =>
    times.map(({ name, share }) => `${(share * 100).toFixed(1).padStart(5)} %  ${name}\n`).join("")
  ).join("\n");
}
