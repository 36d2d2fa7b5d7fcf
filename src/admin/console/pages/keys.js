// The keys of a database, as a tree by the colons in their names.

import { Source, change, line, run, word } from "../api.js";
import { confirm, confirmCommands } from "../dialogs.js";
import { h } from "../dom.js";
import { count, grouped, plural } from "../format.js";
import { button, card, code, empty, form, note, select, when } from "../widgets.js";
import { TYPES, Value } from "./value.js";

/** One click scans until it has so many keys more, or has asked so often. */
const [STEP_KEYS, STEP_SCANS] = [1000, 20];
const KEYS_MAX = 20_000;
/** Of one branch of the tree. */
const SHOWN_MAX = 200;
/** Of the names in one request, which may have 64 KiB: a letter takes up to three bytes. */
const LETTERS_MAX = 16_000;

const query = { db: 0, pattern: "", type: "", isLocal: false };
const unfolded = new Set();
let found, value;

/** Every request has a connection of its own, which is told the level first. */
async function read(commands, db = query.db) {
  const first = query.isLocal ? [["CLIENT", "CONSISTENCY", "stale"]] : [];
  return (await run([...first, ...commands], { db })).slice(first.length);
}

/** Looks anew, or goes on from what was found. */
function scan({ cursor = "0", keys = [] } = {}) {
  const { db, pattern, type } = query;
  const filters = [
    "MATCH",
    word(/[*?[]/.test(pattern) ? pattern : `${pattern}*`),
    "COUNT",
    STEP_KEYS,
    ...(type ? ["TYPE", type] : []),
  ];
  found = new Source(async () => {
    const all = new Set(keys);
    let [next, scans] = [cursor, 0];
    do {
      const [[after, more]] = await read([["SCAN", next, ...filters]], db);
      more.forEach((key) => all.add(key));
      next = after;
    } while (next !== "0" && all.size < keys.length + STEP_KEYS && ++scans < STEP_SCANS);
    return { db, cursor: next, keys: [...all], tree: branches([...all].sort(), 0) };
  });
}

/** Keys that share a prefix up to the next colon after `from`, then those that share none. Branches grow when they are opened. */
function branches(keys, from) {
  const groups = grouped(keys, (key) => key.slice(0, key.indexOf(":", from) + 1) || `key ${key}`);
  const folders = groups
    .filter((it) => it.length > 1)
    .map((keys) => ({ prefix: keys[0].slice(0, keys[0].indexOf(":", from) + 1), keys }));
  return { from, items: [...folders, ...groups.filter((it) => it.length === 1).map(([key]) => ({ key }))] };
}

function tree({ from, items }) {
  const leaf = ({ key }) =>
    h(
      "li",
      button(key.slice(from) || '""', () => show(query.db, key), { "aria-current": key === value?.key && "true" }),
    );
  const folder = (it) => {
    const isOpen = unfolded.has(it.prefix);
    const toggle = () => unfolded.delete(it.prefix) || unfolded.add(it.prefix);
    const label = [it.prefix.slice(from), h("small", count(it.keys.length))];
    return h(
      "li",
      button(label, toggle, { "aria-expanded": String(isOpen) }),
      isOpen && tree((it.tree ??= branches(it.keys, it.prefix.length))),
    );
  };
  const rest =
    items.length > SHOWN_MAX &&
    h("li", note(`and ${count(items.length - SHOWN_MAX)} more: search for a longer prefix`));
  return h(
    "ul.tree",
    items.slice(0, SHOWN_MAX).map((it) => (it.keys ? folder(it) : leaf(it))),
    rest,
  );
}

/** Opens a key, from whichever page. */
export function show(db, key) {
  if (db !== query.db) ask({ db });
  value = new Value(db, key, (commands) => read(commands, db), scan);
  location.hash = "keys";
}

function ask(changes) {
  Object.assign(query, changes);
  value = null;
  scan();
}

/** Exactly those that were found, not what matches by then. */
function deleteFound({ db, keys }) {
  let letters = 0;
  const portions = grouped(keys, (key) => Math.floor((letters += key.length + 5) / LETTERS_MAX));
  const act = async () => {
    for (const portion of portions) await change([["UNLINK", ...portion]], { db });
  };
  confirm({
    title: `Delete ${plural(keys.length, "key")}`,
    verb: "Delete",
    isDangerous: true,
    word: `delete ${keys.length}`,
    text: `Deletes only the keys that this search has found so far in database ${db}.`,
    cli: () => line("UNLINK", ...keys.slice(0, 10)) + (keys.length > 10 ? " …" : ""),
    act,
    done: () => ask({}),
  });
}

const create = () =>
  confirmCommands({
    title: "Add a string",
    verb: "Add",
    options: { db: query.db },
    done: scan,
    text: "An existing key is not overwritten. Use the shell to create other types.",
    fields: [
      { name: "key", label: "Key", required: true },
      { name: "text", label: "Value", rows: 4 },
    ],
    commands: ({ key, text }) => [["SET", word(key), word(text), "NX"]],
  });

function results(all) {
  const isWhole = all.cursor === "0";
  const more = all.keys.length < KEYS_MAX ? button("Scan more", () => scan(all)) : "search for a longer prefix";
  return [
    h("div.scroll", all.keys.length ? tree(all.tree) : empty(isWhole ? "No keys." : "No keys found yet.")),
    h(
      "footer.tools",
      h("span", plural(all.keys.length, "key"), !isWhole && " so far"),
      !isWhole && more,
      all.keys.length > 0 && button("Delete these", () => deleteFound(all), { class: "link danger" }),
    ),
  ];
}

function view() {
  if (!found) scan();
  const types = [["", "Any"], ...Object.entries(TYPES).map(([type, { label }]) => [type, label])];
  return [
    form(
      "form.tools",
      ({ db, pattern }) => ask({ db: Number(db), pattern }),
      h("input.grow", {
        type: "search",
        name: "pattern",
        value: query.pattern,
        "aria-label": "Prefix or pattern",
        placeholder: "A prefix, or a pattern such as user:*:cart",
      }),
      h(
        "label.inline",
        "Database",
        h("input", { type: "number", name: "db", min: 0, value: query.db, required: true }),
      ),
      select("Type", types, query.type, (type) => ask({ type })),
      select(
        "Read",
        [
          [false, "Linearizable"],
          [true, "Local (may be stale)"],
        ],
        query.isLocal,
        (isLocal) => ask({ isLocal }),
      ),
      h("button.primary", "Search"),
    ),
    h(
      "div.browser",
      card(`Database ${query.db}`, button("Add a string", create), when(found, results)),
      value?.view() ?? card("Value", null, empty(["Select a key. Names are grouped by the separator ", code(":"), "."])),
    ),
  ];
}

export default { title: "Keys", icon: "M3 16a5 5 0 1 0 10 0a5 5 0 1 0-10 0M11.5 12.5L21 3M17 7l3 3", view };
