// The page "Faults": break the nodes of `anel up --faults`, and watch the ring cope.

import { get, post } from "./api.js";
import { cluster, ownNode, refreshCluster, seenAs } from "./cluster.js";
import { h } from "./dom.js";
import { capitalized, clock, milliseconds, plural } from "./format.js";
import { band, describeRing, isRelayed, links, nodeDiscs, ringPicture } from "./ring-picture.js";
import {
  card,
  empty,
  errorBanner,
  heading,
  levelsCard,
  nodeLabel,
  replicationCard,
  stateBadge,
  table,
  withCode,
} from "./widgets.js";

const FAULTS_PAUSE_MS = 1000;
const CLOSE_WATCH_MS = 8000;
const CLOSE_WATCH_PAUSE_MS = 200;
const DELAY_MS = 100;
const EVENTS_KEPT = 50;
const WRITE_PAUSE_MS = 250;
const WRITES_SHOWN = 80;
const ACTIONS = {
  kill: { label: "Kill", help: "kill -9", event: "You killed" },
  pause: { label: "Pause", help: "SIGSTOP: its connections stay open and silent", event: "You paused" },
  slow: { label: "Slow", help: `Its messages to other nodes leave ${DELAY_MS} ms late`, event: "You slowed" },
  cut: { label: "Cut", help: "No message passes between it and the other nodes", event: "You cut off" },
  unlink: {
    label: "Unlink",
    help: "Only its link to the next node is cut, and a third node relays it",
    event: "You cut the link between",
  },
  heal: { label: "Heal", help: "End all its faults, and start it if it is stopped", event: "You healed" },
};

export function open(page) {
  if (!cluster.status.faults_at) {
    const advice = "This ring takes no faults. Start a test ring with `anel up --faults`.";
    return () => [heading("Faults"), empty(withCode(advice))];
  }
  const faults = page.poll("/faults", {}, FAULTS_PAUSE_MS);
  const faultsOf = (node) => faults.data?.find((each) => each.node === node.node) ?? {};
  const events = new EventLog();
  const writes = testWrites(page);
  let error = "";
  let injectedAt = -Infinity;
  const underWay = new Set(); // Until an order has ended, its button still looks possible.
  // A killed node is suspect for only a second, so the status is read more often after a fault.
  page.repeat(
    async () => performance.now() - injectedAt < CLOSE_WATCH_MS && refreshCluster(),
    CLOSE_WATCH_PAUSE_MS,
  );

  async function inject(action, node) {
    const order = `${action} ${node.id}`;
    if (underWay.has(order)) return;
    underWay.add(order);
    injectedAt = performance.now();
    const subject = action === "unlink" ? `${node.name} and ${nextOf(node).name}` : node.name;
    page.change(() => events.add(`${ACTIONS[action].event} ${subject}.`));
    ({ error } = await post("/faults", { do: action, node: node.node, other: nextOf(node).node, delay_ms: DELAY_MS }));
    if (error) events.add("That failed.");
    const answer = await get("/faults");
    underWay.delete(order);
    page.change(() => Object.assign(faults, answer));
  }

  function buttons(node) {
    const fault = faultsOf(node);
    const isServing = fault.state === "serving";
    const isPossible = {
      kill: !node.is_self && (isServing || fault.state === "paused"),
      pause: !node.is_self && isServing,
      slow: isServing && !fault.delay_ms,
      cut: isServing && !fault.is_cut,
      unlink: isServing && nextOf(node) !== node && !fault.cut_links.includes(nextOf(node).node),
      heal: faultWords(fault) !== "" && fault.state !== "starting",
    };
    // A button that is really disabled would drop the keyboard's focus.
    const button = ([action, { label, help }]) =>
      h(
        "button",
        {
          class: action === "heal" && "primary",
          title: help.replace("the next node", nextOf(node).name),
          "aria-label": `${label} ${node.name}`,
          "aria-disabled": !isPossible[action],
          onclick: ({ detail: clicks }) => clicks < 2 && isPossible[action] && inject(action, node),
        },
        label,
      );
    return h("div.buttons", Object.entries(ACTIONS).map(button));
  }

  function linkClass(...ends) {
    const both = ends.map(faultsOf);
    if (both.some((fault) => fault.is_cut || ["stopped", "paused"].includes(fault.state))) return "cut";
    if (isRelayed(...ends)) return "relayed";
    if (both.some((fault, end) => fault.cut_links?.includes(ends[1 - end].node))) return "cut";
    return both.some((fault) => fault.delay_ms) && "slow";
  }

  return () => {
    events.watch();
    const caption = (node) =>
      [faultWords(faultsOf(node)), node.seen_as !== "up" && node.seen_as].filter(Boolean).join(", ");
    const columns = [
      { title: "Node", cell: nodeLabel },
      { title: "Seen as", cell: (node) => stateBadge(seenAs(node)) },
      { title: "Fault", cell: (node) => faultWords(faultsOf(node)) || "none" },
      { title: "Actions", class: "wide", cell: buttons },
    ];
    const self = capitalized(ownNode().name);
    return [
      heading("Faults", "Break a node, and watch the ring notice, carry on and heal."),
      h(
        "div.columns.picture",
        h("figure.card", ringPicture(describeRing(), band(), links(linkClass), nodeDiscs({ caption }))),
        h(
          "div.stack",
          card(
            "Nodes",
            table("Faults by node", columns, cluster.nodes, { stacks: true }),
            h(
              "p.note",
              `${self} serves this page, so the states are its view, and it cannot be killed or paused here.`,
            ),
            errorBanner(error || faults.error),
          ),
          writes(),
        ),
        card("What happened", events.view()),
        replicationCard(cluster.status.debt.writes),
      ),
      levelsCard(),
    ];
  };
}

