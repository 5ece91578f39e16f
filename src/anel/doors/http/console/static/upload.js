// Uploads files from the page "Data", one after the other, and shows their progress.

import { h } from "./dom.js";
import { bytes, capitalized } from "./format.js";
import { errorBanner } from "./widgets.js";

/** Returns the views of the button and of the progress. A file's name is appended to `address`. */
export function uploader(page, address, onStored) {
  let running = null;
  let outcome = null;

  async function upload(files) {
    const warn = (event) => event.preventDefault();
    addEventListener("beforeunload", warn);
    outcome = { stored: [], errors: [] };
    for (const file of files) {
      page.change(() => (running = { file, sent: 0 }));
      const url = address + encodeURIComponent(file.name);
      const exists = await fetch(url, { method: "HEAD" }).then((response) => response.ok, () => false);
      if (exists && !confirm(`${file.name} exists already. Replace it?`)) continue;
      const error = await put(url, file, exists, (sent) => page.change(() => (running = { file, sent })));
      if (error) outcome.errors.push(`The upload of ${file.name} failed. ${capitalized(error)}`);
      else outcome.stored.push(file.name);
    }
    removeEventListener("beforeunload", warn);
    await onStored();
    page.change(() => (running = null));
  }

  const choose = () =>
    h("input", { type: "file", multiple: true, onchange: (event) => upload([...event.target.files]) }).click();
  return {
    button: () => h("button.primary", { onclick: choose, disabled: Boolean(running) }, "Upload files"),
    progress: () => [
      running &&
        h(
          "label.movement",
          running.file.name,
          h("progress", { max: running.file.size || 1, value: running.sent }),
          `${bytes(running.sent)} of ${bytes(running.file.size)}`,
        ),
      outcome?.stored.length > 0 && h("p.banner.good", { role: "status" }, `Uploaded ${outcome.stored.join(", ")}.`),
      errorBanner(outcome?.errors.join("\n")),
    ],
  };
}

// Resolves to an error message, or to "". Unlike `fetch`, XMLHttpRequest reports an upload's progress.
function put(url, file, mayReplace, onProgress) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("PUT", url);
    if (!mayReplace) request.setRequestHeader("If-None-Match", "*");
    request.responseType = "json";
    request.upload.onprogress = (event) => onProgress(event.loaded);
    request.onloadend = () => {
      const unexplained = request.status ? `The answer was ${request.status}.` : "The connection was lost.";
      resolve(request.status === 200 ? "" : (request.response?.message ?? unexplained));
    };
    request.send(file);
  });
}
