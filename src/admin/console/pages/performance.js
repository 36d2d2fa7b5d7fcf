// Where requests spend their time: by stage at one node, by command at all.

import { meters, stacked } from "../charts.js";
import { stage, stats } from "../cluster.js";
import { h } from "../dom.js";
import { count, descending, grouped, micros, most, rate, sum } from "../format.js";
import { card, code, columns, empty, nodeSelect, note, select, table, when } from "../widgets.js";

const PERIODS = [
  ["recent", "Last 10–20 seconds"],
  ["all", "Since startup"],
];
const SLOWEST_MAX = 3;

let period = "recent";
/** None is the leader. */
let chosen = null;

/** `parts` are the stages that follow each other. */
function stages(title, all, parts, remark) {
  const rows = all.map((it) => ({ name: it.name, ...it[period] })).filter((it) => it.count);
  if (!rows.length) return card(title, null, empty("No requests on this node in this period."));
  const means = parts.map((name) => [name, stage(rows, name)?.mean_us]);
  return card(
    title,
    "mean",
    stacked(means, micros),
    table(
      title,
      [
        ["Stage", (it) => it.name],
        ["Median", (it) => micros(it.p50_us), "number"],
        meters("p99", rows, (it) => it.p99_us, micros),
      ],
      rows,
    ),
    note(remark),
  );
}

/** Percentiles cannot be added up: they are those of the slowest node. */
function commands(nodes, period) {
  const called = nodes
    .flatMap((node) => node.commands.map((it) => ({ name: it.name, ...it[period] })))
    .filter((it) => it.count);
  return grouped(called, (it) => it.name).map((all) => ({
    name: all[0].name.replace("|", " ").toUpperCase(),
    count: sum(all, (it) => it.count),
    perSecond: sum(all, (it) => it.per_second),
    time: sum(all, (it) => it.count * it.mean_us),
    p50: most(all, (it) => it.p50_us),
    p99: most(all, (it) => it.p99_us),
  }));
}

function slowNow({ members }, nodes) {
  const busy = members.flatMap(({ id, busy }) => busy.map((what) => h("li", `Node ${id} is busy with ${what}`)));
  const slowest = descending(commands(nodes, "recent"), (it) => it.p99).slice(0, SLOWEST_MAX);
  const items = [
    ...busy,
    ...slowest.map((it) =>
      h("li", code(it.name), ` has a p99 of ${micros(it.p99)}, at ${rate(it.perSecond)} calls per second`),
    ),
  ];
  return card(
    "Slowest now",
    h("a", { href: "#slowlog" }, "Slow log"),
    items.length ? h("ul.plain", items) : empty("No recent commands."),
  );
}

function page(view, nodes) {
  const node = nodes.find((it) => it.id === (chosen ?? view.leader)) ?? nodes[0];
  const rows = descending(commands(nodes, period), (it) => it.time);
  return [
    slowNow(view, nodes),
    h(
      "div.tools",
      nodeSelect(nodes, node.id, (id) => (chosen = id)),
      select("Period", PERIODS, period, (it) => (period = it)),
    ),
    columns(
      stages(
        "Stages of a write",
        node.write_stages,
        ["queue", "replicate", "apply", "reply"],
        "Replicate includes append and fsync. The leader records all stages; total is this node's client latency.",
      ),
      stages(
        "Stages of a read",
        node.read_stages,
        ["barrier", "read"],
        "The read barrier waits until the node has applied every acknowledged write.",
      ),
    ),
    card(
      "Commands on all nodes",
      "percentiles of the slowest node",
      table(
        "Commands",
        [
          ["Command", (it) => code(it.name)],
          ["Calls", (it) => count(it.count), "number"],
          ["Calls/s", (it) => rate(it.perSecond), "number"],
          ["Median", (it) => micros(it.p50), "number"],
          meters("p99", rows, (it) => it.p99, micros),
          meters("Total time", rows, (it) => it.time, micros),
        ],
        rows,
        "No commands in this period.",
      ),
    ),
  ];
}

export default {
  title: "Performance",
  icon: "M2 12h4l3-8 6 16 3-8h4",
  view: (view) => when(stats, (nodes) => page(view, nodes)),
};
