// The buttons and dialogs of the actions that a page of /data declares.

import { newRequestId, post } from "./api.js";
import { h, patch } from "./dom.js";
import { number, plural } from "./format.js";
import { rowName } from "./rows.js";
import { errorBanner, errorText, unknownOutcomeBanner, withCode } from "./widgets.js";

const READ_ONLY =
  "Editing is off. To turn it on, start with `anel up --console-writes`, or set `console.allow_writes = true` " +
  "(in a container, `ANEL_CONSOLE_ALLOW_WRITES=true`).";
const INPUT_TYPES = { line: "text", number: "number", time: "datetime-local", check: "checkbox" };
const BACKSLASH = "\\x5c";

/** Returns an action's button. `onEnd` gets the last answer, or {} if the data may have changed without one. */
export function actionButton(sheet, action, rows, onEnd) {
  const obstacle = obstacleOf(sheet, action) || (action.is_for_rows && !rows.length && "Select some rows first.");
  return h(
    "button",
    {
      class: action.warning ? "danger" : action === sheet.actions[0] && "primary",
      "aria-disabled": Boolean(obstacle),
      title: obstacle && obstacle.replaceAll("`", ""),
      onclick: () => obstacle || ask(sheet, action, action.is_for_rows ? rows : [], onEnd),
    },
    action.label,
  );
}

/** Returns why buttons are disabled. */
export function obstacles(sheet) {
  const texts = new Set(sheet.actions.map((action) => obstacleOf(sheet, action)));
  return [...texts].map((text) => text && h("p.note", withCode(text)));
}

function obstacleOf(sheet, action) {
  return sheet.allows_writes ? action.obstacle : READ_ONLY;
}

function ask({ path: [view], crumbs }, action, rows, onEnd) {
  const inputs = action.fields.map(inputOf);
  const status = h("div.contents");
  const confirm = h("button.primary", { class: action.warning && "danger" }, action.label === "Edit" ? "Save" : action.label);
  const cancel = h("button", { type: "button", autofocus: !inputs.length, onclick: () => leave() }, "Cancel");
  const names = rows.map((row) => h("li", h("code", rowName(row))));
  const form = h(
    "form.card",
    { onsubmit: submit, onchange: showRelevant },
    h("div", h("h2", action.label), h("p.note", crumbs.slice(1).map(({ label }) => label).join(" / "))),
    action.warning && h("p", { id: "warning" }, action.warning),
    rows.length > 0 && h("ul.lines.bounded", { tabindex: 0, "aria-label": "Selected rows" }, names),
    rows.length > 0 && h("p", h("b", `${plural(rows.length, "row")} selected`)),
    inputs.map(({ box }) => box),
    h("div.ending", status, h("div.buttons", cancel, confirm)),
  );
  const dialog = h("dialog", { "aria-label": action.label, "aria-describedby": action.warning ? "warning" : null }, form);
  const address = location.hash;
  let [isRunning, isStopped, outcome] = [false, false, null];

  function values() {
    const shown = inputs.filter(({ box }) => !box.hidden);
    return { ...action.target, ...Object.fromEntries(shown.map(({ field, read }) => [field.name, read()])) };
  }

  function showRelevant() {
    const current = values();
    for (const { field, box } of inputs) {
      const [other, ...wanted] = field.when ?? [];
      box.hidden = box.disabled = Boolean(other) && !wanted.includes(current[other]);
    }
  }

  // A request that has left cannot be taken back, so the dialog waits to show its outcome.
  function leave() {
    if (isRunning) isStopped = true;
    else dialog.close();
  }

  async function submit(event) {
    event.preventDefault();
    if (isRunning || outcome) return;
    [isRunning, isStopped, confirm.ariaDisabled] = [true, false, true];
    // The last row goes first, since deleting from a list moves the elements behind it.
    const left = rows.length ? rows.map((row) => ({ ...values(), ...row.target })) : [values()];
    const count = () => (rows.length > 1 ? `${number(rows.length - left.length)} of ${number(rows.length)} done.` : "");
    let answer;
    do {
      patch(status, h("p.note", { role: "status" }, `Working… ${count()}`));
      const id = newRequestId();
      answer = await post("/data", { view, action: action.name, values: left.at(-1), id });
      if (answer.data || answer.isUnknown) outcome = {};
      if (answer.data?.cursor) left.at(-1).cursor = answer.data.cursor;
      else if (answer.data) left.pop();
    } while (answer.data && left.length && !isStopped);
    [isRunning, confirm.ariaDisabled] = [false, false];

    if (!left.length) {
      outcome = rows.length > 1 ? { message: `${action.label}: ${count()}` } : answer.data;
      return dialog.close();
    }
    const reason = [count(), errorText(answer.error ?? "Stopped before the end.")].join(" ").trim();
    patch(status, answer.isUnknown ? unknownOutcomeBanner(reason) : errorBanner(reason));
    if (outcome) {
      confirm.remove();
      patch(cancel, "Close");
      cancel.focus();
    }
  }

  dialog.oncancel = (event) => {
    event.preventDefault();
    leave();
  };
  dialog.onclose = () => {
    if (isRunning) return dialog.showModal(); // Browsers do not let a page refuse a second Escape.
    dialog.remove();
    removeEventListener("hashchange", leave);
    if (outcome && location.hash === address) onEnd(outcome);
  };
  addEventListener("hashchange", leave);
  showRelevant();
  document.body.append(dialog);
  dialog.showModal();
}

/** Returns a field's box, and a function that reads its value in the form that the node expects. */
function inputOf(field) {
  const { name, label, kind = "line", value = "", hint, choices, is_optional: isOptional } = field;
  const common = {
    id: `field-${name}`,
    required: !isOptional && kind !== "check" && kind !== "bytes",
    spellcheck: "false",
    autocomplete: "off",
    "aria-describedby": hint ? `hint-${name}` : null,
  };
  // Text is edited as it is. Only a value that a text box would alter is shown with escapes.
  const isBinary = value.replaceAll(BACKSLASH, "").includes("\\");
  const escapes = kind === "bytes" && h("input", { type: "checkbox", checked: isBinary });
  const text = escapes && !isBinary ? value.replaceAll(BACKSLASH, "\\") : value;
  const control = choices
    ? h("select", common, choices.map((each) => h("option", { value: each }, each)))
    : kind in INPUT_TYPES
      ? h("input", { ...common, type: INPUT_TYPES[kind], value })
      : h("textarea", { ...common, rows: isOptional ? 2 : Math.min(Math.max(text.split("\n").length + 1, 5), 16) }, text);
  const box = h(
    "fieldset",
    kind === "check"
      ? h("label.check", control, label)
      : [h("div", h("label", { for: common.id }, label), isOptional && h("span.note", " (optional)")), control],
    escapes && h("label.check.note", escapes, "Read \\xNN as a byte"),
    hint && h("p.note", { id: `hint-${name}` }, hint),
  );
  const read = () => {
    if (kind === "check") return control.checked ? "yes" : "";
    return escapes && !escapes.checked ? control.value.replaceAll("\\", BACKSLASH) : control.value;
  };
  return { field, box, read };
}
