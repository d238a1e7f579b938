/** Builds the site below a base path, as GitHub Pages serves it, and visits it. */

import { existsSync, globSync } from "node:fs";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";
import denoJson from "../../../deno.json" with { type: "json" };
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { CHROMIUM } from "../../real_processes/helpers/chromium.ts";
import { Scratch } from "../../real_processes/helpers/harness.ts";
import { buildSite, serveSite } from "../../../cli/tools/site/build.ts";

const BASE = "/denamo/";
const REPOSITORY = "https://github.com/example/denamo";
const PHONE = 390;
const LAPTOP = 1280;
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

/** Returns each distinct match of the pattern's group in the pages of the API reference. */
function findInApiPages(folder: string, pattern: RegExp): string[] {
  const texts = globSync(`${folder}/api/**/*.html`).map((page) => Deno.readTextFileSync(page));
  assert(texts.length > 100, "the pages were listed");
  return [...new Set(texts.flatMap((text) => Array.from(text.matchAll(pattern), ([, found]) => found!)))]
    .sort();
}

/** A browser tab on the site. `errors` collects exceptions, missing files and requests to other hosts. */
class Visitor {
  readonly errors: string[] = [];

  private constructor(readonly page: Page, readonly home: string) {
    page.on("pageerror", (error) => this.errors.push(String(error)));
    page.on("response", (response) => response.status() >= 400 && this.errors.push(response.url()));
  }

  static async start(browser: Browser, home: string): Promise<Visitor> {
    const page = await browser.newPage({ permissions: ["clipboard-read", "clipboard-write"] });
    const visitor = new Visitor(page, home);
    await page.route((url) => url.origin !== new URL(home).origin, (route) => {
      visitor.errors.push(route.request().url());
      return route.abort();
    });
    return visitor;
  }

  /** Opens a page in a window of this width, and waits until its scripts respond. */
  async open(path: string, width = LAPTOP): Promise<void> {
    await this.page.setViewportSize({ width, height: 900 });
    await this.page.goto(this.home + path);
    if (/^(api\/|playground)/.test(path)) return;
    await this.page.waitForFunction("document.querySelector('#app').__vue_app__ !== undefined");
  }

  /** Types into the manual's search, and returns the first result. */
  async search(words: string): Promise<Locator> {
    await this.page.getByRole("button", { name: "Search" }).click();
    await this.page.locator("#localsearch-input").fill(words);
    return this.page.locator(".VPLocalSearchBox .result").first();
  }

  async expectFocusOn(selector: string): Promise<void> {
    await this.page.waitForFunction(`document.activeElement.matches(${JSON.stringify(selector)})`);
  }

  /** Returns how many pixels the page is wider than its window. */
  overflow(): Promise<number> {
    return this.page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth");
  }
}

