// A live migration from Redis or Valkey, from its start to the cut-over.

import { ask, polled } from "../api.js";
import { cli, isSplit } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, count, seconds } from "../format.js";
import { button, card, code, empty, note, problem, terminal, tiles, when } from "../widgets.js";

const status = polled("migration", 1900);
const done = () => status.expire();

const STEPS = [
  ["none", "Name the source", "This cluster must be empty. It takes no writes until the cut-over."],
  ["copying", "Copy", "All data comes over while the source goes on serving."],
  [
    "following",
    "Follow and cut over",
    "Changes keep coming. At the cut-over the source refuses writes, and this cluster takes them.",
  ],
];

const CUTOVERS = [
  ["stop", "Have it refuse writes"],
  ["stopped", "Nobody writes to it any more"],
  ["gone", "It is gone: what has not arrived is lost"],
];

const start = () =>
  confirm({
    title: "Follow a source",
    verb: "Start",
    done,
    fields: [
      { name: "host", label: "Host", required: true },
      { name: "port", label: "Port", type: "number", min: 1, max: 65535, value: 6379, required: true },
      { name: "user", label: "User, if not the default one" },
      { name: "password", label: "Password, if it needs one", type: "password" },
      { name: "tls", label: "It speaks TLS", type: "checkbox" },
    ],
    cli: ({ host, port, user, password, tls }) =>
      cli(`migrate start redis${tls ? "s" : ""}://${password && `${user}:PASSWORD@`}${host || "HOST"}:${port}`),
    act: ({ host, port, user, password, tls }) =>
      ask("POST", "migration", {
        server: { host, port: Number(port), user: user || null, password: password || null, tls: Boolean(tls) },
      }),
  });

const cutOver = () =>
  confirm({
    title: "Cut over",
    verb: "Cut over",
    word: "cut over",
    done,
    text: "This cluster waits for the last write of the source, and takes writes from then on. Then send the clients here.",
    fields: [{ name: "source", label: "The source", options: CUTOVERS }],
    cli: ({ source }) => cli(`migrate cutover${source === "stop" ? "" : ` --source-${source}`}`),
    act: (how) => ask("POST", "migration/cutover", how),
  });

const abort = () =>
  confirm({
    title: "Abort the migration",
    verb: "Abort",
    word: "abort",
    isDangerous: true,
    done,
    text: "All that has come is deleted here. The source stays as it is.",
    cli: () => cli("migrate abort"),
    act: () => ask("DELETE", "migration"),
  });

const progress = (it) => [
  tiles(
    ["Keys copied", count(it.keys_copied), `the source has ${count(it.keys_at_source)}`],
    ["Behind by", bytes(it.lag_bytes), `at offset ${count(it.offset)}`],
    [
      "Time left",
      seconds(it.seconds_left),
      it.phase === "copying" ? "until the copy is whole" : "until it has caught up",
    ],
    ["Left out", count(it.left_out.count), "what does not exist here"],
  ),
  it.left_out.count > 0 &&
    card(
      "Left out",
      null,
      h(
        "ul.plain",
        it.left_out.first.map((what) => h("li", code(what))),
      ),
    ),
  card("Compare before the cut-over", null, terminal(cli("migrate verify redis://SOURCE"))),
];

function page(it) {
  const step = ([phase, title, text]) =>
    h("li", { "aria-current": phase === it.phase && "step" }, h("strong", title), note(text));
  const tools =
    it.phase === "none"
      ? button("Follow a source", start, { class: "primary" })
      : [button("Abort", abort), button("Cut over", cutOver, { class: "primary", disabled: it.phase === "copying" })];
  return [
    it.problem && problem({ message: it.problem }),
    card(it.source ? `From ${it.source}` : "Move here from Redis or Valkey", tools, h("ol.steps", STEPS.map(step))),
    it.phase !== "none" && progress(it),
  ];
}

const view = () =>
  isSplit()
    ? card("No migration", null, empty("Only a cluster that has never been split can follow a source."))
    : when(status, page);

export default { title: "Migration", icon: "M3 12h12M11 8l4 4-4 4M14 4h7v16h-7", view };
