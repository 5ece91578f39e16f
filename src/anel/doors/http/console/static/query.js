// The page "Query". A link can fill the box, but only the user runs it.

import { post } from "./api.js";
import { h } from "./dom.js";
import { draftOf, keepDraft, lastLanguage, mayHoldPassword } from "./drafts.js";
import { milliseconds } from "./format.js";
import { QueryRun } from "./query-run.js";
import { rowsTable, save } from "./rows.js";
import { card, choice, errorBanner, heading, onSubmit, unknownOutcomeBanner, withCode } from "./widgets.js";

const READ_ONLY = "Read-only. The setting `console.allow_writes` lets statements change data.";
const NOT_STORED = " This statement may hold a password, so a reload forgets it.";
const STEP_PAUSE_MS = 100; // Leaves the node to its clients between two steps.

let visits = 0;

export function open(page) {
  const offer = page.load("/query");
  const visit = (visits += 1); // Each visit gets a new box.
  let box = null;
  let result = null;
  let downloadError = "";
  let isRunning = false;
  page.repeat(async () => !isRunning && Boolean(result?.isSearching) && result.step(), STEP_PAUSE_MS);

  async function run(query) {
    if (isRunning) return;
    page.change(() => (isRunning = true));
    const next = new QueryRun(query);
    await page.waitFor(next.step());
    page.change(() => ([result, downloadError, isRunning] = [next, "", false]));
  }

  // The history's entry notes that its box was used, so that a link's text does not replace the draft.
  function keep(text) {
    if (history.state?.language !== box.language.name) history.replaceState({ language: box.language.name }, "");
    keepDraft(box.language.name, text);
    page.change(() => (box.text = text));
  }

  function firstContent(languages) {
    const worked = history.state?.language;
    const asked = page.parameters.get("language") ?? worked ?? lastLanguage();
    const language = languages.find(({ name }) => name === asked) ?? languages[0];
    const [draft, linked] = [draftOf(language.name), page.parameters.get("text")];
    return { language, text: (worked === language.name ? (draft ?? linked) : (linked ?? draft)) ?? language.example };
  }

  function form({ languages, allows_writes: allowsWrites }) {
    const { language, text } = (box ??= firstContent(languages));
    const labels = Object.fromEntries(languages.map(({ name, label }) => [name, label]));
    const onkeydown = (event) =>
      event.key === "Enter" && (event.ctrlKey || event.metaKey) && event.target.form.requestSubmit();
    const submit = (fields) => {
      keep(fields.get("text"));
      run({ language: language.name, text: box.text, cursor: "" });
    };
    const choose = (name) => {
      keep(box.text);
      page.go({ language: name, text: null });
    };
    return h(
      "form.card",
      { onsubmit: onSubmit(submit) },
      choice("Language", labels, language.name, choose),
      h(
        "textarea",
        {
          name: "text",
          rows: 4,
          required: true,
          spellcheck: "false",
          autocomplete: "off", // Or else the browser itself would save the text.
          "aria-label": "Statement",
          "data-key": visit,
          onkeydown,
          oninput: (event) => keep(event.target.value),
        },
        text,
      ),
      h(
        "footer",
        h("p.note", allowsWrites ? "Statements can change data." : withCode(READ_ONLY), mayHoldPassword(text) && NOT_STORED),
        h("button.primary", { title: "Ctrl+Enter", "aria-disabled": isRunning }, "Run"),
      ),
    );
  }

  function resultCard({ query, sheet, failure, ms, isUnfinished, isSearching }) {
    if (!sheet && failure.isUnknown && offer.data.allows_writes) return unknownOutcomeBanner(failure.error);
    if (!sheet) return h("div.quoting", errorBanner(failure.error));
    const next = h("button", { onclick: () => run({ ...query, cursor: sheet.cursor }) }, "Next page");
    const download = async ({ digest }, { cursor }) => {
      const answer = await page.waitFor(post("/query", { ...query, cursor, download: digest }));
      if (answer.data) save("value", answer.data);
      page.change(() => (downloadError = answer.error));
    };
    const activity = h(
      "div.movement",
      h("button", { onclick: () => page.change(() => result.toggle()) }, isSearching ? "Stop" : "Continue"),
      isSearching && h("progress", { "aria-label": "Searching" }),
      h("span.note", isSearching ? "Searching…" : "The search has paused. There may be more."),
    );
    return card(
      ["Result", h("span.note", milliseconds(ms))],
      h("div.contents", isUnfinished && activity, errorBanner(failure?.error || downloadError)),
      rowsTable(sheet, {
        controls: sheet.cursor && !isUnfinished && next,
        download,
        ifEmpty: query.cursor && "There are no more rows.",
      }),
    );
  }

  return () => [
    heading("Query", "Statements run with the rights of your role."),
    offer.data ? form(offer.data) : errorBanner(offer.error),
    result && resultCard(result),
  ];
}
