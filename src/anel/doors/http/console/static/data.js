// The page "Data". It knows no protocol: each door describes its own pages through /data.

import { get, pageLink } from "./api.js";
import { documentView } from "./documents.js";
import { h } from "./dom.js";
import { capitalized } from "./format.js";
import { rowsTable } from "./rows.js";
import { uploader } from "./upload.js";
import { empty, errorBanner, facts, heading, onSubmit } from "./widgets.js";

const PARTIAL_PAUSE_MS = 100; // Leaves the node to its clients between two steps of a count.

export function open(page) {
  const path = page.parameters.getAll("path");
  const [filter, cursor] = ["filter", "cursor"].map((name) => page.parameters.get(name));
  const answer = page.load("/data", { path, filter, cursor });
  const reload = async (from = cursor) => {
    const result = await get("/data", { path, filter, cursor: from }, { isSlow: true });
    Object.assign(answer, { error: "" }, result);
  };
  page.repeat(async () => Boolean(answer.data?.is_partial && !answer.error) && reload(answer.data.cursor), PARTIAL_PAUSE_MS);
  let documents = null;
  let uploads = null;

  return () => {
    const { data } = answer;
    if (!data)
      return [
        heading(path.slice(1).at(-1) ?? "Data", path.length > 0 && h("a", { href: pageLink("data") }, "All data")),
        errorBanner(answer.error) || h("section.card", empty("Reading from the ring…")),
      ];
    if (!path.length)
      return [
        heading("Data", "Everything that the ring stores, by the protocol that wrote it."),
        tiles(data),
      ];
    documents ??= data.documents.map(documentView);
    uploads ??= data.upload ? uploader(page, data.upload, reload) : null;
    const link = (text, parameters) =>
      h("a.button", { href: pageLink("data", { path, filter, ...parameters }) }, text);
    const list = rowsTable(
      data,
      cursor && link("First page"),
      data.cursor && !data.is_partial && link("Next page", { cursor: data.cursor }),
    );
    return [
      heading(
        data.title,
        breadcrumbs(data.crumbs),
        data.links.length > 0 && tabs(data),
        data.query && h("a.button", { href: pageLink("query", data.query) }, "Open as a query"),
        data.download && h("a.button", { href: data.download, download: true }, "Download"),
        uploads?.button(),
      ),
      errorBanner(answer.error),
      uploads?.progress(),
      h(
        "section.card.tall",
        data.facts.length > 0 && facts(data.facts),
        data.filter && filterForm(page, data.filter, filter),
        !documents.length && list,
      ),
      documents.length > 0 &&
        h(
          "div.columns.even",
          h("section.card", documents.map((view) => view())),
          h("section.card.tall", list),
        ),
    ];
  };
}

function tiles({ rows }) {
  const tile = ({ cells: [name, ...rest], path }) =>
    h(
      "li",
      h(
        "a.card",
        { href: pageLink("data", { path }) },
        h("b", name),
        h("span.note", capitalized(rest.join(" · "))),
      ),
    );
  return h("ul.tiles", rows.map(tile));
}

function breadcrumbs(crumbs) {
  const links = crumbs
    .slice(0, -1)
    .map(({ label, path }) => [h("a", { href: pageLink("data", { path }) }, label), " / "]);
  return h("span", { role: "navigation", "aria-label": "Breadcrumbs" }, links, crumbs.at(-1).label);
}

function tabs({ links, path: here }) {
  if (!links.some(({ path }) => `${path}` === `${here}`)) {
    return h("div.buttons", links.map(({ label, path }) => h("a.button", { href: pageLink("data", { path }) }, label)));
  }
  const tab = ({ label, path }) =>
    h("a", { href: pageLink("data", { path }), "aria-current": `${path}` === `${here}` ? "page" : null }, label);
  return h("nav.choice", { "aria-label": "Views" }, links.map(tab));
}

function filterForm(page, label, value) {
  return h(
    "form.fields",
    { onsubmit: onSubmit((form) => page.go({ filter: form.get("filter") || null, cursor: null })) },
    h(
      "label.grows",
      label,
      h("input", { name: "filter", type: "search", value: value ?? "", spellcheck: "false" }),
    ),
    h("button", "Filter"),
  );
}