async function testManual(test: Deno.TestContext, visitor: Visitor): Promise<void> {
  const { page, home } = visitor;
  await visitor.open("");
  await test.step("the menu links to the repository and to its releases", async () => {
    for (const link of [REPOSITORY, `${REPOSITORY}/releases`]) {
      assertEquals(await page.locator(`.VPNavBarMenu a[href="${link}"]`).count(), 1);
    }
  });
  for (const word of WORDS) {
    await test.step(`the first result of a search for "${word}" has these words`, async () => {
      const result = await visitor.search(word);
      const target = new URL((await result.getAttribute("href"))!, home);
      await result.click();
      await page.waitForURL(target.href);
      await page.locator("main", { hasText: word }).waitFor();
    });
  }
  await test.step("the search finds the protocol, the format, and the singular of a plural", async () => {
    const targets = [
      ["native protocol", "PROTOCOL"],
      ["byte by byte", "FORMAT"],
      ["TTLs", "develop/"],
    ] as const;
    for (const [words, target] of targets) {
      await visitor.open("");
      await visitor.search(words);
      await page.locator(`.VPLocalSearchBox .result[href*="${target}"]`).first().waitFor();
    }
  });
  await test.step("every block of code has a box, also if it is indented", async () => {
    for (const path of ["source/net/PROTOCOL.html", "source/storage/FORMAT.html"]) {
      await visitor.open(path);
      assert(await page.locator("main pre").count() > 0, path);
      assertEquals(await page.locator("main :not([class*=language-]) > pre").count(), 0, path);
    }
  });
  await test.step("an unknown address gets the site's own page for that", async () => {
    const response = await page.goto(`${home}no/such/page.html`);
    assertEquals([response!.status(), visitor.errors.splice(0)], [404, [page.url()]]);
    await page.getByText("PAGE NOT FOUND").waitFor();
  });
  await test.step("the tables of the internals fit on a laptop and on a phone", async () => {
    for (const name of ["actors", "calls", "invariants", "waits"]) {
      await visitor.open(`internals/${name}.html`);
      for (const width of [1440, PHONE]) {
        await page.setViewportSize({ width, height: 900 });
        const fits =
          "[...document.querySelectorAll('table')].every((table) => table.scrollWidth <= table.clientWidth)";
        assert(await page.evaluate(fits), `${name} at ${width} pixels`);
      }
    }
  });
  await test.step("both diagrams of the request paths are pictures, and do not widen a phone's page", async () => {
    await visitor.open("internals/calls.html", PHONE);
    assertEquals(await page.getByText("sequenceDiagram").count(), 0);
    for (const label of ["done, with a new context", "only without a valid term"]) {
      assert(await page.locator("main svg text", { hasText: label }).isVisible(), label);
    }
    assertEquals(await visitor.overflow(), 0);
    const background = await page.evaluate(
      "getComputedStyle(document.querySelector('main svg')).backgroundColor",
    );
    assertEquals(background, "rgba(0, 0, 0, 0)", "the dark theme's text needs the page's background");
  });
  await test.step("the button and a selection copy only the commands of a console block", async () => {
    await visitor.open("start/quick-start.html");
    const commands = "deno task denamo set foo bar\ndeno task denamo get foo -p 3002";
    const block = page.locator("div.language-console");
    assert((await block.locator("code").innerText()).startsWith("$ deno task denamo set foo bar\nOK\n$ "));
    await block.locator("button.copy").press("Enter");
    await block.locator("button.copied").waitFor();
    assertEquals(await page.evaluate("navigator.clipboard.readText()"), commands);
    await page.evaluate("getSelection().selectAllChildren(document.querySelector('.language-console code'))");
    assertEquals(await page.evaluate("getSelection().toString().trim()"), commands);
  });
}

