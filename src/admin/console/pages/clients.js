// The connections of all nodes.

import { Source } from "../api.js";
import { askAll } from "../cluster.js";
import { confirmCommands } from "../dialogs.js";
import { bytes, descending, plural, seconds } from "../format.js";
import { button, card, code, problem, search, table, when } from "../widgets.js";

/** A line of CLIENT LIST. The console's own connections have come by no port. */
const client = (line) => ({ line, ...Object.fromEntries(line.split(" ").map((it) => it.split(/=(.*)/, 2))) });
const parse = ({ text }) =>
  text
    .split("\n")
    .filter(Boolean)
    .map(client)
    .filter((it) => !it.laddr.endsWith(":0"));
const list = new Source(() => askAll(["CLIENT", "LIST"], parse), 2900);

let filter = "";

const kill = ({ id, addr, node }) =>
  confirmCommands({
    title: `Close the connection from ${addr}`,
    verb: "Close",
    text: `This is client ${id} on node ${node}.`,
    isDangerous: true,
    commands: () => [["CLIENT", "KILL", "ID", id]],
    options: { members: [node] },
    done: () => list.expire(),
  });

function page({ rows, failures }) {
  const shown = descending(
    rows.filter((it) => it.line.includes(filter)),
    (it) => it["tot-mem"],
  );
  return [
    failures.slice(0, 3).map(problem),
    card(
      `${plural(shown.length, "connection")}, sorted by memory`,
      search("Filter", filter, (it) => (filter = it)),
      table(
        "Clients",
        [
          ["Node", (it) => it.node],
          ["Address", (it) => code(it.addr)],
          ["Name", (it) => it.name || it["lib-name"], "data"],
          ["User", (it) => it.user],
          ["Last command", (it) => code(it.cmd)],
          ["Flags", (it) => code(it.flags)],
          ["Age", (it) => seconds(Number(it.age)), "number"],
          ["Idle", (it) => seconds(Number(it.idle)), "number"],
          ["Memory", (it) => bytes(Number(it["tot-mem"])), "number"],
          [
            "Actions",
            (it) => button("Close", () => kill(it), { class: "link danger", "aria-label": `Close ${it.addr}` }),
            "actions",
          ],
        ],
        shown,
        "No connections.",
      ),
    ),
  ];
}

export default {
  title: "Clients",
  icon: "M9 2v5M15 2v5M6 7h12v5a6 6 0 0 1-12 0zM12 18v4",
  view: () => when(list, page),
};
