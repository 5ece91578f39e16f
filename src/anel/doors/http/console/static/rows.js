// One page of rows, as /data and /query answer: its table, and its export.

import { pageLink } from "./api.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { empty, table } from "./widgets.js";

// Spreadsheets run a cell that starts like this as a formula (OWASP, "CSV Injection").
const FORMULA = /^(\s*[=+\-@]|[\t\r])/;
const NUMBER = /^-?\d+(\.\d+)?$/;

/** Returns the rows with a footer, which holds `controls` and the export buttons. */
export function rowsTable({ title, columns, rows, note }, ...controls) {
  const cell = (place) => (row) => {
    const text = row.cells[place] ?? h("span.note", "null");
    return place === 0 && row.path
      ? h("a", { href: pageLink("data", { path: row.path }) }, text || "(empty)")
      : text;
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
  const described = columns.map((name, place) => ({ title: name, class: "value", cell: cell(place) }));
  return [
    rows.length
      ? table(title || "Rows", described, rows, { stacks: columns.length > 2 })
      : empty(note || "No rows."),
    h(
      "footer",
      h(
        "p.note",
        { role: "status" },
        rows.length > 0 && `${plural(rows.length, "row")} on this page. ${note}`,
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
