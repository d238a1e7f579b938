import { Accept } from "./accept.ts";
import { meetsIfNoneMatch, parsePreconditions } from "./conditions.ts";
import { type HttpAnswer, type HttpError, type HttpRequest, plain, tagOf } from "./http_message.ts";
import { type Route, route } from "./route.ts";
import { splitTarget } from "./parameters.ts";
import * as texts from "./page/texts.ts";

const { css, icon, page, theme, uplotCss, ...scripts } = texts;

/** The content type and the text of each file, by its path. */
const FILES: Readonly<Record<`/${string}`, readonly [type: string, text: string]>> = {
  "/": ["text/html; charset=utf-8", page],
  "/page/page.css": ["text/css; charset=utf-8", theme + css],
  "/page/uplot.css": ["text/css; charset=utf-8", uplotCss],
  "/page/icon.svg": ["image/svg+xml", icon],
  ...Object.fromEntries(
    Object.entries(scripts).map(([name, text]) => [
      `/page/${name}.js`,
      ["text/javascript; charset=utf-8", text],
    ]),
  ),
};

/** The page may only use the files and the routes of its own node, and no other page may show it in a frame. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/** The routes of the dashboard's files. Browsers keep a file, and ask each time whether it has changed. */
export function pageRoutes(): readonly Route[] {
  return Object.entries(FILES).map(([path, [type, text]]) => {
    const etag = tagOf(text);
    const headers = {
      "content-type": type,
      "content-security-policy": POLICY,
      "cache-control": "no-cache",
      etag,
    };
    return route(`GET ${path as "/"}`, {
      summary: "A file of the dashboard",
      answers: { 200: { description: "The file." } },
      answer: ({ request }) =>
        !meetsIfNoneMatch(parsePreconditions(request.headers), etag)
          ? { status: 304, headers }
          : { status: 200, headers, body: text },
    });
  });
}

/** Whether a browser is opening the dashboard. */
export function isPageLoad({ method, target, headers }: HttpRequest): boolean {
  if (method !== "GET" || splitTarget(target).path !== "/") return false;
  const accept = new Accept(headers.accept);
  const html = accept.named("text/html") ?? 0;
  return html > 0 && html >= (accept.weightOf("application/json") ?? 0);
}

/** Answers a refused {@link isPageLoad} with a sentence in place of JSON, because a person will read the response. */
export function failedPage(
  { failure: { code, message }, answer: { status, headers } }: HttpError,
): HttpAnswer {
  let advice = "";
  if (code === "login-needed") advice = "\nReload this page to log in.\n";
  else if (status === 503) advice = "\nReload this page in a moment.\n";
  const page = plain(`The dashboard cannot be opened: ${message}.\n${advice}`, status);
  return { ...page, headers: { ...headers, ...page.headers } };
}
