// The console's frame: navigation, the ring's health, and the page that the address names.
//
// A page is a module with one function, `open(page)`, which returns a function that builds the
// page's content. The frame calls that whenever something changed, and patches the document.
// All pages are imported at once: a browser does not repeat an import that failed while the node was down.

import { get, isOutage, pageLink, repeat } from "./api.js";
import * as chapter from "./chapter.js";
import { cluster, refreshCluster } from "./cluster.js";
import * as data from "./data.js";
import { h, patch } from "./dom.js";
import { forgetStoredDrafts } from "./drafts.js";
import * as faults from "./faults.js";
import { capitalized } from "./format.js";
import * as overview from "./overview.js";
import * as query from "./query.js";
import * as requests from "./requests.js";
import * as ring from "./ring.js";
import * as top from "./top.js";
import { uploadReport } from "./upload.js";
import { healthBadges, verdictBanner } from "./verdict.js";
import { errorBanner } from "./widgets.js";

const PAGES = { overview, ring, requests, top, data, query, faults, chapter };
const STATUS_PAUSE_MS = 1000;
const STATUS_PAUSE_MS_PER_NODE = 50; // The status of a large ring takes longer to compute.

const RETRY_PAUSE_MS = 2000;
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
    this.keepsPrevious = false; // The previous page stays until this one has its answers, however late.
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
    const answers = Promise.all(this.#firstAnswers);
    if (this.keepsPrevious) return answers;
    return Promise.race([answers, new Promise((resolve) => setTimeout(resolve, LOAD_WAIT_MS))]);
  }

  /** Returns an object that receives `data` or `error` when the answer arrives. It asks again during an outage. */
  load(path, parameters) {
    return this.loadBy(() => get(path, parameters, { isSlow: true }));
  }

  /** Like `load`, with a function that resolves like `get`. */
  loadBy(ask) {
    const answer = {};
    const served = new AbortController();
    const take = (result) => {
      if (!isOutage(result)) served.abort();
      this.change(() => Object.assign(answer, { error: "" }, result));
    };
    const first = this.waitFor(ask()).then(take);
    this.#firstAnswers.push(first);
    const signal = AbortSignal.any([served.signal, this.#leaving.signal]);
    first.then(() => repeat(() => ask().then(take), () => RETRY_PAUSE_MS, signal));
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
  const [, asked, parameters] = location.hash.match(/^#\/(\w+)\??(.*)/) ?? [];
  const name = Object.hasOwn(PAGES, asked) ? asked : "overview";
  const main = document.getElementById("page");
  const visit = (arriving = {});
  showLoading();
  const page = new Page(name, new URLSearchParams(parameters));
  page.view = PAGES[name].open(page);
  await page.loaded();
  if (arriving !== visit) return page.close(); // The user has gone on meanwhile.

  const previous = current;
  previous?.close();
  current = page;
  arriving = null;
  document.title = `${capitalized(name)} · Anel`;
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
  patch(document.getElementById("uploads"), uploadReport());
  patch(document.getElementById("page"), current.view());
}

function navigation() {
  return Object.keys(PAGES)
    .filter((name) => name !== "faults" || cluster.status.faults_at)
    .map((name) =>
      h("a", { href: pageLink(name), "aria-current": name === current.name ? "page" : null }, capitalized(name)),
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
document.querySelector("form[action='/logout']")?.addEventListener("submit", forgetStoredDrafts);
showLoading();
repeat(refresh, pauseMs);
