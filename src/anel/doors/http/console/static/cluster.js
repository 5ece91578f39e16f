// The ring as `anel status` shows it: /ring/status and /ring, in the form that the pages need.

import { get } from "./api.js";
import { listed } from "./format.js";

const COLOURS = 10; // More confuse. A larger ring has a colour for each machine, or is all grey.
const STATES = {
  up: { sign: "●", tone: "good" },
  suspect: { sign: "?", tone: "warn" },
  dead: { sign: "✕", tone: "bad" },
  joining: { sign: "+", tone: "warn" },
  leaving: { sign: "−", tone: "warn" },
  out: { sign: "○", tone: "warn" },
  recovering: { sign: "↻", tone: "warn" },
};
const NAMED_MAX = 4;
const UNSERVING = ["stopped", "paused", "silent"]; // Known before the other nodes notice.

export const cluster = {
  status: null,
  /** The nodes of /status by number, each with `mark`, `name`, `colour`, `sign`, `tone` and its state in `words`. */
  nodes: [],
  /** The vnodes in token order, each with its `token` as a BigInt and its node's `id`. */
  vnodes: [],
  /** The names of the functions that are failing on any node. */
  failingFunctions: [],
  /** Why the last refresh failed; empty if it did not. */
  error: "",
};

let vnodesEpoch = null;
const numbers = new Map(); // A node that restarts is up a moment before its number is gossiped.

export async function refreshCluster() {
  const { data: status, error = "" } = await get("/ring/status");
  cluster.error = error;
  if (!status) return;
  if (status.epoch !== vnodesEpoch) await refreshVnodes();
  for (const node of status.nodes) {
    node.node ??= numbers.get(node.id);
    numbers.set(node.id, node.node);
  }
  status.keyspaces.sort((one, other) => one.is_own - other.is_own);
  cluster.status = status;
  cluster.nodes = inOrder(status.nodes).map(describe);
  cluster.failingFunctions = Object.keys(status.functions).filter((name) => status.functions[name] === "failing");
}

/** Returns the nodes that have not contributed to the status. */
export function unheardNodes() {
  return cluster.nodes.filter((node) => !(node.id in cluster.status.measurements));
}

/** Returns the state in which the serving node sees a node, for `stateBadge`. */
export function seenAs(node) {
  return { state: node.seen_as, ...(STATES[node.seen_as] ?? STATES.suspect) };
}

/** Returns the node with this id, or a stand-in for one that has left the ring. */
export function nodeById(id) {
  return cluster.nodes.find((node) => node.id === id) ?? describe({ id, state: "unknown" });
}

/** Returns "node 1 and node 2", or the number of many nodes. */
export function namesOf(nodes) {
  return nodes.length > NAMED_MAX ? `${nodes.length} nodes` : listed(nodes.map((node) => node.name));
}

export function isAlone() {
  return cluster.nodes.length === 1;
}

export function ownNode() {
  return nodeById(cluster.status.node);
}

async function refreshVnodes() {
  const { data: ring } = await get("/ring");
  if (!ring) return;
  vnodesEpoch = ring.epoch;
  cluster.vnodes = ring.ranges.map(({ token, node }) => ({ token: BigInt(token), id: node }));
}

// The processes of a machine stay together, and machines go by their lowest numbers.
function inOrder(nodes) {
  const text = (node) => `${node.machine || node.host} ${node.id}`;
  const byNumber = (one, other) =>
    (one.node ?? Infinity) - (other.node ?? Infinity) || text(one).localeCompare(text(other));
  const machines = Map.groupBy(nodes.toSorted(byNumber), machineOf);
  return [...machines.values()].flatMap((own) => own.sort((one, other) => one.process - other.process));
}

/** Returns what the processes of one machine share; any other node is a machine of its own. */
export function machineOf(node) {
  return node.machine || node.id;
}

function describe(node, place, all = []) {
  const mark = String(node.node ?? node.name ?? node.id.slice(0, 8));
  const machines = [...new Set(all.map(machineOf))];
  const coloured = all.length <= COLOURS ? place : machines.indexOf(machineOf(node));
  const state = UNSERVING.includes(node.state) && node.seen_as !== "up" ? node.seen_as : node.state;
  const remarks = [
    state !== node.state && node.state,
    node.is_out && state !== "out" && "out",
    node.is_passed && "passed",
    node.is_cut_off && "cut off",
  ];
  return {
    ...node,
    ...(STATES[node.is_cut_off ? "suspect" : state] ?? STATES.suspect),
    state,
    isTroubled: state !== "up" || Boolean(node.is_cut_off),
    words: [state, ...remarks].filter(Boolean).join(", "),
    mark,
    name: `node ${mark}`,
    colour: place != null && machines.length <= COLOURS ? `c${coloured}` : "grey",
  };
}
