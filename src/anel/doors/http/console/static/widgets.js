// The small parts that several pages share.

import { cluster, isAlone, namesOf, unheardNodes } from "./cluster.js";
import { h } from "./dom.js";
import { capitalized, percent, plural } from "./format.js";

const COPIES_NEEDED = { TWO: 2, THREE: 3 };

export function heading(title, subtitle, ...controls) {
  return h("header.heading", h("div", h("h1", title), h("p", subtitle)), controls);
}

/** Returns a titled box. `title` is text, or a list of the text and the controls beside it. */
export function card(title, ...content) {
  const [text, ...controls] = [title].flat();
  return h("section.card", h("header", h("h2", text), controls), content);
}

export function errorBanner(message) {
  return message && h("p.banner.bad", { role: "alert" }, errorText(message));
}

/** Returns an error as the start of a sentence. It may quote users' text anywhere, so no character changes. */
export function errorText(message) {
  return /^\p{Ll}/u.test(message) ? `Error: ${message}` : message;
}

/** Like `errorBanner`, for a request that may have changed data all the same. */
export function unknownOutcomeBanner(reason) {
  const warning = "The outcome is unknown: a change may or may not have been made. Check the data before you try again.";
  return h("p.banner.warn", { role: "alert" }, `${warning}\n${errorText(reason)}`);
}

export function empty(...content) {
  return h("p.empty", content);
}

/** Returns Anel's own advice with its `commands` set as code. It is not for errors, which quote users' text. */
export function withCode(text) {
  return text.split("`").map((part, index) => (index % 2 ? h("code", part) : part));
}

/** Returns a row of buttons of which one is pressed. `options` maps values to labels. */
export function choice(label, options, chosen, choose) {
  const buttons = Object.entries(options).map(([value, text]) =>
    h("button", { type: "button", "aria-pressed": value === chosen, onclick: () => choose(value) }, text),
  );
  return h("div.choice", { role: "group", "aria-label": label }, buttons);
}

/** Returns a form's `onsubmit`, which passes the fields to `submit` and stays on the page. */
export function onSubmit(submit) {
  return (event) => {
    event.preventDefault();
    submit(new FormData(event.currentTarget));
  };
}

/** Returns a node's share of the ring, as `anel status` does: Redis in one Raft group does not follow it. */
export function nodeShare(node) {
  const isApart = cluster.status.redis?.keeps_one_group && !cluster.nodes.every((each) => each.redis_share);
  return percent(node.share) + (isApart && node.redis_share ? "\u00a0+\u00a0Redis" : "");
}

/** Returns a list of [name, value] pairs, without those that have no value. */
export function facts(pairs) {
  const known = pairs.filter(([, value]) => value);
  return h(
    "dl.facts",
    known.map(([name, value]) => h("div", h("dt", name), h("dd", value))),
  );
}

/**
 * Returns a table. A column has a `title`, a `cell` function from row to content, and perhaps a
 * `class`. With `stacks`, each row becomes a block on a narrow screen; otherwise it scrolls.
 * `headerBefore` may give a row a header, which begins a group of rows.
 */
export function table(label, columns, rows, { stacks = false, rowClass = () => "", headerBefore } = {}) {
  const head = columns.map((column) => h("th", { scope: "col", class: column.class }, column.title));
  const cells = (row, index) =>
    columns.map((column) =>
      h("td", { class: column.class, "data-title": column.title }, column.cell(row, index)),
    );
  const header = (content) => content && h("tr.group", h("th", { colspan: columns.length }, content));
  const body = rows.map((row, index) => [
    header(headerBefore?.(row)),
    h("tr", { class: rowClass(row) }, cells(row, index)),
  ]);
  return h(
    "div.scroll",
    { role: "region", "aria-label": label, tabindex: 0 },
    h("table", { class: stacks && "stacks" }, h("thead", h("tr", head)), h("tbody", body)),
  );
}

export function nodeLabel(node) {
  return h("span.node", { class: node.colour }, node.name);
}

export function stateBadge({ state, sign, tone, words = state }) {
  return h("span.badge", { class: tone }, h("span", { "aria-hidden": true }, sign), words);
}

