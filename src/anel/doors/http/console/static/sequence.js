// A sequence diagram. It is an ordered list on a grid, so its text wraps and can be read aloud.

import { h } from "./dom.js";
import { microseconds } from "./format.js";

/**
 * Returns the diagram. `lanes` maps each participant to its `name` and its heading, `label`.
 * A message has `from`, `to`, `kind` and `label`, and perhaps `sent_us`, `received_us` and `isPast`.
 * With `totalUs`, each row also shows its time, and its place within that total.
 */
export function sequenceDiagram(lanes, messages, totalUs) {
  const order = [...lanes.keys()];
  const row = (message) => {
    const [from, to] = [order.indexOf(message.from), order.indexOf(message.to)];
    const direction = from === to ? "local" : from < to ? "right" : "left";
    const start = message.sent_us ?? message.received_us;
    const took = (message.received_us ?? start) - start;
    const route =
      from === to
        ? `At ${lanes.get(message.from).name}`
        : `${lanes.get(message.from).name} to ${lanes.get(message.to).name}`;
    return h(
      "li",
      { class: [`kind-${message.kind}`, message.isPast && "past"] },
      totalUs != null && h("time", microseconds(start)),
      h(
        "div.track",
        h(
          "div.message",
          { class: direction, "--first": Math.min(from, to), "--span": Math.abs(from - to) },
          h("span.unseen", `${route}: `),
          h(
            "span",
            message.label,
            message.kind === "lost" && " (lost)",
            took > 0 && [" ", h("small", microseconds(took))],
          ),
        ),
      ),
      totalUs != null &&
        h("div.waterfall", h("span", { "--start": start / totalUs, "--part": took / totalUs })),
    );
  };
  return h(
    "div.scroll.whole",
    { role: "region", "aria-label": "Sequence diagram", tabindex: 0 },
    h(
      "div.sequence",
      { class: totalUs != null && "timed", "--lanes": order.length },
      h(
        "div.lanes",
        { "aria-hidden": true },
        [...lanes.values()].map((lane) => h("div", lane.label)),
      ),
      h("ol", messages.map(row)),
    ),
  );
}
