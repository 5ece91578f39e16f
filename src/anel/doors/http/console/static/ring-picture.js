// The ring as a picture: a band of token ranges, and inside it the nodes that own them.
// A state is shown by a sign, a word and hatching, never by colour alone.

import { cluster, nodeById } from "./cluster.js";
import { svg } from "./dom.js";
import { plural } from "./format.js";
import { arrowhead, bandPath, line, polar, xy } from "./geometry.js";

export const BAND_INNER = 178;
const BAND_OUTER = 204;
const SEAM_TURNS = 0.0012;
const DIGIT_TURNS = 0.011; // An arc needs this much room for each digit of its node's number.
const BAND_DIGITS_MAX = 3; // A longer name is wider than the band, so the colour must do.
const CIRCLE_NODES_MAX = 10; // More nodes are laid out in a grid.
const GRID_WIDTH = 244;

export function turnOfToken(token) {
  return Number(token + 2n ** 63n) / 2 ** 64;
}

/** Returns the picture. `label` describes it to those who cannot see it. */
export function ringPicture(label, ...layers) {
  const hatch = svg(
    "pattern",
    { id: "hatch", width: 5, height: 5, patternUnits: "userSpaceOnUse", patternTransform: "rotate(45)" },
    svg("rect", { width: 1.6, height: 5 }),
  );
  return svg("svg.ring", { viewBox: "-222 -222 444 444", role: "img", "aria-label": label }, hatch, layers);
}

export function describeRing() {
  const trouble = cluster.nodes.filter((node) => node.isTroubled);
  return [
    `A ring of ${plural(cluster.nodes.length, "node")} and ${plural(cluster.vnodes.length, "token range")}`,
    ...trouble.map((node) => `${node.name} is ${node.words}`),
  ].join("; ");
}

/** Returns one arc for each vnode. With `isChosen(vnode)`, all the others fade. */
export function band(isChosen) {
  const { vnodes } = cluster;
  const nodes = new Map(cluster.nodes.map((node) => [node.id, node]));
  const arcs = vnodes.map((vnode, index) => {
    const node = nodes.get(vnode.id) ?? nodeById(vnode.id);
    const end = turnOfToken(vnode.token);
    const start = turnOfToken(vnodes.at(index - 1).token) - (index ? 0 : 1);
    const seam = Math.min(SEAM_TURNS, (end - start) / 12);
    const middle = polar((start + end) / 2, (BAND_INNER + BAND_OUTER) / 2);
    const hasRoom = node.mark.length <= BAND_DIGITS_MAX && end - start > DIGIT_TURNS * node.mark.length;
    const emphasis = isChosen && (isChosen(vnode) ? "chosen" : "faded");
    return svg(
      "g.arc",
      { class: [node.colour, node.state, emphasis] },
      svg("path", { d: bandPath(start + seam, end - seam, BAND_INNER, BAND_OUTER) }),
      hasRoom && svg("text", middle, node.mark),
    );
  });
  return svg("g", arcs);
}

/** Returns the radius of a node's disc, and the centre of each by node id. */
export function nodeLayout() {
  const { nodes } = cluster;
  const count = nodes.length;
  if (count <= CIRCLE_NODES_MAX) {
    const distance = count === 1 ? 0 : count <= 4 ? 98 : 122;
    const centres = nodes.map((node, place) => [node.id, polar(place / count, distance)]);
    return { radius: count <= 6 ? 28 : 21, centres: new Map(centres), isGrid: false };
  }
  const columns = Math.ceil(Math.sqrt(count));
  const rows = Math.ceil(count / columns);
  const pitch = GRID_WIDTH / columns;
  const centres = nodes.map((node, place) => [
    node.id,
    {
      x: ((place % columns) - (columns - 1) / 2) * pitch,
      y: (Math.floor(place / columns) - (rows - 1) / 2) * pitch,
    },
  ]);
  return { radius: Math.min(21, pitch * 0.42), centres: new Map(centres), isGrid: true };
}

/** Returns whether a third node carries the link between two nodes, in either direction. */
export function isRelayed(one, other) {
  return Boolean(one.relayed?.[other.id] || other.relayed?.[one.id]);
}

function linkClass(...ends) {
  const isCut = ends.some((node) => node.state === "dead") || ends[0].is_cut_off !== ends[1].is_cut_off;
  return isCut ? "cut" : isRelayed(...ends) && "relayed";
}

/** Returns the links between all nodes of a small ring; `classOf(one, other)` styles each. */
export function links(classOf = linkClass) {
  const { centres, isGrid } = nodeLayout();
  const nodes = isGrid ? [] : cluster.nodes;
  const lines = nodes.flatMap((one, place) =>
    nodes
      .slice(place + 1)
      .map((other) => line(centres.get(one.id), centres.get(other.id), { class: classOf(one, other) })),
  );
  return svg("g.links", lines);
}

/** Returns a disc for each node, with its `caption(node)` below where there is room. */
export function nodeDiscs({ isChosen, choose, caption = (node) => node.isTroubled && node.words } = {}) {
  const { radius, centres, isGrid } = nodeLayout();
  const discs = cluster.nodes.map((node) =>
    disc(node, centres.get(node.id), radius, {
      caption: !isGrid && caption(node),
      emphasis: isChosen && (isChosen(node) ? "chosen" : "faded"),
      onclick: choose && (() => choose(node)),
    }),
  );
  return svg("g", discs);
}

export function disc(node, centre, radius, { caption, emphasis, onclick } = {}) {
  const corner = radius * 0.76;
  const sign = svg(
    "g.sign",
    { class: node.tone, transform: `translate(${corner} ${-corner})` },
    svg("circle", { r: Math.max(6.5, radius * 0.38) }),
    svg("text", { "font-size": Math.max(9, radius * 0.5) }, node.sign),
  );
  const classes = [node.colour, node.state, emphasis, onclick && "clickable"];
  return svg(
    "g.disc",
    { class: classes, transform: `translate(${xy(centre)})`, onclick },
    svg("title", `${node.name}: ${node.words}`),
    svg("circle", { r: radius }),
    svg("text", { "font-size": Math.min(radius, 7 + radius / 2, (3 * radius) / node.mark.length) }, node.mark),
    node.isTroubled && sign,
    caption && svg("text.caption", { y: centre.y < -1 ? -radius - 13 : radius + 13 }, caption),
  );
}

/** Returns a pointer at a key's place on the band. */
export function keyPointer(turn) {
  const tip = polar(turn, BAND_OUTER + 2);
  return svg("g.pointer", line(polar(turn, BAND_INNER), tip), arrowhead(polar(turn, 300), tip));
}
