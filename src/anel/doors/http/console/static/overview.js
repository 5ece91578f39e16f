// The page "Overview": traffic and latency by protocol, the nodes, and what replicas lack.

import { pageLink } from "./api.js";
import { backlogView } from "./backlog.js";
import { chart, legendEntry } from "./chart.js";
import { cluster, isAlone, machineOf, namesOf, nodeById, ownNode, unheardNodes } from "./cluster.js";
import { h } from "./dom.js";
import { bytes, capitalized, clock, duration, listed, milliseconds, number, plural } from "./format.js";
import { limitsView } from "./limits.js";
import { band, describeRing, links, nodeDiscs, ringPicture } from "./ring-picture.js";
import {
  card,
  choice,
  empty,
  errorBanner,
  facts,
  heading,
  levelsCard,
  nodeLabel,
  nodeShare,
  replicationCard,
  stateBadge,
  table,
  withCode,
} from "./widgets.js";

const WINDOWS = { minutes: "5 minutes", hours: "6 hours" };
const PERCENTILES = ["p50", "p95", "p99"];
const POINTS_MIN = 15;
const STATS_PAUSE_MS = 2000;

export function open(page) {
  const period = page.parameters.get("window") === "hours" ? "hours" : "minutes";
  const stats = page.poll("/stats", { window: period }, STATS_PAUSE_MS);
  const traffic = trafficView(page, stats);
  const backlog = backlogView(page);
  const limits = limitsView(page);
  return () => [
    heading(
      "Overview",
      scope(),
      choice("Period", WINDOWS, period, (value) => page.go({ window: value })),
    ),
    functionsBanner(),
    backupBanner(),
    sentencesBanner(cluster.status.warnings),
    sentencesBanner(cluster.status.hints, "notices"),
    movementCard(),
    isAlone()
      ? [loneNodeCards(), limits(), levelsCard(), traffic(), backlog(), nodesCard(stats.data)]
      : [
          h("div.columns", ringCard(), traffic()),
          backlog(),
          limits(),
          nodesCard(stats.data),
          h("div.columns", replicationCard(cluster.status.debt.writes, lastBackup()), levelsCard()),
        ],
    upkeepCard(),
  ];
}

function scope() {
  if (isAlone()) return "This node runs alone.";
  const unheard = unheardNodes();
  return unheard.length ? `The ring without ${namesOf(unheard)}, from which no answer came.` : "The whole ring.";
}

// Without a second copy, the data depends on the backup and the disk.
function loneNodeCards() {
  const { backup } = cluster.status;
  const node = ownNode();
  const tile = (title, figure, tone, ...notes) =>
    card(title, h("p.figure", { class: tone }, figure), h("p.note", withCode(notes.filter(Boolean).join(" "))));
  const hasBackup = backup?.age_seconds != null;
  return h(
    "div.figures",
    tile("Copies", "One copy", "", "If this node's disk is lost, only a backup brings the data back."),
    tile(
      "Last backup",
      hasBackup ? `${duration(backup.age_seconds)} ago` : "None recorded",
      backup?.is_overdue ? "bad" : !hasBackup && "warn",
      backup ? `The target is ${backup.target}.` : "Take one with `anel backup --target`; local ones are not recorded.",
      backup?.interval_seconds ? `One is due every ${duration(backup.interval_seconds)}.` : "Set `backup.target` for a schedule.",
      backup?.is_running && "One is running.",
    ),
    tile(
      "Disk",
      node.free_bytes < 0 ? "Not measured" : `${bytes(node.free_bytes)} free`,
      cluster.status.keyspaces.some((each) => each.full_share) && "bad",
      node.disk_bytes >= 0 && `The data takes ${bytes(node.disk_bytes)}.`,
      node.reclaimable_bytes > 0 && `About ${bytes(node.reclaimable_bytes)} can be reclaimed.`,
      node.full_in_seconds > 0 && `At this pace the disk is full in ${duration(node.full_in_seconds)}.`,
    ),
  );
}

