// The page "Top": the hottest keys, and which tables, queues, topics and buckets take the space.

import { get } from "./api.js";
import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, capitalized, clock, number, plural } from "./format.js";
import { card, choice, empty, errorBanner, heading, table } from "./widgets.js";

const PERIODS = { 1: "1 minute", 5: "5 minutes", 60: "1 hour" };
const HOT_PAUSE_MS = 3000;
const RETRY_PAUSE_MS = 1000;
const REST_MS_MIN = 5000;
const REST_FACTOR = 3; // A slow measurement is repeated less often, since the ring is already in trouble.
const REST_MS_MAX = 30_000;
const ROWS_MAX = 10;

export function open(page) {
  const asked = page.parameters.get("minutes");
  const minutes = Object.hasOwn(PERIODS, asked) ? asked : "5";
  const hot = page.poll("/top", { minutes }, HOT_PAUSE_MS);
  const space = { dueMs: 0 };
  // A measurement reads from every table, so it is repeated only on request, or while sizes are missing.
  async function measure() {
    const beganMs = Date.now();
    if (space.isRunning || beganMs < space.dueMs) return false;
    page.change(() => (space.isRunning = true));
    const { data, error: reason, status } = await get("/space", {}, { isSlow: true });
    const error = status === 0 && !cluster.error ? "The survey took too long. It will be tried again." : reason;
    const isIncomplete = !data || data.largest.some(({ precision }) => precision === "unknown") || data.silent > 0;
    const measuredMs = Date.now();
    const restMs = Math.min(Math.max(REST_FACTOR * (measuredMs - beganMs), REST_MS_MIN), REST_MS_MAX);
    const dueMs = isIncomplete ? measuredMs + restMs : data.is_counting ? measuredMs : Infinity;
    page.change(() => Object.assign(space, { data, error, dueMs, measuredMs, isRunning: false }));
  }
  function measureAgain() {
    space.dueMs = 0;
    measure();
  }
  page.repeat(measure, RETRY_PAUSE_MS);
  return () => [
    heading(
      "Top",
      "Which keys get most requests, and what takes most space.",
      choice("Period", PERIODS, minutes, (value) => page.go({ minutes: value })),
    ),
    card("Hottest keys", errorBanner(hot.error), hot.data && hottest(hot.data)),
    card(
      ["Largest data", h("button", { onclick: measureAgain, "aria-disabled": Boolean(space.isRunning) }, "Measure again")],
      errorBanner(space.error),
      space.data ? largest(space.data, space.measuredMs) : !space.error && empty("Measuring…"),
    ),
  ];
}

const NAME_COLUMNS = [
  { title: "Kind", class: "wraps", cell: (row) => capitalized(row.kind) },
  { title: "Name", class: "value", cell: (row) => row.name },
];

const meter = (part) => h("span.meter", { "--part": part });

/** Says which nodes gave no figures, and why; empty if all did. */
function missingNodes({ silent, late }) {
  const down = silent > late && `${plural(silent - late, "node")} that cannot be reached`;
  return [down, late > 0 && `${plural(late, "node")} that took too long`].filter(Boolean).join(", and ");
}

function hottest(report) {
  const { hottest: keys, one_in: oneIn } = report;
  const total = (key) => key.reads + key.writes;
  const columns = [
    ...NAME_COLUMNS,
    { title: "Key", class: "value", cell: (key) => key.key },
    { title: "Reads", class: "number optional", cell: (key) => number(key.reads) },
    { title: "Writes", class: "number optional", cell: (key) => number(key.writes) },
    { title: "Requests", cell: (key) => [meter(total(key) / total(keys[0])), number(total(key))] },
  ];
  const missing = missingNodes(report);
  return [
    keys.length
      ? table("Hottest keys", columns, keys.slice(0, ROWS_MAX), { stacks: true })
      : empty("No key has been sampled more than once in this period."),
    h("p.note", `The counts are estimated from one request in ${oneIn}. `, missing && `This leaves out the clients of ${missing}.`),
  ];
}

function largest(report, measuredMs) {
  const { largest: sizes, omitted, is_counting: isCounting } = report;
  const missing = missingNodes(report);
  const most = Math.max(1, ...sizes.map((size) => size.bytes));
  const text = ({ precision, bytes: size }) =>
    precision === "unknown" ? precision : `${precision === "exact" ? "" : precision} ${bytes(size)}`.trim();
  const columns = [...NAME_COLUMNS, { title: "Size", cell: (size) => [meter(size.bytes / most), text(size)] }];
  const more = omitted > 0 && `${plural(omitted, "smaller one")} not shown.`;
  return [
    isCounting && h("p.banner.warn", "Large tables are still being counted, so their sizes and their order will change."),
    sizes.length ? h("div.tall", table("Largest data", columns, sizes)) : empty("Nothing is stored."),
    h(
      "p.note",
      `Measured at ${clock(measuredMs)}${missing && `, without ${missing}`}. `,
      "A size is that of one copy, before compression. Deleted rows count until they are purged. ",
      more,
    ),
  ];
}