async function testLinksBetweenParts(test: Deno.TestContext, visitor: Visitor): Promise<void> {
  const { page, home } = visitor;
  const expectOtherPart = (title: string) =>
    page.waitForFunction(`!document.querySelector(".VPNav") && document.title.includes("${title}")`);
  await test.step("the menu leads to the API reference and to the playground", async () => {
    for (const [name, title] of [["API", "documentation"], ["Playground", "Dynamo"]] as const) {
      await visitor.open("");
      await page.locator(".VPNavBarMenu").getByRole("link", { name }).click();
      await expectOtherPart(title);
    }
  });
  await test.step("the API reference leads back to the manual", async () => {
    await visitor.open("api/all_symbols.html");
    await page.getByRole("link", { name: "Back to the manual" }).click();
    await page.waitForURL(home);
  });
  await test.step("the playground leads back to the manual", async () => {
    await page.goto(`${home}playground.html`);
    await page.getByRole("link", { name: "manual" }).click({ timeout: 120_000 });
    await page.waitForURL(home);
  });
  await test.step("the page on learning links to the playground, and does not ask for a build", async () => {
    await visitor.open("source/LEARN.html");
    assertEquals(await page.getByText("deno task playground").count(), 0);
    await page.getByRole("link", { name: "Open the playground" }).click();
    await expectOtherPart("Dynamo");
  });
  await test.step("the page on the client leads to the API reference", async () => {
    await visitor.open("develop/client.html");
    await page.locator("main").getByRole("link", { name: "the API reference" }).click();
    await page.waitForURL(`${home}reference/api.html`);
    await page.locator("main").getByRole("link", { name: "The API reference" }).click();
    await expectOtherPart("documentation");
  });
  await test.step("the API reference and the playground follow the theme that was chosen in the manual", async () => {
    const isDark = `getComputedStyle(document.querySelector("h1, h2")).color.match(/\\d+/)[0] > 128`;
    for (const wantsDark of [true, false]) {
      await visitor.open("");
      await page.locator(".VPNavBarAppearance button").click();
      for (const path of ["api/index.html", "playground.html"]) {
        await visitor.open(path);
        await page.locator("h1, h2").first().waitFor({ timeout: 120_000 });
        assertEquals(await page.evaluate(isDark), wantsDark, path);
      }
    }
  });
  for (const name of ["UpdateOptions", "addressOf"]) {
    await test.step(`the manual's search finds ${name} in the API`, async () => {
      await visitor.open("");
      await visitor.search(name);
      await page.locator('.result[href*="reference/api.html"]').first().click();
      await page.locator("h3:focus + p").getByRole("link", { name, exact: true }).click();
      await expectOtherPart(name);
    });
  }
}

async function testApiReference(test: Deno.TestContext, visitor: Visitor): Promise<void> {
  const { page, home } = visitor;
  await test.step("the API reference is not wider than a laptop", async () => {
    for (
      const path of [
        "index",
        "all_symbols",
        "client/index",
        "testing/index",
        "~/Client",
        "node/~/NodeOptions",
      ]
    ) {
      await visitor.open(`api/${path}.html`);
      assertEquals(await visitor.overflow(), 0, path);
    }
  });
  await test.step("on a phone, the breadcrumb of the API reference ends above the title", async () => {
    for (const path of ["client/~/UpdateAtomicallyOptions", "~/Client.prototype.updateAtomically"]) {
      await visitor.open(`api/${path}.html`, PHONE);
      const breadcrumb = (await page.locator(".breadcrumbs li").last().boundingBox())!;
      const title = (await page.locator(".symbolTitle").first().boundingBox())!;
      assert(breadcrumb.y + breadcrumb.height <= title.y, path);
    }
  });
  await test.step("the search of the API reference leads from a class to another page", async () => {
    await visitor.open("api/~/Client.html");
    await page.locator("#searchbar").fill("UpdateOptions");
    const link = await page.locator("#searchResults a").first().getAttribute("href");
    assertEquals(new URL(link!, page.url()).href, `${home}api/client/~/UpdateOptions.html`);
  });
  await test.step("Escape closes the search results of the API reference", async () => {
    await visitor.open("api/index.html");
    await page.locator("#searchbar").fill("Client");
    await page.locator("#searchResults a").first().press("Escape");
    await page.locator("#content").waitFor();
    await visitor.expectFocusOn("#searchbar");
  });
}