function sentencesBanner(texts, kind) {
  const lines = texts.map((text) => h("p", withCode(`${capitalized(text)}.`)));
  return lines.length ? h("div.banner.warn.warnings", { class: kind }, lines) : h("div", { hidden: true }); // Keeps the place.
}

function ringCard() {
  const lacking = cluster.status.debt.writes;
  const isCounted = lacking > 0 || !(cluster.status.behind.length || unheardNodes().length);
  const up = cluster.nodes.filter((node) => node.state === "up");
  const live = cluster.nodes.filter((node) => node.state !== "dead");
  const total = (figure, nodes = live) => nodes.reduce((sum, node) => sum + Math.max(0, node[figure]), 0);
  const fullIn = live.map((node) => node.full_in_seconds).filter((seconds) => seconds >= 0);
  return card(
    ["Ring", h("a", { href: pageLink("ring") }, "Look up a key")],
    ringPicture(describeRing(), band(), links(), nodeDiscs()),
    facts([
      ["Nodes up", `${up.length} of ${cluster.nodes.length}`],
      ["On disk", bytes(total("disk_bytes", cluster.nodes))],
      ...(total("reclaimable_bytes") ? [["Reclaimable", bytes(total("reclaimable_bytes"))]] : []),
      ...(total("waiting_bytes") ? [["Waits for a node", bytes(total("waiting_bytes"))]] : []),
      ...(fullIn.length ? [["First disk full in", duration(Math.min(...fullIn))]] : []),
      ["Writes to repair", isCounted ? number(lacking) : "not known"],
    ]),
  );
}

function trafficView(page, stats) {
  let cursor = null;
  let chosenDoor = null;
  const moveCursor = (index) => index !== cursor && page.change(() => (cursor = index));
  const chooseDoor = (door) => page.change(() => (chosenDoor = door));

  return () => {
    if (!stats.data) return card("Traffic", errorBanner(stats.error) || empty("Asking the nodes…"));
    const { time, protocols } = sinceFirstRequest(stats.data);
    const total = (protocol, field = "rate") => protocol[field].reduce((sum, rate) => sum + rate, 0);
    const busiest = protocols.reduce((best, protocol) => (total(protocol) > total(best) ? protocol : best));
    const chosen = protocols.find((protocol) => protocol.door === chosenDoor) ?? busiest;
    const plot = (title, unit, lines) => chart({ title, unit, lines, time, cursor, moveCursor });
    const byProtocol = (field) =>
      protocols
        .filter((protocol) => total(protocol, field) > 0)
        .map((protocol) => ({ ...protocol, values: protocol[field] }));
    const latencies = PERCENTILES.map((name) => ({
      label: name,
      class: [chosen.class[0], name],
      values: chosen[`${name}_ms`],
    }));

    const at = cursor ?? time.points - 1;
    const toggle = (protocol) =>
      h(
        "button.plain",
        { "aria-pressed": protocol === chosen, onclick: () => chooseDoor(protocol.door) },
        legendEntry(protocol),
      );
    const columns = [
      { title: "Protocol", cell: toggle },
      { title: "Ops/s", class: "number", cell: (protocol) => number(protocol.rate[at]) },
      ...PERCENTILES.map((name) => ({
        title: name,
        class: "number",
        cell: (protocol) => milliseconds(protocol[`${name}_ms`][at]),
      })),
      { title: "Err/s", class: "number", cell: (protocol) => number(protocol.error_rate[at]) },
    ];
    const missing = cluster.nodes.filter((node) => !stats.data.nodes.includes(node.id));
    const idle = missing.length ? "" : "No client has sent a request in this period.";
    const moment = `at ${clock(time.start_ms + at * time.step_ms)}`;
    return card(
      ["Traffic", h("span.note", total(busiest) ? moment : idle)],
      h(
        "div",
        errorBanner(stats.error && `${stats.error} These figures are old.`),
        missing.length > 0 &&
          h("p.banner.warn", `The latest requests and errors of ${namesOf(missing)} are missing from these figures.`),
      ),
      h(
        "div.charts.pairs",
        plot("Operations", "per second", byProtocol("rate")),
        plot(`${chosen.label} latency`, "ms", latencies),
        plot("Errors", "per second", byProtocol("error_rate")),
        table("Traffic by protocol", columns, protocols, {
          rowClass: (protocol) => protocol === chosen && "chosen",
        }),
      ),
    );
  };
}

