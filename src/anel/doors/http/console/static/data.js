// The page "Data". It knows no protocol: each door describes its own pages through /data.

import { actionButton, obstacles } from "./actions.js";
import { get, pageLink } from "./api.js";
import { documentView } from "./documents.js";
import { h } from "./dom.js";
import { capitalized } from "./format.js";
import { Listing } from "./listing.js";
import { isPrefix } from "./merging.js";
import { rowsTable, save } from "./rows.js";
import { UPLOADED, uploader } from "./upload.js";
import { empty, errorBanner, facts, heading, onSubmit } from "./widgets.js";

let handedOver = {}; // What an action leaves for the page that is opened after it.

const isForRows = (action) => action.is_for_rows;

export function open(page) {
  const path = page.parameters.getAll("path");
  const [filter, cursor] = ["filter", "cursor"].map((name) => page.parameters.get(name));
  const listing = new Listing(page, { path, filter, cursor }, handedOver.isFollowing);
  let { message } = handedOver;
  page.keepsPrevious = Boolean(handedOver.isSamePlace);
  handedOver = {};
  const selected = new Set();
  let documents = null;
  let uploads = null;
  let downloadError = "";

  async function afterAction(action, { message, path: next }) {
    const address = location.hash;
    next ??= await page.waitFor(nearestExisting(action.leaves_page ? path.slice(0, -1) : path));
    if (location.hash !== address) return;
    handedOver = { message, isFollowing: listing.isFollowing };
    page.go(`${next}` === `${path}` ? {} : { path: next, filter: null, cursor: null });
  }

  page.listen(UPLOADED, async () => {
    if (!listing.sheet?.upload) return;
    await listing.reload();
    page.change(() => (message = ""));
  });

  function refresh() {
    handedOver = { isFollowing: listing.isFollowing, isSamePlace: true };
    page.go({});
  }

  async function download({ digest }, row) {
    const asked = { path, filter, cursor: row?.cursor ?? cursor, download: digest };
    const { data, error } = await page.waitFor(get("/data", asked, { isSlow: true }));
    if (data) save(path.at(-1), data);
    page.change(() => (downloadError = error));
  }

  const select = (rows, isOn) => page.change(() => rows.forEach((row) => (isOn ? selected.add(row) : selected.delete(row))));

  function buttons(sheet, ofRows) {
    const rows = sheet.rows.filter((row) => selected.has(row));
    const actions = sheet.actions.filter((action) => isForRows(action) === ofRows);
    return actions.map((action) => actionButton(sheet, action, rows, (outcome) => afterAction(action, outcome)));
  }

  function toolbar(sheet) {
    const rows = sheet.actions.some(isForRows) ? sheet.rows.filter((row) => row.target) : [];
    const hasAll = rows.every((row) => selected.has(row));
    const toggle = () => page.change(() => (listing.isFollowing = !listing.isFollowing));
    return h(
      "div.toolbar",
      sheet.filter && filterForm(page, sheet.filter, filter),
      h(
        "div.buttons",
        sheet.follow && !filter && h("button", { onclick: toggle }, listing.isFollowing ? "Stop following" : "Follow"),
        rows.length > 0 && [
          sheet.allows_writes && h("button", { onclick: () => select(rows, !hasAll) }, hasAll ? "Select none" : "Select all"),
          buttons(sheet, true),
        ],
      ),
    );
  }

  function list(sheet) {
    const link = (text, parameters) => h("a.button", { href: pageLink("data", { path, filter, ...parameters }) }, text);
    return rowsTable(sheet, {
      controls: [
        cursor && link("First page"),
        !cursor && listing.hasDroppedRows && h("button", { onclick: refresh }, "First page"),
        sheet.cursor && !sheet.is_partial && link("Next page", { cursor: sheet.cursor }),
      ],
      ifEmpty: cursor || listing.hasDroppedRows ? "There are no more rows." : filter && "Nothing found.",
      selection: sheet.allows_writes && sheet.actions.some(isForRows) && { selected, select },
      download,
    });
  }

  return () => {
    const { sheet, error, isFilterRefused } = listing;
    const refreshButton = h("button", { onclick: refresh }, "Refresh");
    if (!sheet)
      return [
        heading(
          path.slice(1).at(-1) ?? "Data",
          path.length > 0 && h("a", { href: pageLink("data") }, "All data"),
          error && refreshButton,
        ),
        h("div.contents", message && h("p.banner.good", { role: "status" }, message)),
        errorBanner(error) || h("section.card", empty("Reading from the ring…")),
        error && filter && h("section.card", h("div.toolbar", filterForm(page, "Filter", filter))),
      ];
    if (!path.length)
      return [
        heading("Data", "Everything that the ring stores, by the protocol that wrote it."),
        tiles(sheet),
      ];
    documents ??= sheet.documents.map((each) => documentView(each, download));
    uploads ??= sheet.upload ? uploader(page, sheet) : null;
    const content = sheet.image
      ? [h("img.preview", { src: sheet.image, alt: `Preview of ${sheet.title}` })]
      : documents.map((view) => view());
    return [
      heading(
        sheet.title || "(empty)",
        breadcrumbs(sheet.crumbs),
        h(
          "div.buttons",
          sheet.links.length > 0 && tabs(sheet),
          refreshButton,
          sheet.query && h("a.button", { href: pageLink("query", sheet.query) }, "Open as a query"),
          sheet.download && h("a.button", { href: sheet.download, download: true }, "Download"),
          uploads?.buttons(),
          buttons(sheet, false),
        ),
      ),
      h(
        "div.contents",
        obstacles(sheet),
        message && h("p.banner.good", { role: "status" }, message),
        sheet.warning && h("p.banner.warn", { role: "alert" }, sheet.warning),
        !isFilterRefused && errorBanner(error || downloadError),
      ),
      (sheet.facts.length > 0 || !content.length) &&
        h(
          "section.card.tall",
          { class: uploads?.isDraggedOver() && "dropping" },
          h("div.contents", sheet.facts.length > 0 && facts(sheet.facts)),
          toolbar(sheet),
          h("div.contents", activity(page, listing)),
          isFilterRefused ? errorBanner(error) : !content.length && list(sheet),
          uploads && h("p.note.optional", "Drop files or a folder on this page to upload them."),
        ),
      content.length > 0 && h("div.columns.even", h("section.card", content), h("section.card.tall", list(sheet))),
    ];
  };
}

