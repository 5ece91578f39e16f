// Builds elements and updates the document. Strings become text nodes, never markup.

const SVG = "http://www.w3.org/2000/svg";
const HANDLERS = ["onclick", "onsubmit", "onchange", "oninput", "onkeydown", "onpointermove", "onpointerleave"];
// Control characters, and those that turn the direction of text and so hide what follows.
const INVISIBLE = /[\0-\x08\x0b-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

/**
 * Returns an HTML element: `h("a.button", { href }, "Open")`. The attributes are optional.
 * Children may be nested lists, and `null`, `undefined`, `false` and `""` are left out.
 */
export function h(selector, ...content) {
  const [tag, ...classes] = selector.split(".");
  return fill(document.createElement(tag), classes, content);
}

/** Returns an SVG element, like `h`. */
export function svg(selector, ...content) {
  const [tag, ...classes] = selector.split(".");
  return fill(document.createElementNS(SVG, tag), classes, content);
}

/** Makes the children of `parent` equal to `content`. Focus, selection and typed text stay. */
export function patch(parent, ...content) {
  const wanted = toNodes(content);
  wanted.forEach((next, index) => {
    const current = parent.childNodes[index];
    if (!current) parent.append(next);
    else if (!isSameKind(current, next)) current.replaceWith(next);
    else if (next instanceof Element) patchElement(current, next);
    else if (current.data !== next.data) current.data = next.data;
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

// A different `data-key` replaces an element, which resets its input and restarts its animation.
function isSameKind(one, other) {
  return one.nodeName === other.nodeName && one.dataset?.key === other.dataset?.key;
}

function patchElement(current, next) {
  for (const name of current.getAttributeNames()) {
    // What the reader has unfolded stays open.
    if (!next.hasAttribute(name) && name !== "open") current.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (current.getAttribute(name) === value) continue;
    if (name === "style")
      current.style.cssText = value; // The policy forbids the attribute.
    else current.setAttribute(name, value);
    if (name === "value") current.value = value; // What was typed would hide the attribute.
  }
  if (next.type === "checkbox") current.checked = next.checked;
  for (const name of HANDLERS) current[name] = next[name];
  patch(current, ...next.childNodes);
}

function fill(element, classes, content) {
  const attributes = content[0]?.constructor === Object ? content.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "class") classes.push(...[value].flat());
    else if (HANDLERS.includes(name)) element[name] = withoutResult(value);
    else if (name.startsWith("--")) element.style.setProperty(name, value);
    else if (name.startsWith("aria-") && value != null) element.setAttribute(name, value);
    else if (value != null && value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  if (classes.some(Boolean)) element.setAttribute("class", classes.filter(Boolean).join(" "));
  element.append(...toNodes(content));
  return element;
}

// A handler that returned false would cancel the event, such as the typing of a key.
function withoutResult(handler) {
  return handler ? (event) => void handler(event) : null;
}

function toNodes(content) {
  return content
    .flat(Infinity)
    .filter((child) => child != null && child !== false && child !== "")
    .map((child) => (child instanceof Node ? child : new Text(printable(String(child)))));
}

function printable(text) {
  return text.replace(INVISIBLE, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
