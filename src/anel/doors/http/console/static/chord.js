// The ring as Chord sees it: identifiers, finger tables, and the picture of a lookup.
// Stoica et al., "Chord" (SIGCOMM 2001), section 4. Identifiers are BigInts.

import { cluster, nodeById } from "./cluster.js";
import { svg } from "./dom.js";
import { arrow, line, polar } from "./geometry.js";
import { BAND_INNER, disc } from "./ring-picture.js";

const DISC = 14;
const DISC_DISTANCE = 128;
const DISC_GAP_TURNS = 0.062;

export class ChordRing {
  /** Uses as few bits as tell all vnodes apart, which keeps identifiers and tables short. */
  constructor() {
    const ends = cluster.vnodes.map(({ token }) => token + 2n ** 63n + 1n);
    this.bits = 1;
    while (ends.some((end) => end % 2n ** BigInt(64 - this.bits))) this.bits += 1;
    this.size = 2n ** BigInt(this.bits);
    this.positions = cluster.vnodes.map(({ token, id }) => ({ identifier: this.identifierOf(token), id }));
  }

  identifierOf(token) {
    return (token + 2n ** 63n) >> BigInt(64 - this.bits);
  }

  /** A vnode stands at the end of its identifier's arc. */
  turnOf(identifier) {
    return Number(identifier + 1n) / Number(this.size);
  }

  successor(identifier) {
    return this.positions.find((position) => position.identifier >= identifier) ?? this.positions[0];
  }

  /** Returns the node's vnode that owns an identifier, or else its last one before it. Its lookups start there. */
  positionOf(id, identifier) {
    const owner = this.successor(identifier);
    const own = this.positions.filter((position) => position.id === id);
    return owner.id === id ? owner : (own.findLast((each) => each.identifier < identifier) ?? own.at(-1));
  }

  fingers(identifier) {
    return Array.from({ length: this.bits }, (_, power) => {
      const start = (identifier + 2n ** BigInt(power)) % this.size;
      return { entry: power + 1, start, ...this.successor(start) };
    });
  }

  /** Draws the hops between the visited vnodes, and the fingers of the one that is `shown`. */
  drawRoute(visits, shown) {
    const turns = visits.map((visit) => this.turnOf(visit.identifier));
    const centres = spreadOut(turns).map((turn) => polar(turn, DISC_DISTANCE));
    const fingers = new Set(this.fingers(visits[shown].identifier).map((finger) => finger.identifier));
    const fingerLines = [...fingers].map((finger) => {
      const end = polar(this.turnOf(finger), BAND_INNER);
      return [line(centres[shown], end), svg("circle", { cx: end.x, cy: end.y, r: 3 })];
    });
    return svg(
      "g",
      { "data-key": turns.join() },
      svg("g.fingers", fingerLines),
      turns.map((turn, index) => line(centres[index], polar(turn, BAND_INNER), { class: "spoke" })),
      centres.slice(1).map((centre, index) => arrow(centres[index], centre, DISC + 2, { "--order": index })),
      visits.map((visit, index) =>
        disc(nodeById(visit.id), centres[index], DISC, { emphasis: index === shown && "chosen" }),
      ),
    );
  }
}

// The last hops are too short to see, so discs that are too close push each other apart.
function spreadOut(turns) {
  const gap = Math.min(DISC_GAP_TURNS, 1 / turns.length);
  const spread = turns.map((turn) => turns[0] + ((turn - turns[0] + 1) % 1));
  for (let round = 0; round < 50; round += 1) {
    spread.forEach((turn, index) => {
      const next = (index + 1) % spread.length;
      const overlap = Math.max(0, gap - (spread[next] + (next ? 0 : 1) - turn));
      spread[index] -= overlap / 2;
      spread[next] += overlap / 2;
    });
  }
  return spread;
}