// Leaves out the time before the first request, so that a young ring's charts are not empty.
function sinceFirstRequest({ start_ms: startMs, step_ms: stepMs, protocols }) {
  const points = protocols[0].rate.length;
  const firsts = protocols.map(({ rate }) => rate.findIndex(Boolean)).filter((index) => index >= 0);
  const skipped = Math.min(points - POINTS_MIN, ...firsts);
  const cut = ([field, value]) => [field, Array.isArray(value) ? value.slice(skipped) : value];
  return {
    time: { start_ms: startMs + skipped * stepMs, step_ms: stepMs, points: points - skipped },
    protocols: protocols.map((protocol, place) => ({
      ...Object.fromEntries(Object.entries(protocol).map(cut)),
      class: [`c${place}`, `dash${place % 4}`],
    })),
  };
}

function nodesCard({ protocols = [], memory_bytes: memory = {} } = {}) {
  const label = (door) => protocols.find((protocol) => protocol.door === door)?.label ?? door;
  const ports = (node) =>
    Object.entries(node.doors).map(([door, address]) => `${label(door)}\u00a0${address.split(":").at(-1)}`);
  const unheard = unheardNodes();
  const name = (node) => [
    nodeLabel(node),
    node.is_self && !isAlone() && h("span.note", " (this\u00a0one)"),
    unheard.includes(node) && node.rows >= 0 && h("p.note", "Its figures are the last that it reported."),
    node.damage && h("p.bad", node.damage),
    node.disk && h("p.warn", `Its disk is ${node.disk}.`),
    node.returns_in_seconds > 0 && h("p.note", `It takes its share again in ${duration(node.returns_in_seconds)}.`),
    node.return_obstacle && h("p.warn", `It cannot take its share yet: ${node.return_obstacle}.`),
    node.lacks_serial_rows && h("p.warn", "It has no current copy of its serial tables."),
    node.is_detoured && h("p.warn", "It sends its clients to other nodes."),
  ];
  const host = (node) => [
    node.host && h("div.host", node.host),
    h("div.address", node.address),
  ];
  const columns = [
    { title: "Node", class: "wraps", cell: name },
    { title: "State", cell: stateBadge },
    { title: "Host", class: "wraps", cell: host },
    { title: "Client ports", class: "wraps address", cell: (node) => ports(node).join(", ") },
    { title: "Share", needsPeers: true, class: "number", cell: nodeShare },
    { title: "Rows", class: "number", cell: (node) => number(node.rows) },
    { title: "Disk", class: "number", cell: (node) => bytes(node.disk_bytes) },
    { title: "Free", class: "number", cell: (node) => bytes(node.free_bytes) },
    { title: "Memory", class: "number", cell: (node) => bytes(memory[node.id]) },
    { title: "Hints", needsPeers: true, class: "number", cell: (node) => number(node.hints) },
    { title: "In sync", needsPeers: true, cell: (node) => (unheard.includes(node) ? "–" : node.in_sync ? "yes" : "not yet") },
  ].filter((column) => !(column.needsPeers && isAlone()));
  const isUp = (node) => node.state === "up";
  const machines = Map.groupBy(cluster.nodes, machineOf);
  const troubledFirst = [...machines.values()].sort((one, other) => one.every(isUp) - other.every(isUp));
  const headerBefore = (node) => {
    const own = machines.get(machineOf(node));
    if (machines.size === cluster.nodes.length || node !== own[0]) return null;
    const count = `${own.filter(isUp).length} of ${own.length} ${own.length > 1 ? "processes" : "process"} up`;
    return [h("b", node.machine || node.host || node.address), " ", h("span", { class: !own.every(isUp) && "bad" }, count)];
  };
  return card(isAlone() ? "Node" : "Nodes", table("Nodes", columns, troubledFirst.flat(), { stacks: true, headerBefore }));
}

