// The slow logs of all nodes as one.

import { Source, line } from "../api.js";
import { meters } from "../charts.js";
import { answers, askAll } from "../cluster.js";
import { confirmCommands } from "../dialogs.js";
import { count, descending, grouped, micros, moment, most, sum } from "../format.js";
import { button, card, code, problem, table, when } from "../widgets.js";

const entry = ([, time, took, words, client, name]) => ({ time, took, words, client: `${client} ${name}` });
const log = new Source(() => askAll(["SLOWLOG", "GET", 128], (all) => all.map(entry)), 4900);

/** The command and its first word, without the numbers that tell one key of a kind from another. */
const shape = ({ words: [command, first = ""] }) =>
  `${command.toUpperCase()} ${first.slice(0, 60).replace(/[\da-f-]{8,}|\d+/g, "*")}`;

const reset = ({ members }) =>
  confirmCommands({
    title: "Clear the slow logs of all nodes",
    verb: "Clear",
    done: () => log.expire(),
    commands: () => [["SLOWLOG", "RESET"]],
    options: { members: members.filter(answers).map((it) => it.id) },
  });

function page(view, { rows, failures }) {
  const time = (all) => sum(all, (it) => it.took);
  const shapes = descending(grouped(rows, shape), time).slice(0, 10);
  const nothing = "No request took longer than slowlog-log-slower-than.";
  return [
    failures.slice(0, 3).map(problem),
    card(
      "By pattern",
      null,
      table(
        "Patterns",
        [
          ["Pattern", (all) => shape(all[0]), "data"],
          ["Requests", (all) => count(all.length), "number"],
          ["Slowest", (all) => micros(most(all, (it) => it.took)), "number"],
          meters("Total time", shapes, time, micros),
        ],
        shapes,
        nothing,
      ),
    ),
    card(
      "Newest first",
      button("Clear", () => reset(view)),
      table(
        "Slow requests",
        [
          ["Time", (it) => moment(1000 * it.time)],
          ["Node", (it) => it.node, "number"],
          ["Duration", (it) => micros(it.took), "number"],
          ["Request", (it) => line(...it.words).slice(0, 300), "data"],
          ["Client", (it) => code(it.client)],
        ],
        descending(rows, (it) => it.time),
        nothing,
      ),
    ),
  ];
}

export default {
  title: "Slow log",
  icon: "M4 13a8 8 0 1 0 16 0a8 8 0 1 0-16 0M12 9v4l3 2M9 2h6",
  view: (view) => when(log, (all) => page(view, all)),
};
