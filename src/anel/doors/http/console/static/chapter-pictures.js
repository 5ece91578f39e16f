// The pictures of "The chapter": a ring of 32 identifiers, and a torus, flat and in space.

import { svg } from "./dom.js";
import { arrow, arrowhead, line, polar } from "./geometry.js";
import { disc } from "./ring-picture.js";

const IDENTIFIERS = 32;
const RADIUS = 180;
const DISC = 13;
const GRID_WIDTH = 400;
const TORUS = { major: 140, minor: 62, tilt: 0.95 };

/** Each node has its identifier, `node`, and perhaps `caption`, `is_down`, `successor`, `fingers`. */
export function figureRing(nodes, key) {
  const place = (identifier, radius = RADIUS) => polar(identifier / IDENTIFIERS, radius);
  const ticks = Array.from({ length: IDENTIFIERS }, (_, each) =>
    line(place(each, RADIUS - 3), place(each, RADIUS + 3)),
  );
  const arrows = nodes.flatMap(({ node, fingers = [], successor }) =>
    [...new Set([successor, ...fingers])]
      .filter((to) => to != null)
      .map((to) => arrow(place(node), place(to), DISC, { class: to !== successor && "finger" })),
  );
  const discs = nodes.map(({ node, caption, is_down: isDown }) => {
    const state = isDown ? { state: "dead", sign: "✕", tone: "bad" } : { state: "up" };
    const drawn = { ...state, name: `node ${node}`, mark: node, colour: caption ? "c0" : "grey" };
    const label = place(node, RADIUS + 36);
    return [disc(drawn, place(node), DISC), caption && svg("text.caption", label, caption)];
  });
  const pointer =
    key != null &&
    svg(
      "g.pointer",
      arrowhead(place(key, 0), place(key, RADIUS - 4)),
      svg("text.caption", place(key, RADIUS - 42), `key ${key}`),
    );
  return svg(
    "svg.ring.figure",
    {
      viewBox: "-245 -230 490 435",
      role: "img",
      "aria-label": `A ring of the nodes ${nodes.map(({ node }) => node).join(", ")}`,
    },
    svg("g.links", svg("circle", { r: RADIUS }), ticks),
    arrows,
    discs,
    pointer,
  );
}

/** `links` lists the neighbours of each node of a square grid, row by row. */
export function torusGrid(links) {
  const side = Math.sqrt(links.length);
  const pitch = GRID_WIDTH / side;
  const place = (column, row) => ({
    x: (column + 0.5) * pitch - GRID_WIDTH / 2,
    y: (row + 0.5) * pitch - GRID_WIDTH / 2,
  });
  const lines = edges(links).map(({ from, to, isRight }) => {
    const isWrapped = isRight && Math.abs(from.column - to.column) + Math.abs(from.row - to.row) > 1;
    if (!isWrapped)
      return line(place(from.column, from.row), place(to.column, to.row), { class: !isRight && "wrong" });
    // A link across the edge leaves the picture on one side, and comes back on the other.
    const stub = (one, other) =>
      line(
        place(one.column, one.row),
        place(
          one.column + Math.sign(one.column - other.column) / 2,
          one.row + Math.sign(one.row - other.row) / 2,
        ),
      );
    return [stub(from, to), stub(to, from)];
  });
  const dots = links.map((_, index) => dot(place(index % side, Math.floor(index / side)), 4));
  return svg(
    "svg.ring.mesh",
    { viewBox: "-210 -210 420 420", role: "img", "aria-label": "The links on a flat grid" },
    lines,
    dots,
  );
}

export function torusSolid(links) {
  const side = Math.sqrt(links.length);
  const place = ({ column, row }) => {
    const [around, through] = [(2 * Math.PI * (column + 0.25)) / side, (2 * Math.PI * row) / side];
    const distance = TORUS.major + TORUS.minor * Math.cos(through);
    const [depth, height] = [distance * Math.sin(around), TORUS.minor * Math.sin(through)];
    // How squarely the surface faces the viewer, from 0 to 1. What faces away is drawn faintly.
    const facing =
      Math.cos(through) * Math.sin(around) * Math.sin(TORUS.tilt) + Math.sin(through) * Math.cos(TORUS.tilt);
    return {
      x: distance * Math.cos(around),
      y: depth * Math.cos(TORUS.tilt) - height * Math.sin(TORUS.tilt),
      light: Math.max(0.12, Math.min(1, 0.5 + facing)),
    };
  };
  const lines = edges(links).map(({ from, to, isRight }) => {
    const ends = [place(from), place(to)];
    return line(...ends, { class: !isRight && "wrong", opacity: (ends[0].light + ends[1].light) / 2 });
  });
  const dots = links.map((_, index) => place(cell(index, side))).map((at) => dot(at, 3, at.light));
  return svg(
    "svg.ring.mesh",
    { viewBox: "-210 -210 420 420", role: "img", "aria-label": "The links on a torus" },
    lines,
    dots,
  );
}

/** Returns each link once. It is right if it joins next neighbours of the torus. */
function edges(links) {
  const side = Math.sqrt(links.length);
  const apart = (one, other) => Math.min(Math.abs(one - other), side - Math.abs(one - other));
  return links.flatMap((neighbours, index) =>
    neighbours
      .filter((other) => index < other || !links[other].includes(index))
      .map((other) => {
        const [from, to] = [cell(index, side), cell(other, side)];
        return { from, to, isRight: apart(from.column, to.column) + apart(from.row, to.row) === 1 };
      }),
  );
}

function cell(index, side) {
  return { column: index % side, row: Math.floor(index / side) };
}

function dot({ x, y }, radius, opacity = 1) {
  return svg("circle", { cx: x, cy: y, r: radius, opacity });
}
