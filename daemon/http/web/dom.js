// Describes elements, and updates the document to match, so that focus, selection and scrolling survive an update.
// Strings only ever become text nodes and attribute values: nothing here parses markup.

const SVG = new Set(["svg", "path"]);
const described = new WeakMap();

/** `h("a.button", {href}, "text")`. Attributes that are null or false are left out. `onpaint` runs after each update. */
export function h(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const props = children[0]?.constructor === Object ? { ...children.shift() } : {};
  props.class = [...classes, props.class].filter(Boolean).join(" ") || null;
  return new Description(tag || "div", props, children);
}

// A class of its own, so that no JSON from the API can pass for an element.
class Description {
  constructor(tag, props, children) {
    Object.assign(this, { tag, props, children });
  }
}

export function render(parent, children) {
  const wanted = [children].flat(Infinity);
  let node = parent.firstChild;
  for (const each of wanted) {
    const next = node?.nextSibling;
    const made = update(node, each);
    if (!node) parent.append(made);
    else if (made !== node) node.replaceWith(made);
    node = next;
  }
  while (node) {
    const next = node.nextSibling;
    node.remove();
    node = next;
  }
}

function update(node, wanted) {
  if (!(wanted instanceof Description)) {
    // an absent child keeps its place as an empty text, so that its siblings keep their elements
    const text = wanted == null || wanted === false ? "" : String(wanted);
    if (node?.nodeType !== Node.TEXT_NODE) return document.createTextNode(text);
    if (node.data !== text) node.data = text;
    return node;
  }
  let before = node && described.get(node);
  if (before === wanted) return node;
  const { tag, props, children } = wanted;
  if (before?.tag !== tag || before.props.key !== props.key) {
    node = SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
    before = null;
  }
  render(node, children);
  for (const name in { ...before?.props, ...props }) {
    if (props[name] !== before?.props[name]) set(node, name, props[name]);
  }
  props.onpaint?.(node);
  described.set(node, wanted);
  return node;
}

function set(node, name, value) {
  if (name === "key" || name === "onpaint") return;
  if (name.startsWith("on")) node[name] = value ?? null;
  // the content security policy forbids the attribute `style`, but not the property
  else if (name === "style") node.style.cssText = value ?? "";
  else if (name === "value") node.value = value ?? "";
  else if (value == null || value === false) node.removeAttribute(name);
  else node.setAttribute(name, value === true ? "" : value);
}

/** Lets the browser download data as a file. */
export function save(blob, name) {
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(blob), download: name });
  link.click();
  URL.revokeObjectURL(link.href);
}
