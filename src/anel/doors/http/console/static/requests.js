// The page "Requests": a live sample, the slowest ones, and one request as a sequence diagram.

import { pageLink } from "./api.js";
import { nodeById } from "./cluster.js";
import { h } from "./dom.js";
import { clock, microseconds } from "./format.js";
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
  let frozen = null; // While paused, the list stands still so that a row can be chosen.
  const pause = () => page.change(() => (frozen = frozen ? null : answer.data?.requests));

  return () => {
    const requests = frozen ?? answer.data?.requests;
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
        "Open a request to see how it travelled through the ring.",
        choice("List", KINDS, kind, (value) => page.go({ kind: value })),
        h("button", { onclick: pause }, frozen ? "Resume" : "Pause"),
      ),
      h(
        "section.card.tall",
        errorBanner(answer.error),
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
        request.steps.length ? diagram(request) : empty("This request was timed, but not traced."),
      ),
    ];
  };
}

function diagram({ node, steps, duration_us: durationUs }) {
  const participants = new Set(["client", node, ...steps.flatMap((step) => [step.from, step.to])]);
  const lane = (id) =>
    id === "client" ? { name: id, label: id } : { name: nodeById(id).name, label: nodeLabel(nodeById(id)) };
  const lanes = new Map([...participants].map((id) => [id, lane(id)]));
  const endUs = Math.max(1, durationUs, ...steps.flatMap((step) => [step.sent_us, step.received_us]));
  return sequenceDiagram(lanes, steps, endUs);
}
