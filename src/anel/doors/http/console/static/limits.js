// The card "Size limits" of the overview: the databases and buckets that are nearest to theirs.

import { h } from "./dom.js";
import { bytes, capitalized, percent } from "./format.js";
import { card, table } from "./widgets.js";

const PAUSE_MS = 5000;
const SHOWN_MAX = 10;

const COLUMNS = [
  { title: "Name", cell: (limit) => `${capitalized(limit.kind)} ${limit.name}` },
  { title: "Used", class: "number", cell: (limit) => bytes(limit.used_bytes) },
  { title: "Limit", class: "number", cell: (limit) => bytes(limit.limit_bytes) },
  { title: "Share", class: "number", cell: (limit) => percent(limit.used_bytes / limit.limit_bytes) },
  { title: "At the limit", cell: atLimit },
];

export function limitsView(page) {
  const answer = page.poll("/limits", {}, PAUSE_MS, { isAwaited: false });
  return () => {
    const limits = answer.data ?? [];
    if (limits.length === 0) return null;
    const note = limits.length > SHOWN_MAX && h("span.note", `the fullest ${SHOWN_MAX} of ${limits.length}`);
    return card(["Size limits", note], table("Size limits", COLUMNS, limits.slice(0, SHOWN_MAX), { stacks: true }));
  };
}

function atLimit(limit) {
  const action = limit.policy === "noeviction" ? "Refuses to grow" : `Evicts (${limit.policy})`;
  return [action, limit.is_near && [" ", h("span.badge.warn", "near its limit")]];
}
