/**
 * Prints the time to the first possible click, and the memory during ten minutes with an action every 20 seconds. It
 * needs Linux and Chromium: `deno run -A --config tests/deno.json tests/playground/measure.ts`.
 */

import { buildPlayground } from "../../cli/tools/playground/build.ts";
import { closeBrowser, Visitor } from "./visitor.ts";

/** Reports on the process that runs the page and its worker. */
async function report({ page }: Visitor): Promise<void> {
  const seconds = await page.evaluate<number>("performance.now() / 1000");
  const session = await page.context().browser()!.newBrowserCDPSession();
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  const [busiest] = processInfo.filter(({ type }) => type === "renderer").sort((a, b) =>
    b.cpuTime - a.cpuTime
  );
  const memory = Deno.readTextFileSync(`/proc/${busiest!.id}/status`).match(/^(VmRSS|RssAnon).*/gm)!.join(
    ", ",
  );
  const line = `after ${seconds.toFixed(1)} s: ${busiest!.cpuTime} s of CPU, ${memory}\n`;
  Deno.stdout.writeSync(new TextEncoder().encode(line));
}

try {
  await using visitor = await Visitor.open(await buildPlayground());
  const beganMs = performance.now();
  await report(visitor);
  for (let count = 1; count <= 30; count++) {
    await visitor.page.waitForTimeout(Math.max(0, beganMs + count * 20_000 - performance.now()));
    if (count % 3 === 0) await visitor.actOnNode(count % 2 === 1 ? "Kill" : "Restart", "n1");
    else await visitor.click(count % 3 === 1 ? "" : "Read cart", count % 2 === 0 ? ".Ann" : ".Bob");
    if (count % 10 === 0) await report(visitor);
  }
} finally {
  await closeBrowser();
}
