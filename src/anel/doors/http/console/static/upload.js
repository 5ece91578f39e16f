// Uploads files and folders from the page "Data", one file after the other.
//
// An upload belongs to the tab. It goes on when the page changes, and the frame shows its report.

import { leavesOpen } from "./api.js";
import { h } from "./dom.js";
import { bytes, number } from "./format.js";
import { errorBanner } from "./widgets.js";

/** The window's event at the end of an upload. */
export const UPLOADED = "uploaded";

const NAMES_SHOWN = 10;
const ERRORS_MAX = 10; // The remaining files would most likely fail alike.

let running = null;
let outcome = null;
let change = null; // `change` of the page that began the upload. It draws whichever page is open.

// Errors stay until they are dismissed, or another upload begins.
addEventListener("hashchange", () => running || outcome?.errors.length || (outcome = null));

/** Accepts files that are dropped on a page, and returns the view of its buttons. */
export function uploader(page, sheet) {
  let isDraggedOver = false;

  function start(chosen) {
    if (running) return;
    change = (update) => page.change(update);
    upload(chosen, sheet);
  }

  function onDrag(event) {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault(); // Or else the browser would open the file.
    if (running) event.dataTransfer.dropEffect = "none";
    const isOver = event.type === "dragover" && !running;
    if (isOver !== isDraggedOver) page.change(() => (isDraggedOver = isOver));
    if (event.type === "drop" && !running) {
      start(filesIn([...event.dataTransfer.items].map((item) => item.webkitGetAsEntry()).filter(Boolean)));
    }
  }
  for (const type of ["dragover", "dragleave", "drop"]) page.listen(type, onDrag);

  const onchange = ({ target }) => start([...target.files].map((file) => ({ name: file.webkitRelativePath || file.name, file })));
  const choose = (isFolder) => h("input", { type: "file", multiple: true, webkitdirectory: isFolder, onchange }).click();
  return {
    isDraggedOver: () => isDraggedOver,
    buttons: () => [
      h("button", { onclick: () => choose(true), disabled: Boolean(running) }, "Upload folder"),
      h("button.primary", { onclick: () => choose(false), disabled: Boolean(running) }, "Upload files"),
    ],
  };
}

/** Returns the progress and the outcome of the latest upload, if there is one. */
export function uploadReport() {
  if (!outcome) return null;
  const { place, stored, errors } = outcome;
  const button = running
    ? h("button", { onclick: () => change(() => (running.isStopped = true)), disabled: running.isStopped }, "Stop after this file")
    : h("button", { onclick: () => change(() => (outcome = null)) }, "Dismiss");
  return h(
    "div.card",
    h("header", h("h2", `Upload to ${place}`), button),
    h(
      "div.contents",
      running &&
        h(
          "div.movement",
          h("progress", { max: running.file?.size || 1, value: running.sent, "aria-label": running.label }),
          running.label,
          running.file && `: ${bytes(running.sent)} of ${bytes(running.file.size)}`,
        ),
    ),
    h("div.contents", errorBanner(errors.join("\n"))),
    stored.length > 0 && h("p.banner.good", { role: "status" }, `Uploaded ${some(stored)}.`),
  );
}

/** Uploads a list of { name, file }, or a promise of one, to the folder that a sheet shows. */
async function upload(chosen, { upload: address, path: [, bucket, ...folders] }) {
  const warn = (event) => event.preventDefault();
  addEventListener("beforeunload", warn);
  outcome = { place: `${bucket}/${folders.join("")}`, stored: [], errors: [] };
  change(() => (running = { label: "Preparing…" }));
  try {
    await putAll(await confirmed(await chosen, address));
  } catch (error) {
    outcome.errors.push(`The files could not be read: ${error.message}`);
  }
  removeEventListener("beforeunload", warn);
  if (!outcome.stored.length && !outcome.errors.length) outcome = null;
  change(() => (running = null));
  dispatchEvent(new Event(UPLOADED));
}

/** Asks once about all files that exist already, and resolves to those to upload. */
async function confirmed(files, address) {
  for (const each of files) {
    if (running.isStopped) return [];
    each.url = address + encodeURIComponent(each.name);
    each.exists = await fetch(each.url, { method: "HEAD" }).then((response) => response.ok, () => false);
  }
  const names = files.filter((each) => each.exists).map((each) => each.name);
  const question = names.length > 1 ? "exist already. Replace them?" : "exists already. Replace it?";
  return !names.length || confirm(`${some(names)} ${question}`) ? files : files.filter((each) => !each.exists);
}

async function putAll(files) {
  for (const [index, { name, file, url, exists }] of files.entries()) {
    if (running.isStopped || outcome.errors.length >= ERRORS_MAX) {
      outcome.errors.push(`Not uploaded: ${some(files.slice(index).map((each) => each.name))}.`);
      return;
    }
    const label = files.length > 1 ? `${name} (${number(index + 1)} of ${number(files.length)})` : name;
    const show = (sent) => change(() => Object.assign(running, { label, file, sent }));
    show(0);
    const error = await put(url, file, exists, show);
    if (error) outcome.errors.push(`The upload of ${name} ${error}`);
    else outcome.stored.push(name);
  }
}

function some(names) {
  const others = names.length - NAMES_SHOWN;
  return names.slice(0, NAMES_SHOWN).join(", ") + (others > 0 ? ` and ${number(others)} more` : "");
}

/** Resolves to the files among some dropped entries, and in their folders. */
async function filesIn(entries, found = []) {
  for (const entry of entries) {
    if (entry.isFile) {
      found.push({ name: entry.fullPath.slice(1), file: await new Promise(entry.file.bind(entry)) });
      continue;
    }
    const reader = entry.createReader(); // It returns only a hundred entries at a time.
    const read = () => new Promise(reader.readEntries.bind(reader));
    for (let batch = await read(); batch.length; batch = await read()) await filesIn(batch, found);
  }
  return found;
}

// Resolves to the end of an error message, or to "". Unlike `fetch`, XMLHttpRequest reports an upload's progress.
function put(url, file, mayReplace, onProgress) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("PUT", url);
    if (!mayReplace) request.setRequestHeader("If-None-Match", "*");
    request.responseType = "json";
    request.upload.onprogress = (event) => onProgress(event.loaded);
    request.onloadend = () => {
      if (request.status === 412) return resolve("failed: an object of this name exists, and was not replaced.");
      const unexplained = request.status ? `the answer was ${request.status}.` : "the connection was lost.";
      const verdict = leavesOpen(request.status) ? "may or may not have succeeded" : "failed";
      resolve(request.status === 200 ? "" : `${verdict}: ${request.response?.message ?? unexplained}`);
    };
    request.send(file);
  });
}