function nextOf(node) {
  return cluster.nodes[(cluster.nodes.findIndex((each) => each.id === node.id) + 1) % cluster.nodes.length];
}

function faultWords({ state, delay_ms: delayMs, is_cut: isCut, cut_links: cutLinks = [] }) {
  const unlinked = cutLinks.length && `no link to ${cutLinks.join(" and ")}`;
  const words = [state !== "serving" && state, isCut && "cut off", unlinked, delayMs && "slow"];
  return words.filter(Boolean).join(", ");
}

/** What the user did and how the ring's state changed, newest first. */
class EventLog {
  #events = [];
  #states = new Map();
  #wasBehind = false;

  add(text) {
    this.#events.unshift({ text, time: Date.now() });
    this.#events.splice(EVENTS_KEPT);
  }

  watch() {
    for (const { id, name, seen_as: state } of cluster.nodes) {
      const before = this.#states.get(id) ?? state;
      if (state !== before) this.add(`${capitalized(name)} is ${state === "up" ? "up again" : state}.`);
      this.#states.set(id, state);
    }
    const isBehind = cluster.status.behind.length > 0 || cluster.nodes.some((node) => node.isTroubled);
    if (this.#wasBehind && !isBehind) this.add("Every replica has caught up.");
    this.#wasBehind = isBehind;
  }

  view() {
    const items = this.#events.map(({ text, time }) => h("li", h("time", clock(time)), text));
    return [
      items.length
        ? h("ol.events.bounded", { tabindex: 0, "aria-label": "Events" }, items)
        : empty("Nothing yet. Kill a node."),
      h("p.unseen", { role: "status" }, this.#events[0]?.text),
    ];
  }
}

// Overwrites one key of the bucket "console", so that a broken node has something to miss.
function testWrites(page) {
  const url = `/kv/console/${Date.now()}`;
  const results = [];
  let isOn = false;
  let etag = null;

  async function write() {
    const started = performance.now();
    const request = { method: "PUT", body: clock(Date.now()), headers: etag ? { "If-Match": etag } : {} };
    const response = await fetch(url, request).catch(() => null);
    etag = response?.headers.get("ETag") ?? etag;
    results.push({ isStored: Boolean(response?.ok), ms: performance.now() - started });
    results.splice(0, results.length - WRITES_SHOWN);
  }
  page.repeat(async () => isOn && write(), WRITE_PAUSE_MS);

  return () => {
    const slowest = Math.max(0, ...results.map((result) => result.ms));
    const failed = results.filter((result) => !result.isStored).length;
    const bars = results.map(({ isStored, ms }) =>
      h("span", { class: !isStored && "failed", "--part": ms / slowest }),
    );
    const summary = `Of the last ${plural(results.length, "write")}, ${failed || "none"} failed. The slowest took ${milliseconds(slowest)}.`;
    const toggle = h(
      "button",
      { onclick: () => page.change(() => (isOn = !isOn)) },
      isOn ? "Stop writing" : "Start writing",
    );
    return card(
      ["Test writes", toggle],
      results.length > 0 && h("div.bars", { "--count": WRITES_SHOWN, "aria-hidden": true }, bars),
      h(
        "p.note",
        results.length
          ? summary
          : "Writes to the bucket “console” a few times a second, so that a broken node has something to miss.",
      ),
    );
  };
}