/** Returns what replicas lack, and the next step unless the verdict's banner shows it. */
export function replicationCard(lackingWrites, ...more) {
  const { behind, healing, health, next_step: nextStep } = cluster.status;
  const lines = [...behind];
  if (lackingWrites) lines.unshift(`replicas lack at least ${plural(lackingWrites, "write")}`);
  const items = lines.map((line) => h("li", withCode(`${capitalized(line)}.`)));
  return card(
    "Replication",
    lines.length
      ? h("ul.lines.bounded", { tabindex: 0, "aria-label": "What replicas lack" }, items)
      : isAlone()
        ? h("p", "This node has the only copy.")
        : unheardNodes().length
          ? h("p", "The nodes that answer know of no write that a replica lacks.")
          : h("p.good", "✓ All writes are fully replicated."),
    (healing.forecast?.notes ?? []).map((line) => h("p.note", withCode(`${capitalized(line)}.`))),
    nextStep && health.state === "well" && h("p.note", "Next: ", withCode(nextStep)),
    more,
  );
}

/** Returns the requests that work now. Keyspaces that fare alike share a row. A lone node shows only trouble. */
export function levelsCard() {
  const { keyspaces } = cluster.status;
  if (isAlone() && !keyspaces.some(isHindered)) return null;
  const unnoticed = unheardNodes().filter((node) => node.isTroubled && ["up", "suspect"].includes(node.seen_as));
  if (unnoticed.length) {
    return card("What works now", h("p", `That is not known while the other nodes still count on ${namesOf(unnoticed)}.`));
  }
  const cutOff = cluster.nodes.filter((node) => node.is_cut_off);
  const groups = Map.groupBy(keyspaces, (each) => JSON.stringify([each.replication, each.levels, each.needs_majority, each.works]));
  // The clients of Redis and the like choose no consistency level.
  const withoutLevels = [...groups.values()].filter(([keyspace]) => keyspace.needs_majority);
  const withLevels = [...groups.values()].filter(([keyspace]) => !keyspace.needs_majority);
  const columns = [
    { title: "Keyspaces", class: "wraps", cell: (group) => group.map((each) => each.name).join(", ") },
    { title: "Copies", cell: ([keyspace]) => keyspace.replication },
  ];
  const requests = { title: "Requests", class: "wraps", cell: ([keyspace]) => requestsThatWork(keyspace) };
  const levels = Object.keys(keyspaces[0]?.levels ?? {}).map((level) => ({
    title: level,
    class: "wraps",
    cell: ([keyspace]) =>
      applies(keyspace, level) ? availability(keyspace.levels[level], keyspace.full_share) : h("span.note", "too few copies"),
  }));
  return card(
    ["What works now", cutOff.length > 0 && h("span.note", `except through ${namesOf(cutOff)}`)],
    withoutLevels.length > 0 && table("Requests by keyspace", [...columns, requests], withoutLevels, { stacks: true }),
    withLevels.length > 0 && table("Levels by keyspace", [...columns, ...levels], withLevels, { stacks: true }),
  );
}

function applies(keyspace, level) {
  return keyspace.replication >= (COPIES_NEEDED[level] ?? 0);
}

function isHindered(keyspace) {
  return keyspace.full_share > 0 || Object.entries(keyspace.levels).some(([level, part]) => part < 1 && applies(keyspace, level));
}

function requestsThatWork(keyspace) {
  if (keyspace.levels.QUORUM >= 1 && !keyspace.full_share) return h("span.good", `✓\u00a0${keyspace.works}`);
  return h("span", { class: keyspace.levels.QUORUM > 0 ? "warn" : "bad" }, keyspace.works);
}

function availability(part, fullShare) {
  if (part >= 1 && fullShare > 0) {
    return h("span.warn", fullShare >= 1 ? "no new data" : `no new data for ${percent(fullShare)} of keys`);
  }
  if (part >= 1) return h("span.good", "✓\u00a0works");
  return part > 0
    ? h("span.warn", `${percent(Math.floor(part * 1000) / 1000)} of keys`)
    : h("span.bad", "✕\u00a0fails");
}