// What this node does by itself, and why deleted data still takes disk space.
function upkeepCard() {
  const { deleted } = cluster.status;
  const jobs = cluster.status.jobs[cluster.status.node] ?? [];
  const ago = (seconds) => (seconds == null ? "never" : `${duration(seconds)} ago`);
  const state = (job) => [
    job.waiting_for ? withCode(`waits for ${job.waiting_for}`) : job.is_running ? "running" : "idle",
    job.last_error && h("p", { class: job.warning ? "warn" : "note" }, `Failed ${ago(job.last_error_age_seconds)}: ${job.last_error}`),
  ];
  const columns = [
    { title: "Job", cell: (job) => capitalized(job.name) },
    { title: "Runs", class: "number", cell: (job) => number(job.runs) },
    { title: "Failures", class: "number", cell: (job) => number(job.failures) },
    { title: "Time spent", class: "number", cell: (job) => `${job.spent_seconds.toFixed(1)} s` },
    { title: "Last run", cell: (job) => ago(job.last_run_age_seconds) },
    { title: "State", class: "wraps", cell: state },
  ];
  const failing = jobs.filter((job) => job.warning).length;
  const summary = `${plural(jobs.length, "background job")} on this node${failing ? `, ${failing} failing` : ""}`;
  return card(
    "Upkeep",
    h("div.warnings", deleted.map(({ text }) => h("p", withCode(`${capitalized(text)}.`)))),
    h("details", h("summary", summary), table("Background jobs", columns, jobs, { stacks: true })),
  );
}

function lastBackup() {
  const { backup } = cluster.status;
  if (!backup) return h("p.note", "No backup is scheduled.");
  const age = backup.age_seconds == null ? "none yet" : `${duration(backup.age_seconds)} ago`;
  return facts([
    ["Last good backup", h("span", { class: backup.is_overdue && "bad" }, age)],
    ["Schedule", backup.interval_seconds ? `every ${duration(backup.interval_seconds)}` : "none"],
    ["Now", backup.is_running && "backing up"],
    ["Target", backup.target],
  ]);
}

function backupBanner() {
  const { backup } = cluster.status;
  if (!backup?.error && !backup?.is_overdue) return h("p", { hidden: true }); // Keeps the place.
  const last =
    backup.age_seconds == null
      ? "There is no good backup yet."
      : `The last good backup is ${duration(backup.age_seconds)} old.`;
  const reason = backup.error
    ? `The latest one failed: ${backup.error}`
    : `One is due every ${duration(backup.interval_seconds)}.`;
  return h("p.banner.bad", { role: "alert" }, `${last} `, withCode(reason));
}

function functionsBanner() {
  const names = cluster.failingFunctions;
  if (!names.length) return h("p", { hidden: true }); // Keeps the place, so the cards below stay.
  const subject = names.length > 1 ? `The functions ${listed(names)} are` : `The function ${names[0]} is`;
  const link = h("a", { href: pageLink("data", { path: "functions" }) }, "See the last error");
  return h("p.banner.bad", { role: "alert" }, `${subject} failing. `, link);
}

function movementCard() {
  const { change } = cluster.status;
  if (!change) return h("div", { hidden: true }); // Keeps the place, so the cards below stay.
  const parts = change.nodes.map((part) =>
    h(
      "label.movement",
      nodeLabel(nodeById(part.node)),
      h("progress", { max: 100, value: part.percent }),
      `${part.percent} %`,
      part.waiting_for && h("span.note", `waits for ${part.waiting_for}`),
    ),
  );
  const waiting = change.waiting_for && `; it waits for ${change.waiting_for}`;
  return card("Range movement", h("p", `${capitalized(change.what)}${waiting}.`), parts);
}
