// One run of a statement. A read goes on by itself until it has a page of rows or reaches its end.

import { post } from "./api.js";

const PAGE_ROWS = 50;

export class QueryRun {
  /** The rows so far as one sheet, in which each row has the `cursor` of its step. */
  sheet = null;
  /** The last answer, if it was an error. */
  failure = null;
  /** How long the requests have taken together. */
  ms = 0;
  isStopped = false;

  constructor(query) {
    this.query = query;
  }

  /** Whether the page is not full although there is more to search. Only reads have a cursor. */
  get isUnfinished() {
    return Boolean(this.sheet?.cursor) && this.sheet.rows.length < PAGE_ROWS;
  }

  get isSearching() {
    return this.isUnfinished && !this.isStopped && !this.failure;
  }

  toggle() {
    [this.isStopped, this.failure] = [this.isSearching, null];
  }

  async step() {
    const cursor = this.sheet?.cursor ?? this.query.cursor;
    const started = performance.now();
    const { data, ...failure } = await post("/query", { ...this.query, cursor });
    this.ms += performance.now() - started;
    if (!data) return void (this.failure = failure);
    data.rows = data.rows.map((row) => ({ ...row, cursor }));
    this.sheet = this.sheet ? joined(this.sheet, data) : data;
  }
}

function joined(earlier, later) {
  const filled = [earlier, later].filter((sheet) => sheet.rows.length);
  const isAlike = filled.length < 2 || JSON.stringify(earlier.columns) === JSON.stringify(later.columns);
  // DynamoDB's items need not have the same attributes.
  const columns = isAlike ? (filled[0] ?? later).columns : [...new Set([...earlier.columns, ...later.columns])];
  const rows = filled.flatMap((sheet) => (isAlike ? sheet.rows : rearranged(sheet, columns)));
  return { ...later, columns, rows, note: later.note || earlier.note };
}

function rearranged(sheet, columns) {
  const places = columns.map((name) => sheet.columns.indexOf(name));
  return sheet.rows.map((row) => ({
    ...row,
    cells: places.map((place) => row.cells[place] ?? null),
    originals: Object.fromEntries(Object.entries(row.originals).map(([place, each]) => [places.indexOf(Number(place)), each])),
  }));
}
