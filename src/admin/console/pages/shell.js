// Commands as in redis-cli, with help from COMMAND DOCS.
//
// Every line has a connection of its own. So the database is remembered here, and a transaction is sent with its EXEC.

import { Source, access, fields, quoted, run, send } from "../api.js";
import { h, redraw } from "../dom.js";
import { capital } from "../format.js";
import { button, card, code, empty, form, note, when } from "../widgets.js";

const ENTRIES_MAX = 100;
const LETTERS_MAX = 50_000;
const SUGGESTIONS_MAX = 12;

/** What is known of each command, by its name in capitals. */
const docs = new Source(
  async () => new Map(described((await run([["COMMAND", "DOCS"]]))[0]).sort(([a], [b]) => (a < b ? -1 : 1))),
);

const entries = [];
const state = { db: 0, typed: "", back: 0, queued: null, last: Promise.resolve() };

function described({ map }) {
  return map.flatMap(([name, reply]) => {
    const facts = fields(reply);
    return [[name.replace("|", " ").toUpperCase(), facts], ...(facts.subcommands ? described(facts.subcommands) : [])];
  });
}

function syntax(reply) {
  const { type, name, token, flags = [], arguments: parts } = fields(reply);
  const has = (flag) => flags.some((it) => it.status === flag);
  const inner = parts ? parts.map(syntax).join(type === "oneof" ? " | " : " ") : type !== "pure-token" && name;
  const text = [token, inner, has("multiple") && `[${inner} ...]`].filter(Boolean).join(" ");
  return has("optional") ? `[${text}]` : type === "oneof" ? `<${text}>` : text;
}

function printed(reply) {
  if (reply === null) return "(nil)";
  if (typeof reply === "string") return quoted(reply);
  if (typeof reply === "number") return `(integer) ${reply}`;
  if (typeof reply === "boolean") return `(${reply})`;
  if (Array.isArray(reply)) return numbered(reply.map(printed), ")");
  if (reply.map)
    return numbered(
      reply.map.map(([key, value]) => hang(`${printed(key)} => `, printed(value))),
      "#",
    );
  return reply.status ?? reply.text ?? (reply.error ? `(error) ${reply.error}` : `(number) ${reply.number}`);
}

const hang = (head, text) => head + text.replaceAll("\n", `\n${" ".repeat(Math.min(head.length, 8))}`);

function numbered(items, mark) {
  const width = String(items.length).length;
  return items.map((it, at) => hang(`${String(at + 1).padStart(width)}${mark} `, it)).join("\n") || "(empty)";
}

async function reply(line) {
  const verb = line.split(/\s/)[0].toUpperCase();
  if (verb === "MULTI" && !state.queued) return ((state.queued = [line]), { status: "OK" });
  if (state.queued && verb !== "EXEC" && verb !== "DISCARD") return (state.queued.push(line), { status: "QUEUED" });
  const lines = [...(state.queued ?? []), line];
  state.queued = null;
  const [{ replies }] = await send(lines, { db: state.db, allow_changes: access.allowsChanges });
  if (verb === "SELECT" && replies[0].status) state.db = Number(line.match(/\d+/));
  return replies.find((it) => it?.error) ?? replies.at(-1);
}

const prompt = () => `${state.db ? `[${state.db}]` : ""}${state.queued ? "(TX)" : ""}>`;

/** Lines are answered in the order in which they were entered. */
function enter() {
  const entry = { prompt: prompt(), line: state.typed.trim(), text: "…" };
  Object.assign(state, { typed: "", back: 0 });
  document.getElementById("line").value = "";
  if (!entry.line) return;
  if (entries.push(entry) > ENTRIES_MAX) entries.shift();
  state.last = state.last.then(async () => {
    const answer = await reply(entry.line).catch(({ message, help }) => ({
      error: help ? `${message}: ${help}` : message,
    }));
    const text = printed(answer);
    Object.assign(entry, {
      isError: Boolean(answer?.error),
      text: text.length > LETTERS_MAX ? `${text.slice(0, LETTERS_MAX)}\n(truncated)` : text,
    });
    redraw();
  });
}

const suggestions = () => [...(docs.value?.keys() ?? [])].filter((name) => name.startsWith(state.typed.toUpperCase()));

/** Tab moves on as ever when there is nothing to complete. */
function onkeydown(event) {
  const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
  const [completed] = event.key === "Tab" && !event.shiftKey && /\S$/.test(state.typed) ? suggestions() : [];
  if (!step && !completed) return;
  event.preventDefault();
  state.back = Math.max(0, Math.min(entries.length, state.back + (step ?? 0)));
  state.typed = completed ? `${completed} ` : (entries[entries.length - state.back]?.line ?? "");
}

function help(all) {
  const words = state.typed.trim().toUpperCase().split(/\s+/);
  const name = [words.slice(0, 2).join(" "), words[0]].find((it) => all.has(it));
  const { summary, complexity, since, arguments: parts = [] } = all.get(name) ?? {};
  const choose = (name) => () => ((state.typed = `${name} `), document.getElementById("line").focus());
  const others = state.typed
    ? suggestions()
        .filter((it) => it !== name)
        .slice(0, SUGGESTIONS_MAX)
    : [];
  return [
    name &&
      h(
        "div.usage",
        code([name, ...parts.map(syntax)].join(" ")),
        h("p", summary),
        note(`${capital(complexity)} · since ${since}`),
      ),
    h(
      "div.tools",
      others.map((it) => button(code(it), choose(it))),
    ),
    !name && !others.length && empty("Type a command. Press Tab to complete it, or ↑ and ↓ for history."),
  ];
}

const entry = ({ prompt, line, text, isError }) =>
  h("div", h("p.typed", `${prompt} ${line}`), h("pre", { class: isError && "bad" }, text));

const view = ({ node }) =>
  h(
    "div.shell",
    card(
      `Node ${node}`,
      access.allowsChanges ? "changes are allowed" : "read-only",
      h(
        "div.screen",
        h("div.history", { role: "log", tabindex: 0, "aria-label": "Replies" }, h("div", entries.map(entry))),
        form(
          "form",
          enter,
          h("span", prompt()),
          h("input", {
            id: "line",
            "aria-label": "Command",
            placeholder: "INFO raft",
            autocomplete: "off",
            spellcheck: "false",
            value: state.typed,
            oninput: (event) => (state.typed = event.target.value),
            onkeydown,
          }),
        ),
      ),
    ),
    card("Help", null, when(docs, help)),
  );

export default { title: "Shell", icon: "M4 6l6 6-6 6M13 18h7", view };
