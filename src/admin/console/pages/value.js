// The value of one key, whatever its type, a page at a time.

import { Source, unescaped, word } from "../api.js";
import { confirmCommands } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, capital, count, plural, seconds } from "../format.js";
import { badge, button, card, empty, note, table, when } from "../widgets.js";

const ROWS = 100;
/** So much of a string is shown. */
const STRING_BYTES = 16 << 10;

const pairs = (flat) => flat.flatMap((it, at) => (at % 2 ? [] : [[it, flat[at + 1]]]));
const scanned =
  (rowsOf) =>
  ([cursor, flat]) => ({ rows: rowsOf(flat), next: cursor !== "0" && cursor });
const ranged =
  (rowOf) =>
  (all, from = 0) => ({ rows: all.map((it, at) => rowOf(it, from + at)), next: all.length === ROWS && from + ROWS });
const facts = (reply) => ({
  rows: (reply.map instanceof Array ? reply.map : pairs(reply)).map((pair) => pair.map((it) => it?.status ?? it)),
});

/**
 * By what TYPE says. `size` is the command that counts, `read` the one for the page that begins at `from`, and `page`
 * makes `{rows, next}` or `{text}` of its reply. `add` is a command and what it needs; `remove` takes the first cell of a row.
 */
export const TYPES = {
  string: {
    label: "String",
    size: "STRLEN",
    read: (key) => ["GETRANGE", key, 0, STRING_BYTES - 1],
    page: (text) => ({ text }),
  },
  hash: {
    label: "Hash",
    size: "HLEN",
    columns: ["Field", "Value"],
    add: ["HSET", "field", "value"],
    remove: "HDEL",
    read: (key, from = 0) => ["HSCAN", key, from, "COUNT", ROWS],
    page: scanned(pairs),
  },
  list: {
    label: "List",
    size: "LLEN",
    columns: ["Index", "Element"],
    add: ["RPUSH", "element"],
    read: (key, from = 0) => ["LRANGE", key, from, from + ROWS - 1],
    page: ranged((it, at) => [at, it]),
  },
  set: {
    label: "Set",
    size: "SCARD",
    columns: ["Member"],
    add: ["SADD", "member"],
    remove: "SREM",
    read: (key, from = 0) => ["SSCAN", key, from, "COUNT", ROWS],
    page: scanned((all) => all.map((it) => [it])),
  },
  zset: {
    label: "Sorted set",
    size: "ZCARD",
    columns: ["Member", "Score"],
    add: ["ZADD", "score", "member"],
    remove: "ZREM",
    read: (key, from = 0) => ["ZRANGE", key, from, from + ROWS - 1, "WITHSCORES"],
    page: ranged(([member, score]) => [member, score.number]),
  },
  stream: {
    label: "Stream",
    size: "XLEN",
    columns: ["ID", "Fields"],
    remove: "XDEL",
    read: (key, from = "+") => ["XREVRANGE", key, from, "-", "COUNT", ROWS],
    page: (all) => ({
      rows: all.map(([id, flat]) => [
        id,
        pairs(flat)
          .map((it) => it.join(" = "))
          .join("\n"),
      ]),
      next: all.length === ROWS && `(${all.at(-1)[0]}`,
    }),
  },
  "ReJSON-RL": {
    label: "JSON",
    read: (key) => ["JSON.GET", key, "INDENT", "  ", "NEWLINE", "\\n", "SPACE", " "],
    page: (text) => ({ text }),
  },
  "MBbloom--": { label: "Bloom filter", columns: ["Field", "Value"], read: (key) => ["BF.INFO", key], page: facts },
  "CMSk-TYPE": { label: "Count-min sketch", columns: ["Field", "Value"], read: (key) => ["CMS.INFO", key], page: facts },
  MBbloomCF: { label: "Cuckoo filter", columns: ["Field", "Value"], read: (key) => ["CF.INFO", key], page: facts },
  "TopK-TYPE": { label: "Top-k sketch", columns: ["Field", "Value"], read: (key) => ["TOPK.INFO", key], page: facts },
  "TDIS-TYPE": { label: "T-digest", columns: ["Field", "Value"], read: (key) => ["TDIGEST.INFO", key], page: facts },
};

const isBinary = (word) => word.replaceAll("\\\\", "").includes("\\x");

