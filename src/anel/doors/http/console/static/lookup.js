// The page "Ring" with a key: its replicas, the way to them, and what each of them holds.

import { get } from "./api.js";
import { ChordRing } from "./chord.js";
import { cluster, namesOf, nodeById, ownNode } from "./cluster.js";
import { h } from "./dom.js";
import { capitalized, listed, microseconds, plural } from "./format.js";
import { arrow } from "./geometry.js";
import * as picture from "./ring-picture.js";
import { card, choice, errorBanner, errorText, facts, nodeLabel, stateBadge, table } from "./widgets.js";

const ROUTES = { direct: "Directly", chord: "By Chord's fingers" };
const ONE_GROUP = {
  direct: "The pointer marks the key's token. Redis is kept in one Raft group, so all its keys have the same replicas.",
  chord: "The route ends at the owner of the key's token. Redis is kept in one Raft group, so that node need not be a replica.",
};
const PAUSE_MS = 2000;

export function lookupView(page, asked) {
  const route = page.parameters.get("route") === "chord" ? "chord" : "direct";
  const startId = page.parameters.get("start") ?? ownNode().id;
  const lookup = page.poll("/lookup", asked, PAUSE_MS);
  const copies = page.poll("/why", asked, PAUSE_MS); // It needs the right to read.
  let trace = {}; // It fails where a node on the way is down.
  page.repeat(async () => (trace = await traceFrom(startId, asked)), PAUSE_MS);
  let shownHop = 0;
  const showHop = (index) => page.change(() => (shownHop = index));

  return () => {
    if (!lookup.data || lookup.error) {
      const drawing = picture.ringPicture(picture.describeRing(), picture.band(), picture.nodeDiscs());
      return { drawing, side: errorBanner(lookup.error) };
    }
    const token = BigInt(lookup.data.token);
    const replicas = lookup.data.replicas.flatMap(({ id }) => cluster.nodes.filter((node) => node.id === id));
    const isOrdered = copies.data?.is_serial ?? asked.table === "redis";
    const leaderId = !copies.error && copies.data?.replicas.find((each) => each.is_leader && each.state !== "unreachable")?.node;
    const lacksMajority = isOrdered && 2 * replicas.filter(isReached).length <= replicas.length;
    const leader = isOrdered && !lacksMajority && replicas.find((node) => node.id === leaderId && isReached(node));
    const way =
      route === "chord"
        ? chordWay(token, trace, shownHop, showHop)
        : directWay(token, replicas, { isOrdered, lacksMajority, leader }, trace.data?.route?.one_hop);
    const owner = cluster.vnodes.find((vnode) => vnode.token >= token) ?? cluster.vnodes[0];
    const layers = [
      picture.band((vnode) => vnode === owner),
      way.layers,
      picture.keyPointer(picture.turnOfToken(token)),
    ];
    const labels = replicas.map((node) => [nodeLabel(node), node.isTroubled && stateBadge(node)]);
    const summary = facts([
      ["Token", h("code", lookup.data.token)],
      ["Replicas", h("span.labels", labels)],
      ["Raft leader", lacksMajority ? "none, for lack of a majority" : leader ? nodeLabel(leader) : isOrdered && "not known"],
    ]);
    return {
      drawing: picture.ringPicture(`The way of a lookup from ${ownNode().name}`, layers),
      caption: lookup.data.follows_token === false ? ONE_GROUP[route] : way.caption,
      side: card(
        ["Lookup", choice("Route", ROUTES, route, (value) => page.go({ route: value }))],
        summary,
        route === "chord" && startChooser(page, startId),
        way.steps,
      ),
      below: copiesCard(copies),
    };
  };
}

function isReached(node) {
  return node.seen_as !== "dead";
}

// A route starts at the node's nearest vnode, as that of `anel lookup --trace` does.
async function traceFrom(startId, asked) {
  const chord = new ChordRing();
  let from = null; // The serving node finds its own.
  if (startId !== ownNode().id) {
    const found = await get("/lookup", asked);
    if (!found.data) return found;
    from = chord.positionOf(startId, chord.identifierOf(BigInt(found.data.token)))?.identifier;
    if (from == null) return { error: `${capitalized(nodeById(startId).name)} has no vnode to start at.` };
  }
  return { chord, ...(await get("/lookup", { ...asked, trace: 1, bits: chord.bits, from })) };
}

// A node that routes by Chord shows the way of its own requests, so there is no choice.
function startChooser(page, startId) {
  const options = cluster.nodes.map(({ id, name }) =>
    h("option", { value: id, selected: id === startId }, name),
  );
  const onchange = (event) => page.go({ start: event.target.value });
  return (
    !cluster.status.chord && h("label", "Start at ", h("select", { onchange }, options))
  );
}

