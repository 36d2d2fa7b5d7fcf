// The settings of this node, where each comes from, and where another node differs.

import { polled, word } from "../api.js";
import { confirmCommands } from "../dialogs.js";
import { h } from "../dom.js";
import { button, card, code, problem, search, select, table, when } from "../widgets.js";

const HIDDEN = "(hidden)";
const own = polled("config", 9900);

let filter = "";
let showsAll = false;
/** `{id, source}` of the member that is compared. */
let other = null;

function edit({ name, value }, node) {
  const isSecret = value === HIDDEN || /password|token|secret$/.test(name);
  confirmCommands({
    title: `Change ${name}`,
    verb: "Set",
    done: () => own.expire(),
    text: `Applies only to node ${node}, until it restarts. Run CONFIG REWRITE to save it to the configuration file.`,
    fields: [{ name: "value", label: "Value", ...(isSecret ? { type: "password" } : { value }) }],
    commands: ({ value }) => [["CONFIG", "SET", name, word(value)]],
    ...(isSecret && { cli: () => `CONFIG SET ${name} SECRET` }),
  });
}

function page({ node, members }, settings) {
  const theirs = new Map(other?.source.value?.map((it) => [it.name, it.value]));
  const differs = (it) => theirs.size > 0 && theirs.get(it.name) !== it.value;
  const matters = (it) => showsAll || filter || (other ? differs(it) : it.origin !== "default");
  const others = [[null, "None"], ...members.filter((it) => it.id !== node).map(({ id }) => [id, `Node ${id}`])];
  const tools = [
    search("Find a setting", filter, (it) => (filter = it)),
    select(
      "Show",
      [
        [false, other ? "Differences" : "Explicitly set"],
        [true, "All"],
      ],
      showsAll,
      (it) => (showsAll = it),
    ),
    select(
      "Compare with",
      others,
      other?.id ?? null,
      (id) => (other = id && { id, source: polled(`members/${id}/config`, 9900) }),
    ),
  ];
  const columns = [
    ["Setting", (it) => code(it.name)],
    ["Value", (it) => it.value, "data"],
    other && [`On node ${other.id}`, (it) => (differs(it) ? (theirs.get(it.name) ?? "–") : "same"), "data"],
    ["Source", (it) => h("span.badge", { class: it.origin !== "default" && "accent" }, it.origin)],
    [
      "Actions",
      (it) =>
        it.live
          ? button("Change", () => edit(it, node), { class: "link", "aria-label": `Change ${it.name}` })
          : "set at startup only",
      "actions",
    ],
  ];
  const rows = settings.filter((it) => it.name.includes(filter) && matters(it));
  return card(
    `Node ${node}`,
    tools,
    other?.source.error && problem(other.source.error),
    table("Settings", columns.filter(Boolean), rows, "No matching settings."),
  );
}

export default {
  title: "Settings",
  icon: "M3 6h9M18 6h3M3 18h3M12 18h9M12 6a3 3 0 1 0 6 0a3 3 0 1 0-6 0M6 18a3 3 0 1 0 6 0a3 3 0 1 0-6 0",
  view: (view) => when(own, (settings) => page(view, settings)),
};
