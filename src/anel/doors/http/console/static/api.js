// Requests to the node that served the page.

const POLL_TIMEOUT_MS = 10_000;
const SLOW_TIMEOUT_MS = 60_000; // A page of data needs many reads, and a node's start its whole store.

/** Returns a query string. A list repeats its name, and null or undefined is left out. */
export function queryString(parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    [values ?? []].flat().map((value) => [name, value]),
  );
  return pairs.length ? `?${new URLSearchParams(pairs)}` : "";
}

/** Returns the address of a page of the console. */
export function pageLink(name, parameters) {
  return `#/${name}${queryString(parameters)}`;
}

/** Returns whether an HTTP status, or 0 for none, leaves open whether a change was made. */
export function leavesOpen(status) {
  return [0, 500, 502, 504].includes(status);
}

/** Returns whether an answer says that the node or the ring cannot serve just now. */
export function isOutage({ error, status }) {
  return Boolean(error) && [0, 502, 503].includes(status);
}

/** Resolves to `{ data }`, which is JSON or a download, or to `{ error, status, isUnknown }` with a message for people. */
export function get(path, parameters, { isSlow = false } = {}) {
  const signal = AbortSignal.timeout(isSlow ? SLOW_TIMEOUT_MS : POLL_TIMEOUT_MS);
  return send(path + queryString(parameters), { signal });
}

/** Returns an id by which the nodes recognize a request that the browser sends again. */
export function newRequestId() {
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}

/** Sends JSON, and resolves like `get`. */
export function post(path, body) {
  return send(path, {
    method: "POST",
    headers: { "Content-Type": "application/json", "Anel-Request-Id": newRequestId() },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(SLOW_TIMEOUT_MS),
  });
}

/** Runs `task` again and again until `signal` aborts. A hidden tab asks for nothing. */
export async function repeat(task, pauseMs, signal) {
  while (!signal?.aborted) {
    if (document.hidden) {
      await new Promise((wake) => document.addEventListener("visibilitychange", wake, { once: true }));
    } else {
      await task().catch(reportError);
      await new Promise((wake) => setTimeout(wake, pauseMs()));
    }
  }
}

async function send(url, options) {
  try {
    const response = await fetch(url, options);
    if (response.status === 401) location.reload(); // The session has ended: show the login.
    const { ok, status, headers } = response;
    const body = await (headers.has("Content-Disposition") ? response.blob() : response.json());
    return ok ? { data: body } : { error: body.message, status, isUnknown: leavesOpen(status), body };
  } catch {
    return { error: "This node does not answer.", status: 0, isUnknown: true };
  }
}
