// One value in full, such as a message's body: indented if it is JSON, and otherwise as it is.

import { h } from "./dom.js";

// JSON.parse would round large numbers and drop repeated names, so the text is only split.
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*":?|\{\}|\[\]|[{}[\],]|[^"{}[\],]+/g;
const DEPTH_MAX = 20; // Deeper levels are not indented further.
const COLOURED_CHARS_MAX = 20_000; // A longer text would need too many elements.

/** Returns a function that builds the document's box; the text is formatted only once. */
export function documentView({ title, text, is_json: isJson, note, original }, download) {
  const pieces = isJson ? indented(text) : [[text]];
  const plain = pieces.map(([piece]) => piece).join("");
  const content = () =>
    text.length > COLOURED_CHARS_MAX
      ? plain
      : pieces.map(([piece, kind]) => (kind ? h("span", { class: kind }, piece) : piece));
  return () =>
    h(
      "div.document",
      h(
        "header",
        h("h2", title, isJson && h("span.note", " JSON")),
        original && h("button.plain", { onclick: () => download(original), "aria-label": `Download ${title}` }, "Download"),
      ),
      h("pre", { role: "region", "aria-label": title, tabindex: 0 }, content()),
      note && h("p.note", note),
    );
}

/** Returns [text, class] pairs for JSON without white space. */
function indented(json) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  return json.match(TOKEN).map((token) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (token === "{" || token === "[" || token === ",") return [token + newLine()];
    if (token === "}" || token === "]") return [newLine() + token];
    if (token[0] !== '"') return [token, "literal"];
    return token.endsWith(":") ? [`${token} `, "name"] : [token, "string"];
  });
}
