import { assert, assertEquals, assertThrows } from "../../../storage/util/testing/assert.ts";
import { planOf } from "../plans/plan.ts";
import { simulate } from "../scenario.ts";
import { timelineOf, watch } from "./timeline.ts";
import type { TimelineEvent } from "./timeline_events.ts";
import { drawTimeline, lanesOf, scriptOf } from "./timeline_html.ts";

const PLAN = planOf(2, { nodes: 4, ops: 40, faults: ["loss", "two-way", "kill", "pause"] });
const eyes = watch();
const report = await simulate(PLAN, eyes);
const HOSTILE = `</script><script>alert("&amp;")</script><!-- `;
const VIOLATION = { checker: "lost write", key: "key0", detail: `#1 1.0..2.0 c0: ${HOSTILE}` };
const events = timelineOf(eyes, { ...report, violations: [VIOLATION] });
const html = drawTimeline(events, report);

/** Returns the contents of all elements with this tag name. */
function contentsOf(page: string, name: string): string[] {
  return [...page.matchAll(new RegExp(`<${name}\\b[^>]*>([^]*?)</${name}>`, "g"))].map(([, text]) => text!);
}

/** Elements that have no end tag. */
const VOID = new Set(["meta", "!doctype"]);

/** Returns the tags of a page that are not nested correctly. It ignores the contents of scripts and styles. */
function nestingProblems(page: string): string[] {
  const open: string[] = [];
  const problems: string[] = [];
  const bare = page.replaceAll(/(<(script|style)\b[^>]*>)[^]*?(<\/\2>)/g, "$1$3");
  for (const [, slash, name] of bare.matchAll(/<(\/?)([a-z!][\w]*)\b[^>]*>/gi)) {
    const tag = name!.toLowerCase();
    if (VOID.has(tag)) continue;
    if (slash === "") open.push(tag);
    else if (open.pop() !== tag) problems.push(`</${tag}>`);
  }
  return [...problems, ...open.map((tag) => `<${tag}>`)];
}

/** Matches everything that makes a browser load something. */
const REFERENCES = /\b(?:src|href|srcset)\s*=|url\(|@import|\bimport\b|\bfetch\b|https?:|\/\/[a-z]+\./i;

Deno.test("timeline page: the page contains every event of the timeline, with a text for its tooltip", () => {
  const [data] = contentsOf(html, "script");
  const page: { events: (TimelineEvent & { label?: string; long?: string; tip?: string })[] } = JSON.parse(
    data!,
  );
  assert(page.events.every(({ tip }) => tip !== undefined && tip.length > 10));
  const bare = page.events.map(({ label: _label, long: _long, tip: _tip, ...event }) => event);
  assertEquals(bare, JSON.parse(JSON.stringify(events)));
});

Deno.test("timeline page: the page is well-formed, and loads nothing from elsewhere", () => {
  assertEquals(nestingProblems(html), []);
  assertEquals(nestingProblems(html.replace("</main>", "")).length > 0, true); // a planted error
  const page = html.replace(contentsOf(html, "script")[0]!, "");
  assertEquals(REFERENCES.exec(page)?.[0], undefined);
  for (const planted of [`<img src="x">`, `<style>a { background: url(x) }</style>`, `import "./x.js";`]) {
    assert(REFERENCES.test(page + planted), planted);
  }
});

Deno.test("timeline page: a browser can parse the script of the page", () => {
  const [, script] = contentsOf(html, "script");
  assert(script!.length > 10_000);
  new Function(script!); // parses the script, but does not run it
  assertThrows(() => new Function(`${script}}`), SyntaxError);
  const names = [...script!.matchAll(/^(?:function|const|let) (\w+)/gm)].map(([, name]) => name!);
  assert(names.includes("drawScene") && names.includes("xOf"));
  assertEquals(new Set(names).size, names.length, "a module may not declare a name twice");
  assertEquals(scriptOf([`import { a } from "./a.js";\n\nexport const b = a;\n`]), "\nconst b = a;\n");
});

Deno.test("timeline page: HTML in a value is escaped", () => {
  assertEquals(contentsOf(html, "script").length, 2);
  assert(!html.includes(HOSTILE));
  assert(html.includes("&lt;/script&gt;&lt;script&gt;alert(&quot;&amp;amp;&quot;)"));
});

Deno.test("timeline page: every node and client has a lane, and nodes are sorted by number", () => {
  const at = (machine: string, atMs: number): TimelineEvent => ({
    ...{ type: "fault", atMs, endMs: atMs, who: [{ machine, untilMs: atMs }], text: "x", effect: "news" },
  });
  const { lanes } = lanesOf([at("node10", 1), at("node9", 2), at("nobody", 3)]);
  assertEquals(lanes.map(({ name }) => name), ["network", "node9", "node10", "others"]);
  const { lanes: all, laneOf } = lanesOf(events);
  const parties = events.flatMap((event) =>
    event.type === "message"
      ? [event.from, event.to]
      : event.type === "call" || event.type === "log"
      ? [event.who]
      : []
  );
  for (const party of parties) assert(all[laneOf[party]!], party);
  for (const { client } of report.operations.filter(({ isFinal }) => !isFinal)) {
    assertEquals(all[laneOf[client]!], { name: client, of: "client" });
  }
});

Deno.test("the timeline of an aborted simulation is drawn up to the abort", () => {
  const broken = drawTimeline(timelineOf(eyes), null);
  assertEquals(nestingProblems(broken), []);
  assert(broken.includes("a history that broke off"));
});
