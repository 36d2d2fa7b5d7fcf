// The HTTP changes and administrative Redis commands that this node received.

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
      ["Time", (it) => moment(it.time_ms)],
      ["User", (it) => it.who ?? h("em", "unauthenticated")],
      ["From", (it) => code(it.from)],
      ["Request", (it) => `${it.what} ${it.subject}`, "data"],
      ["Outcome", (it) => [h("span.dot", { class: tone(it.outcome) }), " ", capital(it.outcome)], "text"],
    ],
    all.filter((it) => Object.values(it).join(" ").includes(filter)),
    "No audit records.",
  );

export default {
  title: "Audit log",
  icon: "M12 2l8 3v7c0 5-4 8-8 10c-4-2-8-5-8-10V5zM9 12l2 2 4-4",
  view: ({ node }) =>
    card(
      `Changes requested on node ${node}`,
      search("Filter", filter, (it) => (filter = it)),
      when(entries, list),
      note(
        "Covers changes over HTTP, and destructive and administrative Redis commands. Each node keeps its own records; older ones are in the node's log.",
      ),
    ),
};
