// Charts. Each says in words what it shows, or stands beside its number.

import { h } from "./dom.js";
import { most, seconds, sum } from "./format.js";

/** The next of 1, 2, 4, 10, 20 …, whose halves are round, too. */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return [1, 2, 4, 10].find((it) => it * power >= value) * power;
}

/** Lines over time. Series are `[label, field of a sample]`. */
export function lines(samples, series, format) {
  const last = samples.at(-1);
  const span = Math.max(last.time - samples[0].time, 30_000);
  const top = ceiling(most(series, ([, field]) => most(samples, (it) => it[field])));
  const x = (sample) => 100 - (100 * (last.time - sample.time)) / span;
  const curve = ([, field], at) => {
    const d = `M${samples.map((it) => `${x(it)},${100 - (100 * it[field]) / top}`).join("L")}`;
    return h(`g.series-${at}`, h("path.area", { d: `${d}V100H${x(samples[0])}Z` }), h("path.curve", { d }));
  };
  const grid = h("path.grid", { d: "M0,0H100M0,50H100M0,100H100" });
  return h(
    "figure.lines",
    h(
      "div.scale",
      { "aria-hidden": "true" },
      [top, top / 2, 0].map((it) => h("span", format(it))),
    ),
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, grid, series.map(curve)),
    h(
      "figcaption",
      h("span", `${seconds(span / 1000)} ago`),
      legend(
        series.map(([label, field]) => [label, last[field]]),
        format,
      ),
      h("span", "now"),
    ),
  );
}

function legend(parts, format) {
  return h(
    "ul.legend",
    parts.map(([label, value], at) => h("li", h(`span.dot.series-${at}`), label, h("b", format(value)))),
  );
}

/** One bar of parts, each `[label, value]`. */
export function stacked(parts, format) {
  const total = sum(parts, ([, value]) => value) || 1;
  const part = ([, value], at) => h(`span.series-${at}`, { style: `width: ${(100 * value) / total}%` });
  return h("figure.stacked", h("div", parts.map(part)), h("figcaption", legend(parts, format)));
}

/** A number beside a bar that shows its part of `whole`. */
export function meter(value, whole, text) {
  const width = Math.min(100, (100 * value) / whole || 0);
  return h("span.meter", h("span", text), h("span.track", h("span", { style: `width: ${width}%` })));
}

/** The column of a table for such bars, of which the longest is full. */
export function meters(heading, rows, of, format) {
  const whole = most(rows, of);
  return [heading, (row) => meter(of(row), whole, format(of(row))), "bars"];
}
