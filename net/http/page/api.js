/** Talks to the node that has sent this page. Paths are relative, because a proxy may serve it below a path. */

const AGAIN_MS = 2_000;
/** The connection counts as lost if no overview comes for this long. One is sent every three seconds. */
const SILENT_MS = 9_000;
/** How long the page waits for the response to a read, and to a change. The node's own limits are shorter. */
const READ_MS = 15_000, CHANGE_MS = 40_000;

/** Aborted when the node rejects the login. No request is sent afterwards, because each would be a failed login. */
const login = new AbortController();

/** Resolves a path against the page's address without its `user:password@`, which `fetch` would refuse. */
export function urlOf(path) {
  return new URL(path, location.origin + location.pathname).href;
}

/**
 * Sends a request to the node. `path` is the part of the URL after `/v1/`, including the query. Resolves to the JSON in
 * the response, or to null if there is none. Rejects with a human-readable error that has the node's error `code`, or
 * `silent` if there was no response. The error has `sloppy` if too few replicas have answered a read.
 */
export async function ask(path, options = {}) {
  const isChange = options.method !== undefined;
  const { timeoutMs = isChange ? CHANGE_MS : READ_MS, signal = login.signal } = options;
  const { response, answer } = await exchange(path, {
    ...options,
    headers: { accept: "application/vnd.denamo.values+json, application/json", ...options.headers },
    // A cache would make a request wait for an earlier one with the same URL.
    cache: "no-store",
    signal: AbortSignal.any([login.signal, signal, AbortSignal.timeout(timeoutMs)]),
  }).catch(() => {
    if (login.signal.aborted) throw login.signal.reason;
    const doubt = isChange ? ", so the change may or may not have been made" : "";
    throw failure("silent", `the node is not responding${doubt}`);
  });
  if (response.ok || response.status === 300) return answer;
  if (response.status === 401) {
    login.abort(failure("login-needed", "you are no longer logged in"));
    throw login.signal.reason;
  }
  const { message = `the node responded with status ${response.status}`, code = "" } = answer?.error ?? {};
  throw Object.assign(failure(code, message), { sloppy: response.headers.has("x-denamo-sloppy") });
}

async function exchange(path, options) {
  const response = await fetch(urlOf(`v1/${path}`), options);
  const isJson = response.headers.get("content-type")?.includes("json");
  return { response, answer: isJson ? await response.json() : null };
}

function failure(code, message) {
  return Object.assign(new Error(message), { code });
}

/**
 * Subscribes to the cluster's events. `on.overview` gets each overview, and with the first one of a connection also the
 * node's history. `on.stop` is told when and why the overviews stop (see `Source` in `source.js`). While the page is
 * hidden, the stream is closed, because a browser allows only a few connections to a node.
 */
export function follow(on) {
  let stream = null;
  let timer = 0;
  const close = () => {
    stream?.close();
    stream = null;
    clearTimeout(timer);
  };
  const awaitOverview = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      on.stop({ phase: "lost" });
      open();
    }, SILENT_MS);
  };
  const open = () => {
    close();
    if (login.signal.aborted) return;
    if (document.hidden) return on.stop({ phase: "paused" });
    const own = new EventSource(urlOf("v1/overview"));
    let past = null;
    let wasLive = false;
    stream = own;
    own.addEventListener("past", ({ data }) => {
      past = JSON.parse(data);
    });
    own.addEventListener("overview", ({ data }) => {
      on.overview(JSON.parse(data), wasLive ? null : past);
      wasLive = true;
      awaitOverview();
    });
    own.addEventListener("left", () => on.stop({ phase: "left" }));
    own.addEventListener("error", async () => {
      own.close();
      // An `EventSource` does not reveal why it has failed, but an ordinary request does.
      const error = await ask("cluster", { timeoutMs: AGAIN_MS }).then(() => null, (error) => error);
      if (stream !== own) return;
      // The node ends a stream when its user's permissions change.
      if (error === null && wasLive) return open();
      on.stop({ phase: "lost", cause: error?.code === "silent" ? undefined : error?.message });
      close();
      timer = setTimeout(open, AGAIN_MS);
    });
    awaitOverview();
  };
  login.signal.addEventListener("abort", () => {
    close();
    on.stop({ phase: "logged-out" });
  });
  document.addEventListener("visibilitychange", open);
  open();
}
