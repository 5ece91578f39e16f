// Merges the rows of a listing's steps. Rows with the same `fold` become one, whose count is their sum.

import { number } from "./format.js";

/**
 * Returns the rows of a sheet so far with those of its next step. `earlier` has the folds of rows that
 * are no longer shown, by their first cells. `isWhole` says that all is counted.
 */
export function merged(sheet, found, earlier, isWhole) {
  const byName = new Map(sheet.rows.map((row) => [nameOf(row), row]));
  for (const row of found) {
    const dropped = earlier.get(row.fold?.cells[0]);
    const known = byName.get(nameOf(row)) ?? (dropped && { fold: dropped });
    if (!known) {
      byName.set(nameOf(row), row);
    } else if (row.fold && !isSameItem(known, row)) {
      const fold = { ...row.fold, count: known.fold.count + row.fold.count };
      byName.set(nameOf(row), { fold });
    }
  }
  const rows = [...byName.values()];
  const prefixes = rows.filter(isPrefix).map(({ fold }) => prefixRow(sheet.path, fold, isWhole));
  if (!prefixes.length) return rows;
  const items = rows.filter((row) => !isPrefix(row));
  return [...prefixes.sort(byFirstCell), ...items.sort(byFirstCell)];
}

export function isPrefix(row) {
  return row.fold?.count > 1;
}

// A row without a path is merged with no other.
function nameOf(row) {
  if (row.fold) return JSON.stringify(row.fold.cells[0]);
  return row.path ? JSON.stringify(row.path) : row;
}

// A scan may return a key twice.
function isSameItem(one, other) {
  return !isPrefix(one) && one.path && `${one.path}` === `${other.path}`;
}

function prefixRow(above, fold, isWhole) {
  const cells = [...fold.cells];
  cells[fold.count_column] = `${number(fold.count)} ${cells[fold.count_column]}${isWhole ? "" : " or more"}`;
  return { cells, path: [...above, cells[0]], originals: {}, fold };
}

function byFirstCell(one, other) {
  return one.cells[0] < other.cells[0] ? -1 : Number(one.cells[0] > other.cells[0]);
}
