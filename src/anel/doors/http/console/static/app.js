// The console's frame: navigation, the ring's health, and the page that the address names.
//
// A page is a module with one function, `open(page)`, which returns a function that builds the
// page's content. The frame calls that whenever something changed, and patches the document.

import { get, pageLink, repeat } from "./api.js";
import { cluster, refreshCluster, refreshFunctions } from "./cluster.js";
import { h, patch } from "./dom.js";
import { healthBadges, verdictBanner } from "./verdict.js";
import { errorBanner } from "./widgets.js";

const PAGES = {
  overview: "Overview",
  ring: "Ring",
  requests: "Requests",
  top: "Top",
  data: "Data",
  query: "Query",
  faults: "Faults",
  chapter: "Chapter",
};
const STATUS_PAUSE_MS = 1000;
const STATUS_PAUSE_MS_PER_NODE = 50; // The status of a large ring takes longer to compute.

const LOAD_WAIT_MS = 1000; // So long the previous page stays, which avoids a flash and keeps the focus.

let current = null;
let arriving = null; // Stands for the page that the address names, until that replaces `current`.

/** What the frame gives a page. Its requests end when the user leaves it. */
class Page {
  #leaving = new AbortController();
  #firstAnswers = [];

  constructor(name, parameters) {
    this.name = name;
    this.parameters = parameters;
    this.view = () => [];
    this.pending = 0;
  }

  /** Shows that the page is loading until a promise resolves, and resolves like it. */
  async waitFor(promise) {
    this.pending += 1;
    showLoading();
    const result = await promise;
    this.pending -= 1;
    return result;
  }

  /** Changes the page's state, and draws it. */
  change(update) {
    update();
    draw();
  }

  /** Resolves when the page has its first answers, or has waited long enough for them. */
  loaded() {
    return Promise.race([
      Promise.all(this.#firstAnswers),
      new Promise((resolve) => setTimeout(resolve, LOAD_WAIT_MS)),
    ]);
  }

  /** Returns an object that receives `data` or `error` when the answer arrives. */
  load(path, parameters) {
    const answer = {};
    const asked = this.waitFor(get(path, parameters, { isSlow: true }));
    this.#firstAnswers.push(asked.then((result) => this.change(() => Object.assign(answer, result))));
    return answer;
  }

  /** Like `load`, but asks again and again. The last `data` stays while there is an `error`. */
  poll(path, parameters, pauseMs, { isAwaited = true } = {}) {
    const answer = {};
    const { promise, resolve } = Promise.withResolvers();
    if (isAwaited) this.#firstAnswers.push(this.waitFor(promise).then(draw));
    this.repeat(
      async () => resolve(Object.assign(answer, { error: "" }, await get(path, parameters))),
      pauseMs,
    );
    return answer;
  }

  /** Runs a task again and again, and draws the page unless the task resolves to false. */
  repeat(task, pauseMs) {
    repeat(
      async () => (await task()) !== false && draw(),
      () => pauseMs,
      this.#leaving.signal,
    );
  }

  /** Listens to an event of the window for as long as the page is open. */
  listen(type, handler) {
    addEventListener(type, handler, { signal: this.#leaving.signal });
  }

  /** Opens this page again with some parameters changed. */
  go(changes) {
    const kept = [...this.parameters.keys()].map((name) => [name, this.parameters.getAll(name)]);
    const address = pageLink(this.name, { ...Object.fromEntries(kept), ...changes });
    if (address === location.hash) navigate();
    else location.hash = address;
  }

  close() {
    this.#leaving.abort();
  }
}

async function navigate() {
  const [, asked, query] = location.hash.match(/^#\/(\w+)\??(.*)/) ?? [];
  const name = Object.hasOwn(PAGES, asked) ? asked : "overview";
  const main = document.getElementById("page");
  const visit = (arriving = {});
  showLoading();
  const { open } = await import(`./${name}.js`);
  const page = new Page(name, new URLSearchParams(query));
  page.view = open(page);
  await page.loaded();
  if (arriving !== visit) return page.close(); // The user has gone on meanwhile.

  const previous = current;
  previous?.close();
  current = page;
  arriving = null;
  document.title = `${PAGES[name]} · Anel`;
  if (previous && previous.name !== name) {
    main.replaceChildren();
    main.focus({ preventScroll: true }); // Screen readers start at the new page.
    scrollTo(0, 0);
  }
  draw();
}

function showLoading() {
  const isLoading = current ? Boolean(arriving) || current.pending > 0 : !cluster.error;
  document.getElementById("page").ariaBusy = isLoading;
  patch(document.getElementById("loading"), isLoading && h("p", "Loading…"));
}

function draw() {
  showLoading();
  const stale = "The page shows what it said last. The other nodes serve the same console.";
  patch(document.getElementById("notice"), errorBanner(cluster.error && `${cluster.error} ${stale}`));
  if (!current) return;
  patch(document.getElementById("pages"), navigation());
  patch(document.getElementById("health"), healthBadges());
  patch(document.getElementById("verdict"), verdictBanner());
  patch(document.getElementById("page"), current.view());
}

function navigation() {
  return Object.entries(PAGES)
    .filter(([name]) => name !== "faults" || cluster.status.faults_at)
    .map(([name, title]) =>
      h("a", { href: pageLink(name), "aria-current": name === current.name ? "page" : null }, title),
    );
}

async function refresh() {
  const isFirst = !cluster.status;
  await refreshCluster();
  if (isFirst && cluster.status) {
    addEventListener("hashchange", navigate);
    await navigate();
  }
  draw();
}

const pauseMs = () => Math.max(STATUS_PAUSE_MS, STATUS_PAUSE_MS_PER_NODE * cluster.nodes.length);
showLoading();
repeat(refresh, pauseMs);
repeat(refreshFunctions, () => 2 * pauseMs());
