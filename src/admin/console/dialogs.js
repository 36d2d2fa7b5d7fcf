// The one way to change anything: a dialog that says what will happen, and the line that does the same in a terminal.

import { Source, access, change, line } from "./api.js";
import { fill, h, onRedraw, redraw } from "./dom.js";
import { capital } from "./format.js";
import { button, form, note, problem, terminal, when } from "./widgets.js";

const TOAST_MS = 8000;
const element = document.querySelector("dialog");
let open = null;

/** What the last change has done, for a while. */
export const toast = { text: "", until: 0 };

export function changesSwitch() {
  const onchange = (event) => (access.allowsChanges = event.target.checked);
  return h(
    "label.switch",
    h("input", { type: "checkbox", role: "switch", checked: access.allowsChanges, onchange }),
    "Allow changes",
  );
}

/**
 * Asks before a change. `title` and `verb` name it, `text` explains. `fields` are `{name, label, ...attributes}`, with
 * `options` for a choice and `rows` for long text. `isDangerous` colours it, and `word` has to be typed first.
 * These are given the values of the fields:
 *   `preview`  finds out what will happen, and returns a view of it; if it throws a refusal, the change is not offered
 *   `word`     if it depends on them
 *   `cli`      the line for a terminal
 *   `act`      makes the change, and may return `{message}`
 * `done` is called when that has succeeded.
 */
export function confirm(plan) {
  const { fields = [] } = plan;
  const values = Object.fromEntries(fields.map((it) => [it.name, it.value ?? it.options?.[0]?.[0] ?? ""]));
  open = { ...plan, fields, values, typed: "", isBusy: false, error: null };
  lookAhead(open);
  element.replaceChildren(view(open));
  element.showModal();
}

/** The same for a change by commands of Redis, which `commands` makes of the values. */
export function confirmCommands({ commands, options, ...plan }) {
  const select = options?.db ? [["SELECT", options.db]] : [];
  const cli = (values) => [...select, ...commands(values)].map((words) => line(...words)).join("\n");
  const act = async (values) => {
    const [reply] = await change(commands(values), options);
    return reply === null ? { message: `${plan.title}: nothing has changed` } : null;
  };
  confirm({ cli, act, ...plan });
}

function lookAhead(dialog) {
  const { preview, fields, values } = dialog;
  const isFilled = fields.every((it) => !it.required || values[it.name]);
  dialog.outlook = preview && isFilled && new Source(() => preview(values));
}

function field(dialog, { label, options, ...attributes }) {
  const oninput = ({ target }) => {
    dialog.values[attributes.name] = target.type === "checkbox" ? target.checked : target.value;
    lookAhead(dialog);
  };
  const all = {
    ...attributes,
    oninput,
    autocomplete: attributes.type === "password" ? "new-password" : "off",
    spellcheck: "false",
  };
  if (attributes.type === "checkbox") return h("label.check", h("input", all), label);
  if (options)
    return h(
      "label",
      label,
      h(
        "select",
        all,
        options.map(([value, text]) => h("option", { value }, text)),
      ),
    );
  return h(
    "label",
    label,
    attributes.rows ? h("textarea", { ...all, value: null }, attributes.value) : h("input", all),
  );
}

function view(dialog) {
  const { title, verb, text, fields, values, outlook, cli, isBusy, error } = dialog;
  const word = dialog.word instanceof Function ? dialog.word(values) : dialog.word;
  const isForeseen = !outlook || (outlook.value && !outlook.error);
  const isReady = access.allowsChanges && isForeseen && !isBusy && (!word || dialog.typed === word);
  const oninput = (event) => (dialog.typed = event.target.value.trim());
  return form(
    "form",
    () => isReady && act(dialog),
    h("h2", { id: "dialog-title" }, title),
    text && note(text),
    fields.map((it) => field(dialog, it)),
    h("div", { "aria-live": "polite" }, outlook && when(outlook, (paint) => paint())),
    h("div", h("h3", "Equivalent command"), terminal(cli(values))),
    word && h("label", `Type “${word}” to confirm`, h("input", { oninput, autocomplete: "off" })),
    error && problem(error),
    h(
      "footer",
      changesSwitch(),
      button("Cancel", () => element.close()),
      h("button", { class: dialog.isDangerous ? "danger" : "primary", disabled: !isReady }, isBusy ? "Working…" : verb),
    ),
  );
}

async function act(dialog) {
  [dialog.isBusy, dialog.error] = [true, null];
  try {
    const done = await dialog.act(dialog.values);
    tell(done?.message ?? `${dialog.title}: done`);
    if (open === dialog) element.close();
    dialog.done?.();
  } catch (error) {
    dialog.error = error;
    if (open !== dialog || !element.open) tell(`${dialog.title}: ${error.message}`);
  }
  dialog.isBusy = false;
  redraw();
}

const tell = (text) => Object.assign(toast, { text: capital(text), until: Date.now() + TOAST_MS });

onRedraw(() => {
  if (access.refusal) element.close();
  // What was typed, which may be a password, does not outlast its dialog.
  if (!element.open) open = null;
  fill(element, open && view(open));
});
