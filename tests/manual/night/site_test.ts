/** Builds the site below a base path, as GitHub Pages serves it, and visits it. */

import { existsSync, globSync } from "node:fs";
import { chromium } from "playwright-core";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { CHROMIUM } from "../../real_processes/helpers/chromium.ts";
import { Scratch } from "../../real_processes/helpers/harness.ts";
import { buildSite, serveSite } from "../../../cli/tools/site/build.ts";

const BASE = "/denamo/";
const REPOSITORY = "https://github.com/example/denamo";
const WORDS = ["consistency", "eventual", "idempotent", "split brain", "NTP", "SSD", "troubleshooting"];

/** Returns the links, anchors and pictures that lead nowhere. The pages of `deno doc` count only as targets. */
function findDeadLinks(folder: string): string[] {
  const pages = globSync("**/*.html", { cwd: folder }).filter((page) => !/^(api\/|playground)/.test(page));
  assert(pages.includes("reference/errors.html"), "the pages were listed");
  const texts = new Map(pages.map((page) => [page, Deno.readTextFileSync(`${folder}/${page}`)]));
  return [...texts].flatMap(([page, text]) =>
    [...text.matchAll(/<\w[^<>]* (?:href|src)="(?!\w+:)([^"]+)"/g)].flatMap(([, link]) => {
      const { pathname, hash } = new URL(link!, `http://site${BASE}${page}`);
      const target = pathname.replace(/\/$/, "/index.html").slice(BASE.length);
      const isFound = hash === ""
        ? existsSync(`${folder}/${target}`)
        : texts.get(target)?.includes(` id="${decodeURIComponent(hash.slice(1))}"`);
      return pathname.startsWith(BASE) && isFound ? [] : [`${page}: ${link}`];
    })
  );
}

Deno.test("the site works in a browser", { ignore: CHROMIUM === undefined }, async (test) => {
  using scratch = new Scratch();
  await buildSite(scratch.path, BASE, REPOSITORY);
  await test.step("no link is dead", () => assertEquals(findDeadLinks(scratch.path), []));

  await using server = serveSite(scratch.path, BASE);
  await using browser = await chromium.launch({ executablePath: CHROMIUM!, args: ["--no-sandbox"] });
  const home = `http://127.0.0.1:${server.addr.port}${BASE}`;
  const page = await browser.newPage();
  const errors: string[] = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("response", (response) => response.status() >= 400 && errors.push(response.url()));
  const goHome = async () => {
    await page.goto(home);
    await page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined");
  };

  await goHome();
  await test.step("the menu links to the repository and to its releases", async () => {
    for (const link of [REPOSITORY, `${REPOSITORY}/releases`]) {
      assertEquals(await page.locator(`.VPNavBarMenu a[href="${link}"]`).count(), 1);
    }
  });
  for (const word of WORDS) {
    await test.step(`the first result of a search for "${word}" has these words`, async () => {
      await page.getByRole("button", { name: "Search" }).click();
      await page.locator("#localsearch-input").fill(word);
      const result = page.locator(".VPLocalSearchBox .result").first();
      const target = new URL((await result.getAttribute("href"))!, home);
      await result.click();
      await page.waitForURL(target.href);
      await page.locator("main", { hasText: word }).waitFor();
    });
  }
  await test.step("the menu leads to the API reference and to the playground", async () => {
    for (const [name, title] of [["API", "documentation"], ["Playground", "Dynamo"]] as const) {
      await goHome();
      await page.locator(".VPNavBarMenu").getByRole("link", { name }).click();
      await page.waitForFunction(`!document.querySelector(".VPNav") && document.title.includes("${title}")`);
    }
  });
  await test.step("the API reference leads back to the manual", async () => {
    await page.goto(`${home}api/all_symbols.html`);
    await page.getByRole("link", { name: "Back to the manual" }).click();
    await page.waitForURL(home);
  });
  await test.step("the playground leads back to the manual", async () => {
    await page.goto(`${home}playground.html`);
    await page.getByRole("link", { name: "manual" }).click({ timeout: 120_000 });
    await page.waitForURL(home);
  });
  await test.step("the tables of the internals fit on a laptop and on a phone", async () => {
    for (const name of ["actors", "calls", "invariants", "waits"]) {
      await page.goto(`${home}internals/${name}.html`);
      for (const width of [1440, 390]) {
        await page.setViewportSize({ width, height: 900 });
        const fits =
          "[...document.querySelectorAll('table')].every((table) => table.scrollWidth <= table.clientWidth)";
        assert(await page.evaluate(fits), `${name} at ${width} pixels`);
      }
    }
  });
  assertEquals(errors, []);
});
