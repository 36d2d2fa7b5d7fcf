// Who has asked this node for which change over HTTP.

import { polled } from "../api.js";
import { h } from "../dom.js";
import { capital, moment } from "../format.js";
import { card, code, note, search, table, when } from "../widgets.js";

const entries = polled("audit", 2900);

let filter = "";

const tone = (outcome) =>
  /^(refused|error):/.test(outcome) ? "bad" : outcome.startsWith("unknown:") ? "warn" : "good";

const list = (all) =>
  table(
    "Audit log",
    [
      ["When", (it) => moment(it.time_ms)],
      ["Who", (it) => it.who ?? h("em", "not let in")],
      ["From", (it) => code(it.from)],
      ["What", (it) => `${it.what} ${it.subject}`, "data"],
      ["Outcome", (it) => [h("span.dot", { class: tone(it.outcome) }), " ", capital(it.outcome)], "text"],
    ],
    all.filter((it) => Object.values(it).join(" ").includes(filter)),
    "No change was asked for.",
  );

export default {
  title: "Audit log",
  icon: "M12 2l8 3v7c0 5-4 8-8 10c-4-2-8-5-8-10V5zM9 12l2 2 4-4",
  view: ({ node }) =>
    card(
      `Changes asked of node ${node}`,
      search("Filter", filter, (it) => (filter = it)),
      when(entries, list),
      note(
        "By the console, the command line and whoever else speaks HTTP. Older ones are in the log of the node, and each node has its own.",
      ),
    ),
};
