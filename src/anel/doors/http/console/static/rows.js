// One page of rows, as /data and /query answer: its table, and its export.

import { pageLink } from "./api.js";
import { h } from "./dom.js";
import { number, plural } from "./format.js";
import { empty, table } from "./widgets.js";

// Spreadsheets run a cell that starts like this as a formula (OWASP, "CSV Injection").
const FORMULA = /^(\s*[=+\-@]|[\t\r])/;
const NUMBER = /^-?\d+(\.\d+)?$/;
const SHORT_CHARS_MAX = 24; // A time fits; a column of such cells is not wrapped.

/** Returns the rows with a footer, which holds `controls` and the export buttons. */
export function rowsTable({ title, columns, rows, note, total }, ...controls) {
  const cell = (place) => (row) => {
    const text = row.cells[place] ?? h("span.note", { title: "No value" }, "–");
    if (place > 0 || !row.path) return text;
    const kind = NUMBER.test(text) ? "numbered" : text.length > SHORT_CHARS_MAX && "long";
    return h("a", { href: pageLink("data", { path: row.path }), class: kind }, text || "(empty)");
  };
  const cells = rows.map((row) => row.cells);
  const exports = [
    h("button", { onclick: () => download("rows.csv", toCsv([columns, ...cells])) }, "Export CSV"),
    h(
      "button",
      { onclick: () => download("rows.json", JSON.stringify({ columns, rows: cells })) },
      "Export JSON",
    ),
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
  return [
    rows.length
      ? table(title || "Rows", described, rows, { stacks: columns.length > 2 })
      : empty(note || "No rows."),
    h(
      "footer",
      h(
        "p.note",
        { role: "status" },
        rows.length > 0 && `${count}. ${note}`,
      ),
      h("div.buttons", controls, rows.length > 0 && exports),
    ),
  ];
}

function toCsv(lines) {
  const field = (text) => {
    if (text == null) return "";
    const inert = FORMULA.test(text) && !NUMBER.test(text) ? `'${text}` : text;
    return `"${inert.replaceAll('"', '""')}"`;
  };
  return lines.map((line) => `${line.map(field).join(",")}\r\n`).join("");
}

function download(name, text) {
  const href = URL.createObjectURL(new Blob([text]));
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}
