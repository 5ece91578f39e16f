// Keeps a page of /data up to date while it counts, searches or follows.
//
// Each step is one short request, and the node remembers nothing between two of them. So the work
// ends as soon as the page is stopped, hidden or closed.

import { get } from "./api.js";
import { isPrefix, merged } from "./merging.js";

const STEP_PAUSE_MS = 100; // Leaves the node to its clients between two steps.
const FOLLOW_PAUSE_MS = 1000;
const FOUND_ROWS = 50; // A search pauses once it has found so many more.
const UNASKED_STEPS_MAX = 10; // Merely opening a page must not scan a whole large database.
const KEPT_ROWS_MAX = 500; // The page is drawn anew every second.
const KEPT_PREFIXES_MAX = 100; // Of those rows, the largest prefixes stay when the others make room.
const REFUSALS = [400, 413, 414, 431]; // The request is invalid or too long.

export class Listing {
  #page;
  #parameters;
  #answer;
  #wantedRows = FOUND_ROWS;
  #stepsLeft;
  #hasFollowed = false;
  #earlier = new Map(); // The folds of the rows that have made room, so that their counts go on.
  hasDroppedRows = false;
  isFilterRefused = false;

  constructor(page, parameters, isFollowing) {
    this.#page = page;
    this.#parameters = parameters;
    this.#answer = page.loadBy(() => this.#open());
    this.#stepsLeft = parameters.filter ? Infinity : UNASKED_STEPS_MAX - 1;
    this.isFollowing = isFollowing;
    page.repeat(async () => this.isRunning && this.#step(), STEP_PAUSE_MS);
    page.repeat(async () => Boolean(this.isFollowing && this.sheet?.follow) && this.#follow(), FOLLOW_PAUSE_MS);
    page.repeat(async () => Boolean(this.sheet?.is_changing) && this.reload(), FOLLOW_PAUSE_MS);
  }

  get sheet() {
    return this.#answer.data;
  }

  get error() {
    return this.#answer.error;
  }

  get isRunning() {
    if (!this.sheet?.is_partial || this.error) return false;
    return this.#stepsLeft > 0 && this.sheet.rows.length < this.#wantedRows;
  }

  stop() {
    this.#wantedRows = 0;
  }

  resume() {
    if (this.sheet.rows.length >= KEPT_ROWS_MAX) this.#makeRoom();
    this.#wantedRows = this.sheet.rows.length + FOUND_ROWS;
    this.#stepsLeft = Infinity;
    this.#answer.error = "";
  }

  #makeRoom() {
    const { sheet } = this;
    for (const { fold } of sheet.rows) if (fold) this.#earlier.set(fold.cells[0], fold);
    const largestFirst = sheet.rows.filter(isPrefix).sort((one, other) => other.fold.count - one.fold.count);
    sheet.rows = largestFirst.slice(0, KEPT_PREFIXES_MAX);
    this.hasDroppedRows = true;
  }

  async reload() {
    this.#answer.data = (await this.#get()) ?? this.sheet;
  }

  /** Gets the first step. If the filter is refused, the page still has its facts and its box, but no rows. */
  async #open() {
    const ask = (changes) => get("/data", { ...this.#parameters, ...changes }, { isSlow: true });
    const answer = await ask();
    if (!this.#parameters.filter || !REFUSALS.includes(answer.status)) return answer;
    const { data } = await ask({ filter: null, cursor: null });
    this.isFilterRefused = Boolean(data?.filter);
    if (!this.isFilterRefused) return answer;
    return { ...answer, data: { ...data, rows: [], cursor: "", is_partial: false } };
  }

  async #get(changes) {
    const { data, error } = await get("/data", { ...this.#parameters, ...changes }, { isSlow: true });
    this.#answer.error = error;
    return data;
  }

  async #step() {
    const { sheet } = this;
    const { cursor, searched } = sheet;
    const next = await this.#get({ cursor });
    if (!next) return;
    if (searched != null) {
      const found = next.rows.map((row) => ({ ...row, cursor }));
      const isWhole = !this.#parameters.cursor && !next.cursor;
      next.rows = merged(sheet, found, this.#earlier, isWhole);
      this.#stepsLeft -= 1;
    }
    this.#answer.data = next;
  }

  async #follow() {
    const next = await this.#get({ after: this.sheet.follow });
    if (!next || !this.isFollowing) return;
    const [rows, note] = this.#hasFollowed ? [this.sheet.rows, next.note || this.sheet.note] : [[], ""];
    const { columns, facts, follow } = next;
    Object.assign(this.sheet, { columns, facts, follow, note, cursor: "", rows: [...next.rows, ...rows].slice(0, KEPT_ROWS_MAX) });
    this.#hasFollowed = true;
  }
}
