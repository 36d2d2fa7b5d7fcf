// What pages are made of.

import { h } from "./dom.js";
import { capital, clock, count } from "./format.js";

/** A table shows so many rows, and says how many more there are. */
const ROWS_MAX = 200;

export const icon = (path) => h("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, h("path", { d: path }));
export const badge = (text, tone) => h("span.badge", { class: tone }, text.replaceAll("_", " "));
export const empty = (text) => h("p.empty", text);
export const note = (...text) => h("p.note", text);
export const code = (text) => h("code", text);
export const columns = (...cards) => h("div.columns", cards);
export const button = (label, onclick, attributes) => h("button", { type: "button", onclick, ...attributes }, label);

export function card(title, tools, ...body) {
  return h("section.card", h("header", h("h2", title), h("div.tools", tools)), body);
}

/** Large numbers, each `[label, value, remark]`. */
export function tiles(...all) {
  return h(
    "dl.tiles",
    all.map(([label, value, remark]) => h("div", h("dt", label), h("dd.value", value), h("dd", remark))),
  );
}

export function problem({ message, help }) {
  return h("p.notice.warn", { role: "status" }, h("strong", capital(message)), help && h("span", capital(help)));
}

/** What `view` makes of the value of a source, once there is one; and what is wrong, unless the whole page says it. */
export function when(source, view) {
  const { value, error } = source;
  if (value === undefined) return error ? problem(error) : h("p.empty", { "aria-busy": "true" }, "Loading…");
  return [error && error.code !== "away" && problem(error), view(value)];
}

/** Columns are `[heading, cell of a row, class]`. */
export function table(label, columns, rows, nothing, rowsMax = ROWS_MAX) {
  if (!rows.length) return empty(nothing);
  const head = h(
    "tr",
    columns.map(([heading, , kind]) => h("th", { scope: "col", class: kind }, heading)),
  );
  const body = rows.slice(0, rowsMax).map((row) =>
    h(
      "tr",
      columns.map(([, cell, kind]) => h("td", { class: kind }, cell(row))),
    ),
  );
  const rest = rows.length > rowsMax && note(`Showing the first ${rowsMax} of ${count(rows.length)}.`);
  return h(
    "div.table",
    { tabindex: 0, role: "group", "aria-label": label },
    h("table", h("thead", head), h("tbody", body)),
    rest,
  );
}

/** A line for a terminal. Browsers open the clipboard only to pages from this machine or over TLS. */
export function terminal(text) {
  const copy =
    navigator.clipboard && button("Copy", () => navigator.clipboard.writeText(text), { "aria-label": `Copy ${text}` });
  return h("div.terminal", code(text), copy);
}

/** Options are `[value, text]`. */
export function select(label, options, chosen, choose) {
  const onchange = (event) => choose(options[event.target.selectedIndex][0]);
  return h(
    "label.inline",
    label,
    h(
      "select",
      { onchange },
      options.map(([value, text]) => h("option", { selected: value === chosen }, text)),
    ),
  );
}

export const nodeSelect = (nodes, chosen, choose) =>
  select(
    "Node",
    nodes.map(({ id }) => [id, id]),
    chosen,
    choose,
  );

export function search(label, value, set) {
  return h("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    value,
    oninput: (event) => set(event.target.value),
  });
}

/** A form whose fields are given to `submit` by name. */
export function form(selector, submit, ...children) {
  const onsubmit = (event) => (event.preventDefault(), submit(Object.fromEntries(new FormData(event.target))));
  return h(selector, { onsubmit }, children);
}

const EVENT_TONES = {
  leader: "accent",
  back: "good",
  mended: "good",
  joined: "good",
  no_leader: "bad",
  away: "bad",
  trouble: "warn",
};

/** Events of the cluster, the newest first. `time` makes the head of a line. */
export function feed(events, time = (event) => h("time", clock(event.time_ms))) {
  const item = (event) =>
    h("li", time(event), h("span.dot", { class: EVENT_TONES[event.kind] }), h("span", capital(event.text)));
  return events.length ? h("ol.feed", [...events].reverse().map(item)) : empty("No events yet.");
}
