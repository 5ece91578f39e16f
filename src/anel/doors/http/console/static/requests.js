// The page "Requests": a live sample, the slowest ones, and one request as a sequence diagram.

import { pageLink } from "./api.js";
import { cluster, namesOf, nodeById } from "./cluster.js";
import { h } from "./dom.js";
import { clock, microseconds, plural } from "./format.js";
import { withWork } from "./gaps.js";
import { sequenceDiagram } from "./sequence.js";
import { card, choice, empty, errorBanner, facts, heading, nodeLabel, table } from "./widgets.js";

const KINDS = { recent: "Live sample", slowest: "Slowest" };
const NOTHING_YET = {
  recent: "Waiting for requests. Nodes trace them only while this page is open; send one with any client.",
  slowest: "No request has been slow yet.",
};
const LIST_PAUSE_MS = 2000;

export function open(page) {
  const id = page.parameters.get("id");
  const kind = page.parameters.get("kind") === "slowest" ? "slowest" : "recent";
  return id ? requestView(page, kind, id) : listView(page, kind);
}

function listView(page, kind) {
  const answer = page.poll("/requests", { kind }, LIST_PAUSE_MS);
  let requests = null;
  let isPaused = false;
  const pause = () => page.change(() => (isPaused = !isPaused));

  return () => {
    // The list stands still so that a row can be chosen, and Enter opens the one that has the focus.
    const hasFocus = Boolean(document.activeElement?.closest(".requests tbody"));
    if (!requests || !(isPaused || hasFocus)) requests = answer.data?.requests;
    const missing = cluster.nodes.filter((node) => ["suspect", "dead"].includes(node.seen_as));
    const longest = Math.max(1, ...(requests ?? []).map((request) => request.duration_us));
    const duration = ({ duration_us: us }) => [h("span.meter", { "--part": us / longest }), microseconds(us)];
    const columns = [
      {
        title: "Operation",
        cell: ({ id, operation }) => h("a", { href: pageLink("requests", { kind, id }) }, operation),
      },
      {
        title: "Target",
        class: "value",
        cell: ({ target, error }) => [target, error && h("p.bad", `✕ ${error}`)],
      },
      { title: "Protocol", class: "optional", cell: (request) => request.label },
      { title: "Coordinator", class: "optional", cell: (request) => nodeLabel(nodeById(request.node)) },
      { title: "Started", class: "optional", cell: (request) => clock(request.started_ms) },
      { title: "Duration", cell: duration },
    ];
    return [
      heading(
        "Requests",
        hasFocus
          ? "The list stands still while one of its rows has the focus."
          : "Open a request to see how it travelled through the ring.",
        choice("List", KINDS, kind, (value) => page.go({ kind: value })),
        h("button", { onclick: pause }, isPaused ? "Resume" : "Pause"),
      ),
      h(
        "section.card.tall.requests",
        // One element for both banners, since a table that changed its place would lose the focus.
        h(
          "div",
          errorBanner(answer.error),
          missing.length > 0 && h("p.banner.warn", `The requests through ${namesOf(missing)} are missing from this list.`),
        ),
        requests && (requests.length ? table("Requests", columns, requests) : empty(NOTHING_YET[kind])),
      ),
    ];
  };
}

function requestView(page, kind, id) {
  const answer = page.load("/requests", { id });
  return () => {
    const back = h("a.button", { href: pageLink("requests", { kind }) }, "All requests");
    const request = answer.data;
    if (!request) return [heading("Request", "", back), errorBanner(answer.error)];
    const summary = [
      ["Protocol", request.label],
      ["Duration", microseconds(request.duration_us)],
      ["Coordinator", nodeLabel(nodeById(request.node))],
      ["Started", clock(request.started_ms)],
      ["Client", request.client],
      ["Role", request.user],
    ];
    return [
      heading(request.operation, h("code", request.target), back),
      h("section.card", facts(summary), errorBanner(request.error)),
      card(
        "Messages",
        request.has_steps ? diagram(request) : empty("This request was timed, but not traced."),
        request.omitted_steps > 0 && h("p.note", `The trace omits ${plural(request.omitted_steps, "later step")}.`),
      ),
    ];
  };
}

function diagram({ node, operation, steps, duration_us: durationUs }) {
  const participants = new Set(["client", node, ...steps.flatMap((step) => [step.from, step.to])]);
  const lane = (id) =>
    id === "client" ? { name: id, label: id } : { name: nodeById(id).name, label: nodeLabel(nodeById(id)) };
  const lanes = new Map([...participants].map((id) => [id, lane(id)]));
  const endUs = Math.max(1, durationUs, ...steps.flatMap((step) => [step.sent_us, step.received_us]));
  return sequenceDiagram(lanes, withWork(steps, operation, endUs), endUs);
}
