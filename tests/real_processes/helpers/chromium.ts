/** Finds an installed Chromium or Chrome for the tests that need a browser. */

/** The path of Chromium; undefined if it is not installed. */
export const CHROMIUM = (Deno.env.get("PATH") ?? "").split(":")
  .flatMap((directory) =>
    ["chromium", "chromium-browser", "google-chrome"].map((name) => `${directory}/${name}`)
  )
  .find((path) => {
    try {
      return Deno.statSync(path).isFile;
    } catch {
      return false;
    }
  });