export class Value {
  /** `read` runs commands in the key's database; `onDeleted` is called when it is gone. */
  constructor(db, key, read, onDeleted) {
    Object.assign(this, { db, key, read, onDeleted });
    this.turnTo();
  }

  turnTo(from) {
    this.from = from;
    this.source = new Source(() => this.fetch(from));
  }

  async fetch(from) {
    const { key, read } = this;
    const [{ status }, ttl] = await read([
      ["TYPE", key],
      ["TTL", key],
    ]);
    const type = TYPES[status];
    if (!type) return {};
    const [reply, size] = await read([type.read(key, from), ...(type.size ? [[type.size, key]] : [])]);
    const [estimate] = type === TYPES.string && reply.startsWith("HYLL\\x0") ? await read([["PFCOUNT", key]]) : [];
    return { type, ttl, size, estimate, ...type.page(reply, from) };
  }

  /** A button that asks before it runs what `command` makes of the values of its fields. */
  offer(verb, title, command, { fields, done, ...plan } = {}, attributes = {}) {
    const after = () => (this.turnTo(this.from), done?.());
    const ask = () =>
      confirmCommands({
        title,
        verb,
        fields,
        commands: (values) => [command(values)],
        options: { db: this.db },
        done: after,
        ...plan,
      });
    return button(verb, ask, attributes);
  }

  tools({ type, size, text }) {
    const { key } = this;
    const [add, ...needs] = type.add ?? [];
    // A field of a form would not give back what is cut, no text, or has other ends of lines.
    const isEditable =
      type === TYPES.string && size <= STRING_BYTES && !isBinary(text) && !unescaped(text).includes("\r");
    return [
      isEditable &&
        this.offer("Edit", "Edit the string", (it) => ["SET", key, word(it.text), "XX", "KEEPTTL"], {
          fields: [{ name: "text", label: "Value", rows: 8, value: unescaped(text) }],
        }),
      add &&
        this.offer(
          "Add",
          `Add to the ${type.label.toLowerCase()}`,
          (it) => [add, key, ...needs.map((name) => word(it[name]))],
          { fields: needs.map((name) => ({ name, label: capital(name) })) },
        ),
      this.offer("Expire", "Set the time to live", (it) => (it.ttl ? ["EXPIRE", key, it.ttl] : ["PERSIST", key]), {
        fields: [{ name: "ttl", label: "TTL in seconds (leave empty for no expiry)", type: "number", min: 1 }],
      }),
      this.offer(
        "Delete",
        "Delete the key",
        () => ["UNLINK", key],
        { isDangerous: true, done: this.onDeleted },
        { class: "link danger" },
      ),
    ];
  }

  content({ type, size, text, rows, next }) {
    if (!rows) {
      const cut = size > STRING_BYTES && note(`Showing the first ${bytes(STRING_BYTES)}.`);
      return [h("pre.scroll", { tabindex: 0 }, isBinary(text) ? text : unescaped(text)), cut];
    }
    const remove = ([it]) =>
      this.offer(
        "Remove",
        `Remove from the ${type.label.toLowerCase()}`,
        () => [type.remove, this.key, it],
        { isDangerous: true },
        { class: "link danger", "aria-label": `Remove ${it}` },
      );
    const columns = type.columns.map((heading, at) => [heading, (row) => row[at], "data"]);
    return [
      h(
        "div.scroll",
        table(
          "Elements",
          type.remove ? [...columns, ["Actions", remove, "actions"]] : columns,
          rows,
          "No elements on this page.",
          Infinity,
        ),
      ),
      h(
        "footer.tools",
        this.from && button("First page", () => this.turnTo()),
        next && button("Next page", () => this.turnTo(next)),
      ),
    ];
  }

  view() {
    const body = (value) => {
      const { type, ttl, size, estimate } = value;
      if (!type) return empty("There is no such key.");
      const summary = [
        size != null && (type === TYPES.string ? bytes(size) : plural(size, "element")),
        estimate != null && `HyperLogLog of about ${count(estimate)}`,
        ttl < 0 ? "does not expire" : `expires in ${seconds(ttl)}`,
      ];
      return [
        h(
          "div.tools",
          badge(type.label, "accent"),
          h("span.grow", summary.filter(Boolean).join(" · ")),
          this.tools(value),
        ),
        this.content(value),
      ];
    };
    return card(
      h("code", this.key || '""'),
      button("Refresh", () => this.turnTo(this.from)),
      when(this.source, body),
    );
  }
}
