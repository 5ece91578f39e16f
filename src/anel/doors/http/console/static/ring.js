// The page "Ring": who owns which tokens, and the form that looks up a key.

import { cluster } from "./cluster.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { lookupView } from "./lookup.js";
import * as picture from "./ring-picture.js";
import { card, heading, nodeLabel, nodeShare, onSubmit, stateBadge, table } from "./widgets.js";

export function open(page) {
  const key = page.parameters.getAll("key");
  const tableName = page.parameters.get("table") ?? "redis";
  const view = key.length ? lookupView(page, { table: tableName, key }) : ownersView(page);
  return () => {
    const { drawing, caption, side, below } = view();
    const size = `${plural(cluster.vnodes.length, "token range")} on ${plural(cluster.nodes.length, "node")}`;
    return [
      heading("Ring", `${size}. Tokens start at the top and grow clockwise.`),
      h(
        "div.columns.even",
        h("figure.card.sticky", drawing, h("figcaption", caption)),
        h("div.stack", lookupForm(page, tableName, key), side),
      ),
      below,
    ];
  };
}

function lookupForm(page, tableName, key) {
  const option = (name) =>
    h("option", { value: name, selected: name === tableName }, name === "redis" ? "Redis keys" : name);
  const optionsOf = (isOwn) =>
    cluster.status.keyspaces
      .filter(({ name, is_own: own }) => name !== "redis" && own === isOwn)
      .flatMap(({ name, tables }) => tables.map((each) => option(`${name}.${each}`)));
  const own = optionsOf(true);
  const options = [option("redis"), optionsOf(false), own.length > 0 && h("optgroup", { label: "Anel's own" }, own)];
  const submit = (form) => {
    const [table, text] = [form.get("table"), form.get("key")];
    page.go({ table, key: table === "redis" ? text : text.split(" | ") });
  };
  const value = key.join(" | ");
  const input = { name: "key", value, required: true, placeholder: "user:1", autocomplete: "off" };
  return card(
    "Where is a key?",
    h(
      "form.fields",
      { onsubmit: onSubmit(submit) },
      h("label.grows", "Key", h("input", { ...input, spellcheck: "false" })),
      h("label", "In", h("select", { name: "table", "data-key": tableName }, options)),
      h("button.primary", "Look up"),
    ),
    !key.length && h("p.note", "Separate the columns of a compound key: ", h("code", "Lisboa | 2026"), "."),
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