function directWay(token, replicas, { isOrdered, lacksMajority, leader }, oneHop) {
  const self = ownNode();
  const { radius, centres } = picture.nodeLayout();
  const relay = leader || self;
  const isLeaderUnknown = isOrdered && !lacksMajority && !leader;
  const others = replicas.filter((node) => node.id !== relay.id);
  const [reached, lost] = [others.filter(isReached), others.filter((node) => !isReached(node))];
  const names = listed(reached.map((node) => node.name));
  const hop = (from, to, order) =>
    arrow(centres.get(from.id), centres.get(to.id), radius + 4, {
      class: !isReached(to) && "lost",
      "data-key": token,
      "--order": order,
    });
  const isForwarded = relay.id !== self.id;
  const steps = [
    `${capitalized(self.name)} hashes the key, and finds its replicas in its own copy of the ring.`,
    isForwarded && `It sends the request straight to ${relay.name}, the leader.`,
    isLeaderUnknown && "It sends the request to the replica that leads them, which replicates a write to the others.",
    leader && !isForwarded && "It is the leader itself, so the request needs no hop.",
    reached.length > 0 &&
      !lacksMajority &&
      !isLeaderUnknown &&
      (isOrdered ? `The leader replicates a write to ${names}.` : `It sends a write to ${names} at once.`),
    lost.length > 0 && `${capitalized(namesOf(lost))} cannot be reached.`,
    lacksMajority && "A write fails, since the key has no leader without a majority of its replicas.",
  ];
  const involved = [self, relay, ...replicas].map((node) => node.id);
  const caption = (node) =>
    node.isTroubled ? node.words : node.id === leader?.id ? "leader" : node.is_self && "asked";
  return {
    layers: [
      picture.nodeDiscs({ isChosen: ({ id }) => involved.includes(id), caption }),
      isForwarded && hop(self, relay, 0),
      !isLeaderUnknown && others.map((node) => hop(relay, node, isForwarded ? 1 : 0)),
    ],
    caption: "The pointer marks the key's token. The node of that range holds the first copy.",
    steps: [
      h(
        "ol.steps",
        steps.filter(Boolean).map((text) => h("li", text)),
      ),
      oneHop?.microseconds > 0 &&
        h(
          "p.note",
          `One hop to ${nodeById(oneHop.node).name} and back just took ${microseconds(oneHop.microseconds)}.`,
        ),
    ],
  };
}

function chordWay(token, { chord, data: whole, body, error }, chosen, showHop) {
  const data = whole ?? (body?.route && body); // A route that breaks off comes with its error.
  if (!data) return { steps: errorBanner(error) };
  const identifier = chord.identifierOf(token);
  const visits = visitsOf(chord, identifier, data);
  const shown = Math.min(chosen, visits.length - 1); // The route may have become shorter.
  const hopButton = (_, index) =>
    h(
      "button.plain",
      { "aria-pressed": index === shown, onclick: () => showHop(index) },
      index ? `Hop ${index}` : "Start",
    );
  const hopColumns = [
    { title: "Step", cell: hopButton },
    { title: "Node", cell: (visit) => nodeLabel(nodeById(visit.id)) },
    { title: "Vnode", class: "number", cell: (visit) => visit.identifier },
    { title: "By finger", class: "number optional", cell: (visit) => visit.finger || "–" },
    { title: "Round trip", class: "number", cell: (visit) => microseconds(visit.microseconds || null) },
  ];
  const fingerColumns = [
    { title: "Finger", cell: ({ entry, last }) => (entry === last ? entry : `${entry}–${last}`) },
    { title: "Start", class: "number", cell: (finger) => finger.start },
    { title: "Successor", class: "number", cell: (finger) => finger.identifier },
    { title: "Node", cell: (finger) => nodeLabel(nodeById(finger.id)) },
  ];
  const at = visits[shown].identifier;
  const runs = Map.groupBy(chord.fingers(at), (finger) => finger.identifier);
  const fingers = [...runs.values()].map((run) => ({ ...run[0], last: run.at(-1).entry }));
  const isTaken = (finger) => finger.identifier === visits[shown + 1]?.identifier;
  return {
    layers: chord.drawRoute(visits, shown),
    caption:
      "Each hop takes the longest finger that does not pass the key. Thin lines are the chosen vnode's fingers.",
    steps: [
      h(
        "p",
        `The key's identifier is ${identifier} of ${chord.size}`,
        whole ? `, and it is found in ${plural(visits.length - 1, "hop")}.` : ".",
      ),
      errorBanner(error),
      table("Hops", hopColumns, visits, { rowClass: (visit) => visit === visits[shown] && "chosen" }),
      h("h3", `Finger table of vnode ${at}`),
      table("Fingers", fingerColumns, fingers, { rowClass: (finger) => isTaken(finger) && "chosen" }),
    ],
  };
}

// A node that routes by Chord reports the nodes that it asked, but not their vnodes.
function visitsOf(chord, identifier, { route, hops }) {
  if (route)
    return route.fingers.map((visit) => ({ ...visit, id: visit.node, identifier: BigInt(visit.identifier) }));
  return [{ node: ownNode().id }, ...hops].map((hop) => ({
    ...hop,
    ...chord.positionOf(hop.node, identifier),
  }));
}

function copiesCard({ data, error }) {
  if (!data || error) return error && card("Copies", h("p.note", errorText(error)));
  const tones = { current: "good", unreachable: "bad" };
  const states = data.replicas.map(({ node, state }) =>
    h("span", nodeLabel(nodeById(node)), " ", h("span.badge", { class: tones[state] ?? "warn" }, state)),
  );
  const versions = data.cells.flatMap((cell) => cell.versions.map((version) => ({ ...cell, ...version })));
  const columns = [
    { title: "Cell", class: "wraps", cell: ({ row, column }) => [row, column].filter(Boolean).join(" · ") },
    { title: "Value", class: "value", cell: (version) => version.value },
    { title: "Written", cell: (version) => version.written },
    { title: "Held by", class: "wraps", cell: ({ nodes }) => listed(nodes.map((id) => nodeById(id).name)) },
    {
      title: "Outcome",
      class: "wraps",
      cell: (version) => (version.is_winner ? [h("b", "Wins. "), version.reason] : "Loses."),
    },
  ];
  return card(
    "Copies",
    h("p", `${data.verdict} ${data.rule}`),
    h("p.labels", states),
    versions.length > 0 && table("Versions of each cell", columns, versions, { stacks: true }),
    data.is_cut && h("p.note", "Only the first rows are shown."),
  );
}
