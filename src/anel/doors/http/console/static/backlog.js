// The card "Backlog" of the overview: the deepest queues, and the consumers that lag most.

import { pageLink } from "./api.js";
import { chart, legendEntry } from "./chart.js";
import { h } from "./dom.js";
import { clock, duration, number } from "./format.js";
import { card, errorBanner, table } from "./widgets.js";

const PAUSE_MS = 5000;
const OLD_MS = 7000; // A healthy ring is measured anew for each poll.
const POINTS_MIN = 7;
const CHARTS = {
  depth: { title: "Queue depth", unit: "messages", subject: "Queue", value: "Waiting", format: number },
  age: { title: "Oldest message", unit: "seconds", subject: "Queue", value: "Age", format: duration },
  lag: {
    title: "Consumer lag",
    unit: "offsets",
    subject: "Group and topic",
    value: "Lag",
    format: number,
    note: "A partition without a commit counts from its start.",
  },
};

export function backlogView(page) {
  const answer = page.poll("/backlog", {}, PAUSE_MS, { isAwaited: false });
  let cursor = null;
  const moveCursor = (index) => index !== cursor && page.change(() => (cursor = index));

  return () => {
    const { data, error } = answer;
    const charts = data?.charts.filter(({ count }) => count > 0) ?? [];
    if (!charts.length && !data?.unmeasured) return h("div", { hidden: true }); // Keeps the place.
    const { time, skipped } = sinceFirstFigure(data, charts);
    const at = Math.min(cursor ?? Infinity, time.points - 1);
    // A queue has the same colour in both of its charts, whatever its rank.
    const labels = [...new Set(charts.flatMap(({ lines }) => lines.map(({ label }) => label)))].sort();
    const style = (place) => [`c${place % 10}`, `dash${place % 4}`];

    const column = ({ name, count, lines: all }) => {
      const { title, unit, subject, value, format, note } = CHARTS[name];
      const lines = all.map((line) => ({
        ...line,
        values: line.values.slice(skipped),
        class: style(labels.indexOf(line.label)),
      }));
      const link = (text, path) => h("a", { href: pageLink("data", { path }) }, text);
      const columns = [
        { title: subject, class: "wraps", cell: (line) => link(legendEntry(line), line.path) },
        { title: value, class: "number", cell: (line) => format(line.values[at]) },
      ];
      return h(
        "div.stack",
        chart({ title, unit, lines, time, cursor, moveCursor, hasLegend: false }),
        h(
          "div",
          table(title, columns, lines),
          note && h("p.note", note),
          count > lines.length &&
            h("p.note", `The highest ${lines.length} of ${number(count)}. `, link("See all", lines[0].path[0])),
        ),
      );
    };
    return card(
      ["Backlog", charts.length > 0 && h("span.note", `at ${clock(time.start_ms + at * time.step_ms)}`)],
      errorBanner(error),
      charts.length > 0 &&
        data.age_ms > OLD_MS &&
        h("p.banner.warn", `These figures are ${duration(Math.round(data.age_ms / 1000))} old. The next measurement has not finished.`),
      data.unmeasured > 0 &&
        h("p.banner.warn", `${charts.length ? "Some" : "The"} queues and consumer groups could not be measured.`),
      h("div.charts.backlog", charts.map(column)),
    );
  };
}

// A node measures only while somebody asks, so the first minutes are usually empty.
function sinceFirstFigure({ start_ms: startMs, step_ms: stepMs }, charts) {
  const series = charts.flatMap(({ lines }) => lines.map(({ values }) => values));
  const points = series[0]?.length ?? POINTS_MIN;
  const firsts = series.map((values) => values.findIndex((value) => value != null));
  const skipped = Math.min(points - POINTS_MIN, ...firsts.filter((index) => index >= 0));
  return { skipped, time: { start_ms: startMs + skipped * stepMs, step_ms: stepMs, points: points - skipped } };
}