async function testKeyboard(test: Deno.TestContext, visitor: Visitor): Promise<void> {
  const { page } = visitor;
  const menus = [
    ["the search", LAPTOP, "#local-search button", "#localsearch-input"],
    ["the menu of GitHub links", LAPTOP, ".VPNavBarMenu .VPFlyout > button", ".VPNavBarMenu .VPMenu a"],
    ["a phone's menu", PHONE, ".VPNavBarHamburger", ".VPNavScreen a"],
    ["a phone's sidebar", PHONE, ".VPLocalNav button.menu", ".VPSidebar .VPLink"],
    ["a phone's outline", PHONE, ".VPLocalNavOutlineDropdown > button", ".VPLocalNavOutlineDropdown a"],
  ] as const;
  for (const [name, width, button, content] of menus) {
    await test.step(`Escape hides ${name}, and returns the focus to its button`, async () => {
      await visitor.open("develop/client.html", width);
      await page.mouse.move(0, 899); // a menu stays open while the pointer is on it
      await page.locator(button).press("Enter");
      const inside = page.locator(content).first();
      await inside.waitFor();
      await inside.press("Escape");
      await inside.waitFor({ state: "hidden" });
      await visitor.expectFocusOn(button);
    });
  }
  await test.step("a search result moves the focus to its heading, on another page and on the same one", async () => {
    await visitor.open("");
    for (const words of ["RedisShake", "RDB file"]) {
      const result = await visitor.search(words);
      const { hash } = new URL((await result.getAttribute("href"))!, visitor.home);
      await result.click();
      await visitor.expectFocusOn(hash);
    }
  });
  await test.step("Enter on a search result does not also press the button that gets the focus back", async () => {
    for (const button of ["#local-search button", ".VPNavBarAppearance button"]) {
      await visitor.open("");
      await page.locator(button).focus();
      await page.evaluate(
        `globalThis.clicks = 0; document.activeElement.addEventListener("click", () => clicks++)`,
      );
      await page.keyboard.press("Control+k");
      await page.locator("#localsearch-input").fill("RedisShake");
      const target = await page.locator(".VPLocalSearchBox .result.selected").getAttribute("href");
      await page.keyboard.press("Enter");
      await page.waitForURL(new URL(target!, visitor.home).href);
      assertEquals(await page.evaluate("clicks"), 0, button);
    }
  });
  await test.step("a copy button keeps the focus", async () => {
    await visitor.open("start/quick-start.html");
    await page.locator("button.copy").first().press("Enter");
    await page.locator("button.copied").waitFor();
    await page.locator("button.copied").waitFor({ state: "detached" });
    await visitor.expectFocusOn("button.copy");
  });
}

Deno.test("the site works in a browser", { ignore: CHROMIUM === undefined }, async (test) => {
  using scratch = new Scratch();
  await buildSite(scratch.path, BASE, REPOSITORY);
  await test.step("no link is dead", () => assertEquals(findDeadLinks(scratch.path), []));
  await test.step("the API reference imports from the package's entry points", () => {
    const entries = Object.keys(denoJson.exports)
      .filter((entry) => entry !== "./kv/preload") // it exports nothing
      .map((entry) => denoJson.name + entry.slice(1));
    const imported = findInApiPages(scratch.path, / from &quot;(.*?)&quot;;/g);
    assertEquals(imported, [...entries, "@std/assert"].sort());
  });
  await test.step("the API reference does not link to the files of the machine that has built it", () => {
    assertEquals(findInApiPages(scratch.path, /href="(file:.*?)"/g), []);
  });

  await using server = serveSite(scratch.path, BASE);
  await using browser = await chromium.launch({ executablePath: CHROMIUM!, args: ["--no-sandbox"] });
  const visitor = await Visitor.start(browser, `http://127.0.0.1:${server.addr.port}${BASE}`);
  await testManual(test, visitor);
  await testLinksBetweenParts(test, visitor);
  await testApiReference(test, visitor);
  await testKeyboard(test, visitor);
  await test.step("no page scrolls sideways on a phone", async () => {
    const tooWide = [];
    for (const path of globSync("**/*.html", { cwd: scratch.path })) {
      const isRedirect = Deno.readTextFileSync(`${scratch.path}/${path}`).includes(
        '<meta http-equiv="refresh"',
      );
      if (isRedirect) continue;
      await visitor.open(path, PHONE);
      if (path === "playground.html") await visitor.page.locator(".ring").waitFor({ timeout: 120_000 });
      if (await visitor.overflow() > 0) tooWide.push(path);
    }
    assertEquals(tooWide, []);
  });
  assertEquals(visitor.errors, []);
});
