/** Uses the playground in Chromium as a person does, for the tests and the pictures. */

import { type Browser, type BrowserContextOptions, chromium, type Page } from "playwright-core";
import { pathToFileURL } from "node:url";
import { assertEquals } from "../../storage/util/testing/assert.ts";
import { CHROMIUM } from "../real_processes/helpers/chromium.ts";

let browser: Browser | undefined;

/** Declares a test that is skipped without Chromium. The browser stays open for the next test. */
export function browserTest(name: string, fn: () => Promise<void>): void {
  Deno.test({ name, fn, ignore: CHROMIUM === undefined, sanitizeOps: false, sanitizeResources: false });
}

export async function closeBrowser(): Promise<void> {
  await browser?.close();
  browser = undefined;
}

export class Visitor implements AsyncDisposable {
  /** Uncaught errors and requests. There must be none when the visitor leaves. */
  readonly #problems: string[] = [];
  readonly #path = Deno.makeTempFileSync({ suffix: ".html" });

  private constructor(readonly page: Page) {
    page.setDefaultTimeout(120_000);
    page.on("pageerror", (error) => this.#problems.push(String(error)));
    page.on("console", (message) => message.type() === "error" && this.#problems.push(message.text()));
    page.on(
      "request",
      (request) => /^(file|blob):/.test(request.url()) || this.#problems.push(request.url()),
    );
  }

  /** Opens a page with this text from a file. */
  static async open(text: string, options: BrowserContextOptions = {}): Promise<Visitor> {
    // The sandbox of Chromium does not work for root, and the page is our own.
    browser ??= await chromium.launch({ executablePath: CHROMIUM!, args: ["--no-sandbox", "--disable-gpu"] });
    const viewport = { width: 1440, height: 900 };
    const visitor = new Visitor(await browser.newPage({ viewport, reducedMotion: "reduce", ...options }));
    Deno.writeTextFileSync(visitor.#path, text);
    await visitor.page.goto(pathToFileURL(visitor.#path).href);
    await visitor.wait();
    return visitor;
  }

  /** Follows a link with another fragment. */
  async follow(fragment: string): Promise<void> {
    await this.page.evaluate(`new Promise((resolve) => {
      addEventListener("hashchange", () => resolve());
      location.hash = ${JSON.stringify(fragment)};
    })`);
    await this.wait();
  }

  async reload(): Promise<void> {
    await this.page.reload();
    await this.wait();
  }

  /** Presses Enter on the button whose text contains `text`, and goes on to the result. */
  async press(text: string, within = "body"): Promise<void> {
    await this.page.locator(`${within} button`, { hasText: text }).first().press("Enter");
    await this.finish();
  }

  /** Waits until an element that matches the selector is on the page. */
  async see(selector: string, text?: string): Promise<void> {
    await this.page.locator(selector, text === undefined ? {} : { hasText: text }).first().waitFor();
  }

  /** Waits until the worker has answered. */
  async wait(): Promise<void> {
    await this.page.locator("main:not([aria-busy=true])").waitFor();
  }

  /** Waits for the worker, and skips the film unless it has ended by itself. */
  async finish(): Promise<void> {
    await this.wait();
    await this.page.evaluate(
      `[...document.querySelectorAll("button")].find((b) => b.innerText === "Skip")?.click()`,
    );
  }

  /** Clicks the button whose text contains `text`, in the part of the page that a selector names. */
  async click(text: string, within = "body"): Promise<void> {
    await this.page.locator(`${within} button`, { hasText: text }).first().click();
    await this.wait();
  }

  /** Clicks, and goes on to the result. */
  async act(text: string, within?: string): Promise<void> {
    await this.click(text, within);
    await this.finish();
  }

  async actOnNode(text: string, ...nodes: string[]): Promise<void> {
    for (const node of nodes) {
      await this.page.click(`#${node}`);
      await this.act(text, ".menu");
    }
  }

  async move(who: string, node: string): Promise<void> {
    await this.page.selectOption(`.${who} select`, node);
    await this.wait();
  }

  async unfold(title: string): Promise<void> {
    const closed = this.page.locator("details:not([open]) > summary", { hasText: title });
    if (await closed.count() > 0) await closed.click();
  }

  /** Plays an experiment from the list with the guess of this index, and returns the verdict. */
  async experiment(question: string, guess: number): Promise<string> {
    await this.click(question);
    await this.page.locator(".guesses button").nth(guess).click();
    while (await this.page.isEnabled(".steps .main")) await this.page.dispatchEvent(".steps .main", "click");
    return await this.page.innerText(".steps h2");
  }

  texts(selector: string): Promise<string[]> {
    return this.page.locator(selector).allTextContents();
  }

  /** The rectangles of these elements, in whole pixels from the top left corner of the document. */
  boxes(selector: string): Promise<Record<"left" | "top" | "right" | "bottom", number>[]> {
    return this.page.evaluate(`[...document.querySelectorAll(${JSON.stringify(selector)})].map((element) => {
      const { left, top, right, bottom } = element.getBoundingClientRect(), { round } = Math;
      return { left: round(left), top: round(top + scrollY), right: round(right), bottom: round(bottom + scrollY) };
    })`);
  }

  owners(): Promise<string[]> {
    return this.texts(".disc.owner .name");
  }

  fallbacks(): Promise<string[]> {
    return this.texts(".disc:not(.owner) .name");
  }

  async traceHash(): Promise<number> {
    return Number(await this.page.getAttribute("main", "data-trace-hash"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.page.close();
    Deno.removeSync(this.#path);
    assertEquals(this.#problems, []);
  }
}
