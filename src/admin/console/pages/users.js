// The users of ACL, what they may do, and what this node has denied them.

import { Source, fields, line, run, send, word } from "../api.js";
import { confirmCommands } from "../dialogs.js";
import { h } from "../dom.js";
import { count, seconds } from "../format.js";
import { badge, button, card, columns, form, table, when } from "../widgets.js";

const users = new Source(async () => (await run([["ACL", "LIST"]]))[0].map(user), 9900);
const denials = new Source(async () => (await run([["ACL", "LOG", 50]]))[0].map(fields), 4900);
const done = () => users.expire();

/** The answer to the last question of the form. */
let trial = null;

function user(text) {
  const [, name, ...rules] = text.split(" ");
  const isRight = (rule) => !/^(#|on$|off$|nopass$|(skip-)?sanitize-payload$)/.test(rule);
  return {
    name,
    isOn: rules.includes("on"),
    isOpen: rules.includes("nopass"),
    passwords: rules.filter((it) => it[0] === "#").length,
    rights: rules.filter(isRight).join(" "),
  };
}

function edit(name) {
  const words = (it, password) => [
    "ACL",
    "SETUSER",
    name ?? word(it.name),
    ...word(it.rules).split(" ").filter(Boolean),
    ...(it.password ? ["resetpass", `>${password}`] : []),
  ];
  confirmCommands({
    title: name ? `Change ${name}` : "Add a user",
    verb: "Set",
    done,
    text: "These rules are added to the user's existing rules. Console access requires +info.",
    fields: [
      !name && { name: "name", label: "Name", required: true },
      {
        name: "rules",
        label: "Rules",
        value: name ? "" : "on ~* +@read +info",
        placeholder: "off, ~cache:*, -@dangerous …",
      },
      { name: "password", label: name ? "New password (replaces all existing ones)" : "Password", type: "password" },
    ].filter(Boolean),
    commands: (it) => [words(it, word(it.password))],
    cli: (it) => line(...words(it, "PASSWORD")),
  });
}

const remove = (name) =>
  confirmCommands({
    title: `Delete ${name}`,
    verb: "Delete",
    text: "The user's connections will be closed.",
    isDangerous: true,
    done,
    commands: () => [["ACL", "DELUSER", name]],
  });

const list = (all) =>
  table(
    "Users",
    [
      ["User", (it) => it.name, "data"],
      ["State", (it) => badge(it.isOn ? "on" : "off", it.isOn && "good")],
      ["Passwords", (it) => (it.isOpen ? badge("not required", "warn") : count(it.passwords))],
      ["Rules", (it) => it.rights, "data"],
      [
        "Actions",
        ({ name }) => [
          button("Change", () => edit(name), { class: "link", "aria-label": `Change ${name}` }),
          name !== "default" &&
            button("Delete", () => remove(name), { class: "link danger", "aria-label": `Delete ${name}` }),
        ],
        "actions",
      ],
    ],
    all,
  );

function tester() {
  const submit = ({ name, command }) =>
    (trial = new Source(async () => (await send([`${line("ACL", "DRYRUN", word(name))} ${command}`]))[0].replies[0]));
  const verdict = (reply) =>
    h("p.notice", { class: reply.status ? "good" : "bad" }, reply.status ? "Allowed" : (reply.error ?? reply));
  return [
    form(
      "form.tools",
      submit,
      h("input", { name: "name", "aria-label": "User", placeholder: "User", required: true, size: 10 }),
      h("input.grow", { name: "command", "aria-label": "Command", placeholder: "SET cache:1 value", required: true }),
      h("button", "Test"),
    ),
    h("div", { role: "status" }, trial && when(trial, verdict)),
  ];
}

const denied = (all) =>
  table(
    "Denials",
    [
      ["User", (it) => it.username, "data"],
      ["Denied", (it) => `${it.reason} ${it.object}`, "data"],
      ["Count", (it) => count(it.count), "number"],
      ["Age", (it) => seconds(Number(it["age-seconds"].number)), "number"],
    ],
    all,
    "No denied requests.",
  );

export default {
  title: "Users",
  icon: "M8 7a4 4 0 1 0 8 0a4 4 0 1 0-8 0M4 21a8 7 0 0 1 16 0",
  view: ({ node }) => [
    card(
      "ACL users",
      button("Add a user", () => edit()),
      when(users, list),
    ),
    columns(
      card("Check permissions", "the command is not executed", tester()),
      card(`Denied on node ${node}`, null, when(denials, denied)),
    ),
  ],
};
