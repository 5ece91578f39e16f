// One page of rows, as /data and /query answer: its table, and its export.

import { pageLink } from "./api.js";
import { h } from "./dom.js";
import { number, plural } from "./format.js";
import { empty, table } from "./widgets.js";

// Spreadsheets run a cell that starts like this as a formula (OWASP, "CSV Injection").
const FORMULA = /^(\s*[=+\-@]|[\t\r])/;
const NUMBER = /^-?\d+(\.\d+)?$/;
const NAME_CHARS_MAX = 120;
const SHORT_CHARS_MAX = 24; // A time fits; a column of such cells is not wrapped.

/**
 * Returns the rows with a footer, which holds `controls` and the export buttons. `download` saves the
 * original of a cell. With a `selection`, rows that have a target get a checkbox.
 */
export function rowsTable({ title, columns, rows, note, total, cursor, searched }, { controls, download, selection, ifEmpty }) {
  const content = (row, place) => {
    const [text, original] = [row.cells[place] ?? h("span.note", { title: "No value" }, "–"), row.originals[place]];
    if (!row.path && original) return [text, h("button.plain", { onclick: () => download(original, row) }, "Download")];
    if (place > 0 || !row.path) return text;
    const kind = NUMBER.test(text) ? "numbered" : text.length > SHORT_CHARS_MAX && "long";
    return h("a", { href: pageLink("data", { path: row.path }), class: kind }, text || "(empty)");
  };
  const checkbox = (row) =>
    h("input", {
      type: "checkbox",
      checked: selection.selected.has(row),
      disabled: !row.target,
      "aria-label": `Select ${rowName(row)}`,
      onchange: (event) => selection.select([row], event.target.checked),
    });
  const isSelectable = selection && rows.some((row) => row.target);
  const cell = (place) => (row) =>
    isSelectable && place === 0 ? h("span.selectable", checkbox(row), h("span", content(row, place))) : content(row, place);
  const cells = rows.map((row) => row.cells);
  const cut = rows.flatMap(({ originals }, row) =>
    Object.keys(originals).filter((column) => originals[column].is_cut).map((column) => ({ row, column: Number(column) })),
  );
  const name = cut.length ? "rows-with-cut-values" : "rows";
  const json = () => JSON.stringify({ columns, rows: cells, cut, has_more_rows: Boolean(cursor), note });
  const exports = [
    h("button", { onclick: () => save(`${name}.csv`, toCsv([columns, ...cells])) }, "Export CSV"),
    h("button", { onclick: () => save(`${name}.json`, json()) }, "Export JSON"),
  ];
  const isShort = (place) => cells.every((each) => !(each[place]?.length > SHORT_CHARS_MAX));
  const described = columns.map((name, place) => ({
    title: name,
    class: ["value", isShort(place) && "short"],
    cell: cell(place),
  }));
  const shown = plural(rows.length, "row");
  const count =
    total == null ? `${shown} on this page` : total > rows.length ? `${shown} of ${number(total)}` : shown;
  const nothing = cursor ? "No rows so far." : ifEmpty || "No rows.";
  return [
    rows.length
      ? table(title || "Rows", described, rows, { stacks: columns.length > 2 })
      : empty(searched == null ? note || nothing : `${nothing} ${note}`),
    h(
      "footer",
      h(
        "p.note",
        { role: "status" },
        rows.length > 0 && `${count}. ${note}`,
        cut.length > 0 && ` ${plural(cut.length, "long value")} ${cut.length > 1 ? "are" : "is"} cut, in an export too.`,
      ),
      h("div.buttons", controls, rows.length > 0 && exports),
    ),
  ];
}

/** Returns what a dialog calls a row. A mere position would say too little. */
export function rowName({ cells, path }) {
  const name = path?.at(-1) ?? cells.join(" · ");
  return NUMBER.test(name) ? cells.join(" · ").slice(0, NAME_CHARS_MAX) : name || "(empty)";
}

function toCsv(lines) {
  const field = (text) => {
    if (text == null) return "";
    const inert = FORMULA.test(text) && !NUMBER.test(text) ? `'${text}` : text;
    return `"${inert.replaceAll('"', '""')}"`;
  };
  return lines.map((line) => `${line.map(field).join(",")}\r\n`).join("");
}

/** Saves a text or a Blob as a file. */
export function save(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}
