// The page "Top": the hottest keys, and which tables, queues, topics and buckets take the space.

import { h } from "./dom.js";
import { bytes, capitalized, number, plural } from "./format.js";
import { card, choice, empty, errorBanner, heading, table } from "./widgets.js";

const PERIODS = { 1: "1 minute", 5: "5 minutes", 60: "1 hour" };
const HOT_PAUSE_MS = 3000;
const ROWS_MAX = 10;

export function open(page) {
  const asked = page.parameters.get("minutes");
  const minutes = Object.hasOwn(PERIODS, asked) ? asked : "5";
  const hot = page.poll("/top", { minutes }, HOT_PAUSE_MS);
  const space = page.load("/space"); // Only once, since it reads from every table.
  return () => [
    heading(
      "Top",
      "Which keys get most requests, and what takes most space.",
      choice("Period", PERIODS, minutes, (value) => page.go({ minutes: value })),
    ),
    card("Hottest keys", errorBanner(hot.error), hot.data && hottest(hot.data)),
    card("Largest data", errorBanner(space.error), space.data && largest(space.data)),
  ];
}

const NAME_COLUMNS = [
  { title: "Kind", cell: (row) => capitalized(row.kind) },
  { title: "Name", class: "value", cell: (row) => row.name },
];

const meter = (part) => h("span.meter", { "--part": part });

function hottest({ hottest: keys, one_in: oneIn, silent }) {
  const total = (key) => key.reads + key.writes;
  const columns = [
    ...NAME_COLUMNS,
    { title: "Key", class: "value", cell: (key) => key.key },
    { title: "Reads", class: "number optional", cell: (key) => number(key.reads) },
    { title: "Writes", class: "number optional", cell: (key) => number(key.writes) },
    { title: "Requests", cell: (key) => [meter(total(key) / total(keys[0])), number(total(key))] },
  ];
  const missing = `The clients of ${plural(silent, "node")}, which did not answer, are left out.`;
  return [
    keys.length
      ? table("Hottest keys", columns, keys.slice(0, ROWS_MAX))
      : empty("No key has been sampled more than once in this period."),
    h("p.note", `The counts are estimated from one request in ${oneIn}. `, silent > 0 && missing),
  ];
}

function largest({ largest: sizes, omitted }) {
  const most = Math.max(1, ...sizes.map((size) => size.bytes));
  const text = ({ precision, bytes: size }) =>
    precision === "unknown" ? precision : `${precision === "exact" ? "" : precision} ${bytes(size)}`.trim();
  const columns = [...NAME_COLUMNS, { title: "Size", cell: (size) => [meter(size.bytes / most), text(size)] }];
  const more = omitted > 0 && `${plural(omitted, "smaller one")} not shown.`;
  return [
    sizes.length ? table("Largest data", columns, sizes) : empty("Nothing is stored."),
    h("p.note", "A size is that of one copy, before compression. ", more),
  ];
}
