// A live migration from Redis or Valkey, from its start to the cut-over.

import { ask, polled } from "../api.js";
import { cli } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, count, seconds } from "../format.js";
import { button, card, code, note, problem, terminal, tiles, when } from "../widgets.js";

const status = polled("migration", 1900);
const done = () => status.expire();

const STEPS = [
  ["none", "Connect to the source", "This cluster must be empty. It refuses writes until the cutover."],
  ["copying", "Copy", "All data is copied while the source keeps serving clients."],
  [
    "following",
    "Replicate and cut over",
    "New writes are replicated. After the cutover, the source refuses writes and this cluster accepts them.",
  ],
];

const CUTOVERS = [
  ["stop", "Block writes on the source"],
  ["stopped", "Clients have already stopped writing"],
  ["gone", "The source is gone (unreplicated writes are lost)"],
];

const start = () =>
  confirm({
    title: "Start a migration",
    verb: "Start",
    done,
    fields: [
      { name: "host", label: "Host", required: true },
      { name: "port", label: "Port", type: "number", min: 1, max: 65535, value: 6379, required: true },
      { name: "user", label: "User (optional)" },
      { name: "password", label: "Password (optional)", type: "password" },
      { name: "tls", label: "Use TLS", type: "checkbox" },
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
    text: "This cluster waits for the source's last write, then accepts writes. Point your clients at it afterwards.",
    fields: [{ name: "source", label: "Source", options: CUTOVERS }],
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
    text: "Deletes all migrated data from this cluster. The source keeps its data.",
    cli: () => cli("migrate abort"),
    act: () => ask("DELETE", "migration"),
  });

const progress = (it) => [
  tiles(
    ["Keys copied", count(it.keys_copied), `the source has ${count(it.keys_at_source)}`],
    ["Replication lag", bytes(it.lag_bytes), `at offset ${count(it.offset)}`],
    [
      "Time left",
      seconds(it.seconds_left),
      it.phase === "copying" ? "until the copy is complete" : "until it has caught up",
    ],
    ["Skipped", count(it.left_out.count), "not supported by Talus"],
  ),
  it.left_out.count > 0 &&
    card(
      "Skipped",
      null,
      h(
        "ul.plain",
        it.left_out.first.map((what) => h("li", code(what))),
      ),
    ),
  card("Compare before the cutover", null, terminal(cli("migrate verify redis://SOURCE"))),
];

function page(it) {
  const step = ([phase, title, text]) =>
    h("li", { "aria-current": phase === it.phase && "step" }, h("strong", title), note(text));
  const tools =
    it.phase === "none"
      ? button("Start a migration", start, { class: "primary" })
      : [button("Abort", abort), button("Cut over", cutOver, { class: "primary", disabled: it.phase === "copying" })];
  return [
    it.problem && problem({ message: it.problem }),
    card(it.source ? `From ${it.source}` : "Migrate from Redis or Valkey", tools, h("ol.steps", STEPS.map(step))),
    it.phase !== "none" && progress(it),
  ];
}

const view = () => when(status, page);

export default { title: "Migration", icon: "M3 12h12M11 8l4 4-4 4M14 4h7v16h-7", view };
