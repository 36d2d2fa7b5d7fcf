// Elements from data, and a document that follows them. Data only ever becomes text or the value of an attribute.

const SVG = new Set(["svg", "g", "path", "circle", "line", "text", "title"]);
const EVENTS = ["onclick", "oninput", "onchange", "onsubmit", "onkeydown"];

/** `h("p.note", {id: "x"}, "text", h("b", "more"))`. The attributes may be left out; `false` and `null` are nothing. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (EVENTS.includes(name)) element[name] = value && ((event) => (value(event), redraw()));
    else if (value !== false && value != null) set(element, name, value === true ? "" : value);
  }
  if (classes.length) element.classList.add(...classes);
  element.append(...nodes(children));
  return element;
}

// What is left out keeps its place, so that what follows it stays the same element.
const nodes = (children) => children.flat(Infinity).map((child) => (child === false || child == null ? "" : child));

function set(element, name, value) {
  // The policy of the page forbids the attribute, but not the property.
  if (name === "style") element.style.cssText = value;
  else element.setAttribute(name, value);
}

/** Makes the children of `parent` look like `wanted` with few changes: focus, selection and typed text stay. */
export function fill(parent, ...wanted) {
  follow(parent, h("div", wanted));
}

function follow(parent, model) {
  const [olds, news] = [[...parent.childNodes], [...model.childNodes]];
  olds.slice(news.length).forEach((old) => old.remove());
  news.forEach((next, at) => {
    const old = olds[at];
    if (!old) parent.append(next);
    else if (old.nodeName !== next.nodeName || old.dataset?.key !== next.dataset?.key) old.replaceWith(next);
    else if (old instanceof Element) update(old, next);
    else if (old.data !== next.data) old.data = next.data;
  });
}

function update(old, next) {
  // What a user has entered stays until the page wants something else than before.
  const wanted = ["value", "checked", "selected"].filter((name) => old.getAttribute(name) !== next.getAttribute(name));
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value) set(old, name, value);
  for (const name of wanted) if (old[name] !== next[name]) old[name] = next[name];
  for (const name of EVENTS) old[name] = next[name];
  follow(old, next);
}

const painters = [];
let isDue = false;

/** Has `paint` called whenever something may have changed. */
export const onRedraw = (paint) => painters.push(paint);

/** Something may have changed. Every handler of an event says so by itself. */
export function redraw() {
  if (isDue) return;
  isDue = true;
  setTimeout(() => {
    isDue = false;
    painters.forEach((paint) => paint());
  });
}
