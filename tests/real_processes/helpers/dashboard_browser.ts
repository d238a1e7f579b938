/** Drives the dashboard in Chromium. The tests of a file share one browser, and are skipped if it is not installed. */

import { type Browser, chromium, type Page } from "playwright-core";
import { assertMatch } from "../../../storage/util/testing/assert.ts";
import { CHROMIUM } from "./chromium.ts";
import { until } from "./harness.ts";

export const LAPTOP = { width: 1280, height: 800 };
export const WIDE_LAPTOP = { width: 1366, height: 850 };
export const TABLET = { width: 1024, height: 768 };
export const PHONE = { width: 390, height: 844 };

/** A page in a browser, which also collects every error. */
export interface OpenDashboard extends AsyncDisposable {
  readonly page: Page;
  /** Errors of scripts, and everything that the content security policy has refused. */
  readonly errors: readonly string[];
}

let browser: Browser | undefined;

/** Opens the dashboard in a new window. `page.clock` can fast-forward its timers, which otherwise run as usual. */
export async function open(
  url: string,
  options: Parameters<Browser["newContext"]>[0] = {},
): Promise<OpenDashboard> {
  // The sandbox of Chromium does not work for root, and these pages are our own.
  browser ??= await chromium.launch({ executablePath: CHROMIUM!, args: ["--no-sandbox", "--disable-gpu"] });
  const context = await browser.newContext({ viewport: LAPTOP, ...options });
  const page = await context.newPage();
  await page.clock.install();
  const errors: string[] = [];
  page.on("pageerror", (error) => errors.push(String(error)));
  page.on("console", (message) => {
    if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) {
      errors.push(message.text());
    }
  });
  page.on("dialog", (dialog) => errors.push(`a dialog: ${dialog.message()}`));
  await load(page, url, errors);
  return { page, errors, [Symbol.asyncDispose]: () => context.close() };
}

/**
 * Load the dashboard, and wait until it has drawn the ring. Another test may create a network interface meanwhile. Then
 * Chromium aborts all requests, and the page has to be loaded again.
 */
async function load(page: Page, url: string, errors: string[], tries = 5): Promise<void> {
  let isAborted = false;
  page.on("requestfailed", (request) => {
    isAborted ||= request.failure()?.errorText === "net::ERR_NETWORK_CHANGED";
  });
  try {
    await page.goto("about:blank");
    errors.length = 0;
    await page.goto(url);
    await page.locator(".ring svg").waitFor({ timeout: 15_000 });
  } catch (error) {
    if (!isAborted || tries === 1) throw error;
  }
  // The ring appears even if a style sheet or the library for charts was aborted.
  if (isAborted && tries > 1) await load(page, url, errors, tries - 1);
}

export function test(title: string, task: () => Promise<void>): void {
  // The browser stays open for the next test, and playwright keeps its timers.
  Deno.test({
    name: title,
    ignore: CHROMIUM === undefined,
    sanitizeOps: false,
    sanitizeResources: false,
    fn: task,
  });
}

Deno.test.afterAll(() => browser?.close());

/** Submits a key in the search form. */
export async function submitKey(page: Page, key: string): Promise<void> {
  await page.getByRole("search").locator("input").fill(key);
  await page.getByRole("search").getByRole("button").click();
}

/** Looks up a key, and waits for its replicas. */
export async function find(page: Page, key: string): Promise<void> {
  await submitKey(page, key);
  await page.locator(".replicas li").first().waitFor();
}

/** Waits until the text of an element matches, and returns that text. */
export async function shows(page: Page, selector: string, pattern: RegExp): Promise<string> {
  return await until(`${pattern} in ${selector}`, async () => {
    const text = await page.locator(selector).innerText({ timeout: 1_000 });
    assertMatch(text, pattern);
    return text;
  });
}

/** Returns the label or else the text of the element that has the focus. */
export function focusOf(page: Page): Promise<string> {
  return page.evaluate<string>("document.activeElement.ariaLabel ?? document.activeElement.textContent");
}

/** Makes the page believe that its tab is hidden, or visible again. */
export async function setHidden(page: Page, isHidden: boolean): Promise<void> {
  await page.evaluate(`
    Object.defineProperty(document, "hidden", { value: ${isHidden}, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  `);
}
