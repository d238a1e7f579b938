/** Talks to the node that has sent this page. Paths are relative, because a proxy may serve it below a path. */

const AGAIN_MS = 2_000;
/** The connection counts as lost if no overview comes for this long. One is sent every three seconds. */
const SILENT_MS = 9_000;

/**
 * Sends a request to the node. `path` is the part of the URL after `/v1/`, including the query. Resolves to
 * the JSON in the response, or to null if there is none. Rejects with a human-readable error.
 */
export async function ask(path, options) {
  const headers = { accept: "application/json", ...options?.headers };
  const response = await fetch(`v1/${path}`, { ...options, headers }).catch(() => {
    throw new Error("the node is not responding");
  });
  const isJson = response.headers.get("content-type")?.startsWith("application/json");
  const answer = isJson ? await response.json() : null;
  if (response.ok || response.status === 300) return answer;
  const { message = `the node responded with status ${response.status}`, code = "" } = answer?.error ?? {};
  throw Object.assign(new Error(message), { code });
}

/**
 * Subscribes to the cluster's events. After each connect, `on.past` gets the history, and then `on.overview`
 * gets each overview. `on.lost` is told whether the connection is lost. While the page is hidden, the stream
 * is closed, because a browser allows only a few connections to a node.
 */
export function follow(on) {
  let source = null;
  let timer = 0;
  const heard = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      on.lost(true);
      open();
    }, SILENT_MS);
  };
  const open = () => {
    source?.close();
    if (document.hidden) return;
    source = new EventSource("v1/overview");
    source.addEventListener("past", ({ data }) => on.past(JSON.parse(data)));
    source.addEventListener("overview", ({ data }) => {
      on.overview(JSON.parse(data));
      on.lost(false);
      heard();
    });
    source.addEventListener("error", () => {
      on.lost(true);
      source?.close();
      clearTimeout(timer);
      timer = setTimeout(open, AGAIN_MS);
    });
    heard();
  };
  document.addEventListener("visibilitychange", () => {
    clearTimeout(timer);
    open();
  });
  open();
}
