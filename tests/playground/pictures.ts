/**
 * Makes the pictures in `cli/learn/pictures/`: `deno run -A --config tests/deno.json tests/playground/pictures.ts`.
 * It needs Chromium, and the fonts Inter and Noto Color Emoji.
 */

import { buildPlayground } from "../../cli/tools/playground/build.ts";
import { closeBrowser, Visitor } from "./visitor.ts";

async function save({ page }: Visitor, name: string, selector: string): Promise<void> {
  await page.mouse.move(0, 0);
  const clip = { ...(await page.locator(selector).boundingBox())!, scale: 1.5 };
  const session = await page.context().newCDPSession(page);
  const { data } = await session.send("Page.captureScreenshot", { format: "webp", quality: 85, clip });
  Deno.writeFileSync(
    new URL(`../../cli/learn/pictures/${name}.webp`, import.meta.url),
    Uint8Array.fromBase64(data),
  );
}

try {
  await using visitor = await Visitor.open(await buildPlayground(), {
    viewport: { width: 1400, height: 860 },
  });
  await visitor.act("Add", ".Ann");
  await visitor.act("Add", ".Bob");
  await save(visitor, "siblings", ".scene");

  await visitor.click("Start over");
  await visitor.act("Add a node");
  await save(visitor, "join", ".scene");

  await visitor.click("Start over");
  await visitor.actOnNode("Isolate", "n1", "n2");
  await visitor.act("Add", ".Ann");
  await visitor.act("Add", ".Bob");
  await save(visitor, "split", ".scene");

  await visitor.click("Start over");
  await visitor.act("Add", ".Ann");
  await visitor.actOnNode("Kill", (await visitor.owners()).findLast((name) => name !== "n5")!);
  await visitor.click("Pause");
  await visitor.click("Add", ".Ann");
  while (!(await visitor.texts(".packet")).includes("hint")) await visitor.click("Step");
  await save(visitor, "playground", "body");
  await visitor.finish();
  await save(visitor, "hint", ".scene");
  await visitor.unfold("Merkle");
  await save(visitor, "merkle", "body");
} finally {
  await closeBrowser();
}
