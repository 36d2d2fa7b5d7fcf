// How the cluster is, what it does, and what needs a hand.

import { lines } from "../charts.js";
import { alerts, cli, events, isSplit, samples, sentence, shards, stage, stats, toneOf, weakest } from "../cluster.js";
import { h } from "../dom.js";
import { bytes, capital, count, micros, most, percent, plural, rate, sum } from "../format.js";
import { badge, card, columns, empty, feed, note, terminal, tiles, when } from "../widgets.js";

const EVENTS_MAX = 8;
const ALERTS_MAX = 20;

function verdict(view) {
  const { name, leader, term, node, quorum, members } = view;
  const leads =
    leader == null ? "no leader" : `node ${leader} leads${isSplit() ? " the system shard" : ""} in term ${term}`;
  const chip = ({ id, state, role }) => {
    const label = `Node ${id}: ${role}, ${state.replace("_", " ")}`;
    return h("span.chip", { class: `${toneOf(state)} ${role}`, role: "img", title: label, "aria-label": label }, id);
  };
  return h(
    "section.card.verdict",
    { class: toneOf(view.health) },
    h(
      "div",
      h("h2", sentence(view)),
      view.shards && h("p", capital(weakest(view.shards))),
      h(
        "p",
        `Cluster “${name}” · ${leads} · a write needs ${quorum.needed} of ${quorum.voters} · seen from node ${node}`,
      ),
    ),
    h("div.chips", members.map(chip)),
  );
}

/** With shards no node need have them all. */
function keys(members) {
  if (!isSplit())
    return [count(most(members, (it) => it.keys)), `${bytes(most(members, (it) => it.disk_bytes))} on disk`];
  const all = shards.value.shards;
  const isKnown = all.every((it) => it.keys != null);
  return [count(isKnown ? sum(all, (it) => it.keys) : null), `in ${plural(all.length, "shard")}`];
}

function numbers({ members }, nodes = []) {
  const total = (stages) => nodes.map((node) => stage(node[stages], "total")?.recent);
  const [reads, writes] = [total("read_stages"), total("write_stages")];
  const [readRate, writeRate] = [reads, writes].map((all) => sum(all, (it) => it?.per_second));
  const latency = (label, all) => [
    label,
    micros(most(all, (it) => it?.p99_us) || null),
    `median ${micros(most(all, (it) => it?.p50_us) || null)}`,
  ];
  return tiles(
    [
      "Commands/s",
      rate(samples.at(-1)?.commands),
      readRate + writeRate ? `${percent(readRate / (readRate + writeRate))} reads` : "no reads or writes",
    ],
    latency("Write p99", writes),
    latency("Read p99", reads),
    ["Keys", ...keys(members)],
    ["Clients", count(sum(members, (it) => it.load?.clients)), "on all nodes"],
    ["Memory", bytes(most(members, (it) => it.load?.memory_bytes)), "highest of any node"],
  );
}

/** Words, and commands that end at a comma. Those that ask a node are to ask this one. */
function advice(mend) {
  const command = (it) => terminal(/^talus (cluster|backup) /.test(it) ? cli(it.slice("talus ".length)) : it);
  return mend.split(/(talus [^,;]*)[,;]? ?/).map((it, at) => (at % 2 ? command(it) : it && note(it)));
}

function finding({ grade, topic, text, mend }) {
  return h(
    "li",
    h("p", badge(topic, grade === "failure" ? "bad" : "warn"), h("strong", capital(text))),
    advice(mend ?? ""),
  );
}

function findings(all) {
  if (!all.length) return empty("No active alerts.");
  return h(
    "ul.alerts",
    all.slice(0, ALERTS_MAX).map(finding),
    all.length > ALERTS_MAX && h("li", terminal("talus doctor")),
  );
}

export default {
  title: "Overview",
  icon: "M3 3h8v10H3zM15 3h6v6h-6zM15 13h6v8h-6zM3 17h8v4H3z",
  view: (view) => [
    verdict(view),
    numbers(view, stats.value),
    columns(
      card("Alerts", null, when(alerts, findings)),
      card(
        "Events",
        h("a", { href: "#topology" }, "Last hour"),
        when(events, (all) => feed(all.slice(-EVENTS_MAX))),
      ),
    ),
    columns(
      card(
        "Throughput",
        null,
        when(stats, () => lines(samples, [["Commands/s", "commands"]], rate)),
      ),
      card(
        "p99 latency of the slowest node",
        null,
        when(stats, () =>
          lines(
            samples,
            [
              ["Writes", "write"],
              ["Reads", "read"],
            ],
            micros,
          ),
        ),
      ),
    ),
  ],
};
