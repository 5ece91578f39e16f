// Points, arcs and arrows of the ring pictures. A "turn" is an angle from 0 at the top,
// clockwise, to 1. The centre is at the origin.

import { svg } from "./dom.js";

const ARROWHEAD = 9;

export function polar(turn, radius) {
  const angle = 2 * Math.PI * turn;
  return { x: radius * Math.sin(angle), y: -radius * Math.cos(angle) };
}

/** Returns the path of the part of a ring between two turns and two radii. */
export function bandPath(start, end, inner, outer) {
  const isLarge = Number(end - start > 0.5);
  return [
    `M${xy(polar(start, outer))}A${outer} ${outer} 0 ${isLarge} 1 ${xy(polar(end, outer))}`,
    `L${xy(polar(end, inner))}A${inner} ${inner} 0 ${isLarge} 0 ${xy(polar(start, inner))}Z`,
  ].join("");
}

export function line(from, to, attributes = {}) {
  return svg("path", { d: `M${xy(from)}L${xy(to)}`, ...attributes });
}

/** Returns a straight arrow that keeps `gap` away from both ends. */
export function arrow(from, to, gap, attributes = {}) {
  const [start, tip] = [towards(from, to, gap), towards(to, from, gap)];
  return svg("g.arrow", attributes, line(start, towards(tip, from, ARROWHEAD / 2)), arrowhead(from, tip));
}

/** Returns a triangle whose tip is at `tip`, pointing away from `from`. */
export function arrowhead(from, tip) {
  const base = towards(tip, from, ARROWHEAD);
  const [dx, dy] = [(tip.y - base.y) / 2, (base.x - tip.x) / 2];
  const corners = [tip, { x: base.x + dx, y: base.y + dy }, { x: base.x - dx, y: base.y - dy }];
  return svg("polygon", { points: corners.map(xy).join(" ") });
}

function towards(from, to, distance) {
  const part = distance / Math.hypot(to.x - from.x, to.y - from.y);
  return { x: from.x + (to.x - from.x) * part, y: from.y + (to.y - from.y) * part };
}

export function xy({ x, y }) {
  return `${x.toFixed(1)} ${y.toFixed(1)}`;
}
