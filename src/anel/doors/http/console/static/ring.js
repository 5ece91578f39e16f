// The page "Ring": who owns which tokens, and the form that looks up a key.

import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { lookupView } from "./lookup.js";
import * as picture from "./ring-picture.js";
import { card, heading, nodeLabel, nodeShare, onSubmit, stateBadge, table } from "./widgets.js";

const DATABASES = 16;

export function open(page) {
  const key = page.parameters.getAll("key");
  const tableName = page.parameters.get("table") ?? "redis";
  const database = page.parameters.get("database");
  const asked = { table: tableName, key: tableName === "redis" ? key.map(hexOf) : key, database };
  const view = key.length ? lookupView(page, asked) : ownersView(page);
  return () => {
    const { drawing, caption, side, below } = view();
    const size = `${plural(cluster.vnodes.length, "token range")} on ${plural(cluster.nodes.length, "node")}`;
    return [
      heading("Ring", `${size}. Tokens start at the top and grow clockwise.`),
      h(
        "div.columns.even",
        h("figure.card.sticky", drawing, h("figcaption", caption)),
        h("div.stack", lookupForm(page, tableName, key, database), side),
      ),
      below,
    ];
  };
}

// The routes read a key that starts with 0x as hexadecimal. Here it is text with \xNN for a byte, as on Data.
function hexOf(text) {
  const utf8 = (part) => [...new TextEncoder().encode(part)].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const parts = text.split(/\\x([0-9a-fA-F]{2})/);
  return `0x${parts.map((part, place) => (place % 2 ? part : utf8(part))).join("")}`;
}

function lookupForm(page, tableName, key, database) {
  const chosen = database && database !== "0" ? `redis ${database}` : tableName;
  const option = (value, label = value) => h("option", { value, selected: value === chosen }, label);
  const optionsOf = (isOwn) =>
    cluster.status.keyspaces
      .filter(({ name, is_own: own }) => name !== "redis" && own === isOwn)
      .flatMap(({ name, tables }) => tables.map((each) => option(`${name}.${each}`)));
  const own = optionsOf(true);
  const databases = Array.from({ length: DATABASES - 1 }, (_, at) => option(`redis ${at + 1}`, `Redis, database ${at + 1}`));
  const options = [
    option("redis", "Redis, database 0"),
    optionsOf(false),
    h("optgroup", { label: "Redis's other databases" }, databases),
    own.length > 0 && h("optgroup", { label: "Anel's own" }, own),
  ];
  const submit = (form) => {
    const [table, number] = form.get("table").split(" ");
    page.go({ table, database: number, key: form.get("key") });
  };
  const value = key.join(" | ");
  const input = { name: "key", value, required: true, placeholder: "user:1", autocomplete: "off" };
  return card(
    "Where is a key?",
    h(
      "form.fields",
      { onsubmit: onSubmit(submit) },
      h("label.grows", "Key", h("input", { ...input, spellcheck: "false" })),
      h("label", "In", h("select", { name: "table", "data-key": chosen }, options)),
      h("button.primary", "Look up"),
    ),
    !key.length && h("p.note", "Write a compound key as ", h("code", "Lisboa, 2026"), ", and a byte of a Redis key as ", h("code", "\\xff"), "."),
  );
}

// Without a key: the nodes, of which one can be chosen to see its ranges.
function ownersView(page) {
  let chosen = null;
  const choose = (node) => page.change(() => (chosen = node.id === chosen ? null : node.id));
  const toggle = (node) =>
    h("button.plain", { "aria-pressed": node.id === chosen, onclick: () => choose(node) }, nodeLabel(node));
  const columns = [
    { title: "Node", cell: toggle },
    { title: "State", cell: stateBadge },
    { title: "Rack", class: "optional", cell: (node) => `${node.datacenter} / ${node.rack}` },
    { title: "Vnodes", class: "number", cell: (node) => node.tokens },
    { title: "Share", class: "number", cell: nodeShare },
  ];
  return () => {
    const isChosen = chosen && (({ id }) => id === chosen);
    const layers = [picture.band(isChosen), picture.links(), picture.nodeDiscs({ isChosen, choose })];
    const rowClass = (node) => node.id === chosen && "chosen";
    return {
      drawing: picture.ringPicture(picture.describeRing(), layers),
      caption: "Each arc is the range of one vnode. Choose a node to see its ranges.",
      side: card("Owners", table("Nodes and their shares", columns, cluster.nodes, { rowClass })),
    };
  };
}
