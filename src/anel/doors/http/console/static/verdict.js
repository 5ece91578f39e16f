// The verdict on the ring's health, at the top of every page. It is that of `anel status`; this only shows it.

import { cluster, isAlone } from "./cluster.js";
import { h } from "./dom.js";
import { capitalized, duration, plural } from "./format.js";
import { stateBadge, withCode } from "./widgets.js";

const LOOKS = {
  well: { sign: "●", tone: "good" },
  "at risk": { sign: "▲", tone: "warn" },
  failing: { sign: "✕", tone: "bad" },
};

/** Returns the verdict in a word, for the header. A user's failing function is not the ring's fault. */
export function healthBadges() {
  if (cluster.error) return stateBadge({ sign: "?", tone: "warn", state: "no answer" });
  const { nodes, failingFunctions, status } = cluster;
  const up = nodes.filter((node) => node.state === "up").length;
  const out = nodes.filter((node) => node.is_out).length;
  const cutOff = nodes.filter((node) => node.is_cut_off).length;
  const functions = failingFunctions.length ? `, ${plural(failingFunctions.length, "function")} failing` : "";
  const state = `${capitalized(status.health.state)}: ${up} of ${nodes.length} up${out ? `, ${out} out` : ""}${cutOff ? `, ${cutOff} cut off` : ""}${functions}`;
  return stateBadge({ ...LOOKS[status.health.state], state });
}

// A step is a sentence, or begins with a bare command, which must be shown as it is typed.
function advice(step) {
  const [, command, rest] = step.match(/^(anel [^;]*)(.*)/s) ?? [];
  return command ? [h("code", command), rest] : withCode(`${capitalized(step)}.`);
}

/** Returns what is wrong, why, and what to do next in three lines, which unfold; in a ring that is well, only notes. */
export function verdictBanner() {
  if (cluster.error) return null;
  const { health, healing, purge, next_step: nextStep } = cluster.status;
  const sentence = (text) => h("p", withCode(`${capitalized(text)}.`));
  if (health.state === "well") return healing.notes.length ? h("div.note", healing.notes.map(sentence)) : null;
  const since = health.since_seconds > 1 && h("span.note", ` for ${duration(health.since_seconds)}`);
  const pages = [...new Set(health.causes.map((cause) => cause.page).filter(Boolean))];
  const firstCause = health.causes.slice(0, 1).map((cause) => cause.text);
  // The effect may end with the first cause, which the banner shows anyway.
  const effect = health.effect.replace(`, but ${firstCause[0]?.split(": ")[0]}`, "");
  const gist = [...firstCause, effect];
  const line = (title, content) => h("div", h("dt", title), h("dd", content));
  return h(
    "details.banner.verdict",
    { class: LOOKS[health.state].tone },
    h(
      "summary",
      h("span.title", h("b", `The ${isAlone() ? "node" : "ring"} is ${health.state}`), since),
      h("span.brief", gist.map((text) => withCode(`${capitalized(text)}. `))),
      h("span.brief", h("strong", "Next: "), advice(nextStep.split(/\.\s/)[0])),
    ),
    h(
      "dl",
      line(health.state === "failing" ? "What fails" : "The risk", sentence(effect)),
      line("Why", health.causes.map((cause) => sentence(cause.text))),
      line("Next step", h("p", advice(nextStep))),
      healing.notes.length > 0 && line("Healing", healing.notes.map(sentence)),
      purge.notes.length > 0 && line("Deleted data", purge.notes.map(sentence)),
      pages.length > 0 && line("Manual", pages.map((page) => h("p", h("code", page)))),
    ),
  );
}
