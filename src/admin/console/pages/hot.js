// The keys that are used most, and those that hold most. The nodes keep both lists all the time.

import { meters } from "../charts.js";
import { stats } from "../cluster.js";
import { h } from "../dom.js";
import { bytes, count, descending, grouped, rate, sum } from "../format.js";
import { badge, button, card, code, columns, note, table, when } from "../widgets.js";
import { show } from "./keys.js";
import { TYPES } from "./value.js";

const HOT_MAX = 15;
/** Of each type, as many as a node keeps. */
const BIG_MAX = 5;

/** Statistics escape quotes in key names, but the key browser expects them unescaped. */
const withPlainQuotes = (key) => key.replace(/\\(["'])/g, "$1");
const name = ({ db, key }) =>
  key == null ? h("em", "hidden") : button(code(key), () => show(db, withPlainQuotes(key)), { class: "link" });
const KEY_COLUMNS = [
  ["Key", name, "data"],
  ["Database", (it) => it.db, "number"],
];

/** Requests count where their client is connected, so those of all nodes are added up; hidden names cannot be. */
function hottest(all, keyOf) {
  const groups = grouped(all, (it) => (it.key == null ? it : `${it.db} ${keyOf(it)}`));
  const rows = groups.map((same) => ({ ...same[0], per_second: sum(same, (it) => it.per_second) }));
  return descending(rows, (it) => it.per_second).slice(0, HOT_MAX);
}

function hot(title, rows, first = KEY_COLUMNS) {
  return card(
    title,
    null,
    table(title, [...first, meters("Requests/s", rows, (it) => it.per_second, rate)], rows, "No hot keys."),
  );
}

/** A node knows only those of its own shards. Hidden names are told apart by their sizes. */
function largest(all) {
  const distinct = grouped(all, (it) => `${it.db} ${it.type} ${it.key ?? it.size}`).map(([first]) => first);
  return grouped(distinct, (it) => it.type).flatMap((same) => descending(same, (it) => it.size).slice(0, BIG_MAX));
}

function page(nodes) {
  const [reads, writes] = ["hot_reads", "hot_writes"].map((list) => nodes.flatMap((node) => node[list]));
  const contended = nodes.flatMap((node) => node.transactions.contended_keys);
  const big = largest(nodes.flatMap((node) => node.big_keys));
  const prefix = ({ key }) => key.slice(0, key.indexOf(":") + 1);
  const prefixes = hottest(
    [...reads, ...writes].filter((it) => it.key?.includes(":")),
    prefix,
  );
  const size = (it) => (it.unit === "bytes" ? bytes(it.size) : `${count(it.size)} ${it.unit}`);
  return [
    [...reads, ...writes, ...contended, ...big].some((it) => it.key == null) &&
      note("Key names are shown only to users with read access to all keys."),
    columns(
      hot(
        "Most read",
        hottest(reads, (it) => it.key),
      ),
      hot(
        "Most written",
        hottest(writes, (it) => it.key),
      ),
    ),
    columns(
      card(
        "Largest of each type",
        null,
        table(
          "Big keys",
          [...KEY_COLUMNS, ["Type", (it) => badge(TYPES[it.type]?.label ?? it.type)], ["Size", size, "number"]],
          big,
          "No big keys found yet.",
        ),
      ),
      hot("Hot keys by prefix", prefixes, [["Prefix", (it) => code(prefix(it)), "data"], KEY_COLUMNS[1]]),
    ),
    contended.length > 0 &&
      hot(
        "Most lock waits",
        hottest(contended, (it) => it.key),
      ),
  ];
}

export default {
  title: "Hot and big keys",
  icon: "M12 2c1 5 7 7 7 13a7 7 0 0 1-14 0c0-2 1-4 2.5-5c0 2 1 3 2 3c0-4 0-8 2.5-11z",
  view: () => when(stats, page),
};