/** Resolves to a path, or to the nearest one above it if an action has deleted what it shows. */
async function nearestExisting(path) {
  const isGone = path.length > 1 && (await get("/data", { path })).status === 404;
  return isGone ? nearestExisting(path.slice(0, -1)) : path;
}

/** Returns the line that says that the page is following, or how far it has searched. */
function activity(page, listing) {
  const { sheet, isRunning, isFollowing } = listing;
  if (isFollowing && sheet.follow) return h("p.good", { role: "status" }, "● Following. New rows appear at the top.");
  const dropped = listing.hasDroppedRows ? " Earlier rows have made room, but the counts include them." : "";
  if (sheet.searched == null || !sheet.is_partial) return dropped && h("p.note", `This is the end.${dropped}`);
  const share = sheet.searched ? ` at about ${Math.floor(100 * sheet.searched)} %` : "";
  const caveat = sheet.rows.some(isPrefix) ? "There may be more rows, and the counts are incomplete." : "There may be more.";
  const [running, paused] = page.parameters.get("filter") ? ["Searching", "The search"] : ["Listing", "The listing"];
  const toggle = () => page.change(() => (isRunning ? listing.stop() : listing.resume()));
  return h(
    "div.movement",
    h("button", { onclick: toggle }, isRunning ? "Stop" : "Continue"),
    h("progress", { value: sheet.searched || (isRunning ? null : 0), "aria-label": "Searched so far" }),
    h("span.note", isRunning ? `${running}${share && ", now"}${share}…` : `${paused} has paused${share}. ${caveat}${dropped}`),
  );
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
  const submit = (form) => {
    handedOver = { isSamePlace: true };
    page.go({ filter: form.get("filter") || null, cursor: null });
  };
  return h(
    "form.fields",
    { onsubmit: onSubmit(submit) },
    h(
      "label.grows",
      label,
      h("input", { name: "filter", type: "search", value: value ?? "", spellcheck: "false" }),
    ),
    h("button", "Filter"),
  );
}
