// The page "The chapter": recorded runs of the simulation, stepped through forward and back.
// `tools/record_chapter.py` writes chapter.json.

import { figureRing, torusGrid, torusSolid } from "./chapter-pictures.js";
import { h } from "./dom.js";
import { capitalized } from "./format.js";
import { sequenceDiagram } from "./sequence.js";
import { card, choice, errorBanner, heading, table } from "./widgets.js";

const ARROW_KEYS = { ArrowLeft: -1, ArrowRight: 1 };

let recording = null; // Loaded once, for every step has an address of its own.

export function open(page) {
  if (!recording?.data) recording = page.load("/console/chapter.json");
  return () => {
    const title = heading(
      "The chapter",
      "The sequences of a lecture on peer-to-peer systems, recorded from Anel's simulation.",
    );
    const stories = recording.data;
    if (!stories) return [title, errorBanner(recording.error)];
    const story = stories.find(({ name }) => name === page.parameters.get("story")) ?? stories[0];
    const asked = Number(page.parameters.get("step")) - 1;
    const at = story.steps[asked] ? asked : 0;
    const step = story.steps[at];
    const titles = Object.fromEntries(stories.map((each) => [each.name, each.title]));
    const scene = step.copies ? replicationScene : step.tables ? joinScene : torusScene;
    return [
      title,
      choice("Sequence", titles, story.name, (name) => page.go({ story: name, step: null })),
      stepper(story.steps, at, (index) => story.steps[index] && page.go({ step: index + 1 })),
      scene(story.steps, at),
    ];
  };
}

function stepper(steps, at, goTo) {
  const { title, text, outcome = [] } = steps[at];
  const move = (label, by, kind) =>
    h("button", { class: kind, "aria-disabled": !steps[at + by], onclick: () => goTo(at + by) }, label);
  const onkeydown = ({ key }) => key in ARROW_KEYS && goTo(at + ARROW_KEYS[key]);
  return h(
    "section.card.stepper",
    h(
      "div",
      { role: "status" },
      h("h2", title),
      h("p", text),
      h(
        "ul.outcome",
        outcome.map((line) => h("li", capitalized(line))),
      ),
    ),
    h(
      "div.buttons",
      { onkeydown },
      move("Back", -1),
      h("span.note", `Step ${at + 1} of ${steps.length}`),
      move("Next", 1, "primary"),
    ),
  );
}

/** Returns the messages of `shown` steps, of which the last is the present one. */
function messagesCard(steps, shown) {
  const names = new Set(
    steps.flatMap((step) => step.messages).flatMap((message) => [message.from, message.to]),
  );
  const lanes = new Map([...names].map((name) => [name, { name, label: name }]));
  const messages = shown.flatMap((step) =>
    step.messages.map((message) => ({ ...message, isPast: step !== shown.at(-1) })),
  );
  return card("Messages", sequenceDiagram(lanes, messages));
}

function replicationScene(steps, at) {
  const [titles, ...copies] = steps[at].copies;
  const columns = titles.map((title, place) => ({
    title: capitalized(title),
    class: "wraps",
    cell: (copy) => copy[place],
  }));
  const nodes = steps[at].nodes.map((node) => ({ ...node, caption: node.value && `holds ${node.value}` }));
  return h(
    "div.columns.even",
    card("Ring", figureRing(nodes, steps[at].key)),
    h(
      "div.stack",
      card("Copies", table("What each copy holds", columns, copies, { stacks: true })),
      messagesCard(steps, steps.slice(Math.max(0, at - 1), at + 1)),
    ),
  );
}

function joinScene(steps, at) {
  const { tables, newcomer } = steps[at];
  const marked = (row, name, text) =>
    row.stale.includes(name) ? h("mark", text, h("span.unseen", " (stale)")) : text;
  const fingers = (row) => row.fingers.map((finger, place) => [marked(row, place + 1, finger ?? "?"), " "]);
  const columns = [
    { title: "Node", cell: (row) => h("b", row.node) },
    { title: "Pred.", cell: (row) => marked(row, "predecessor", row.predecessor ?? "?") },
    { title: "Successors", cell: (row) => marked(row, "successors", row.successors.join(" ") || "?") },
    { title: "Fingers", cell: fingers },
    { title: "Keys", cell: (row) => row.keys.join("–") },
  ];
  const nodes = tables.map((row) => ({
    node: row.node,
    successor: row.successors[0],
    fingers: row.node === newcomer ? row.fingers : [],
    caption: row.node === newcomer && "new",
  }));
  const rowClass = (row) => row.node === newcomer && "chosen";
  return h(
    "div.columns.even",
    card(["Ring", h("span.note", "Solid: successors. Dashed: new fingers.")], figureRing(nodes)),
    card(
      ["Tables", h("span.note", h("mark", "Marked"), " entries are stale.")],
      table("Routing tables", columns, tables, { stacks: true, rowClass }),
    ),
    steps[at].messages.length > 0 && h("div.across", messagesCard(steps, [steps[at]])),
  );
}

function torusScene(steps, at) {
  const { links } = steps[at];
  return h(
    "div.columns.even",
    card(["On the grid", h("span.note", "Dashed links are wrong.")], torusGrid(links)),
    card("With opposite edges joined", torusSolid(links)),
  );
}
