// The shards: which slots each has and where it lives, and the changes of that. Those are answered when they are planned.

import { ask } from "../api.js";
import { meters } from "../charts.js";
import { answers, cli, isSplit, shards, toneOf } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, capital, count, plural, rate, sum } from "../format.js";
import { badge, button, card, note, problem, table, when } from "../widgets.js";

const SLOTS = 16_384;
const SHARDS_MAX = 1024;
const MOVES_SHOWN = 10;

const done = () => shards.expire();
const range = ({ first, last }) => `${first}–${last}`;
const list = (ids) => ids.join(", ") || "–";
/** Steps of the golden angle keep the colours of any few nodes apart. */
const colour = (id) => (id == null ? { class: "bad" } : { class: "hue", style: `--hue: ${45 + 137.5 * id}` });
const marked = (id) => [h("span.dot", colour(id)), ` ${id ?? "none"}`];

const TONES = { healthy: "good", unavailable: "bad" };
const condition = (shard) => badge(shard.condition.replace("_", "-"), TONES[shard.condition] ?? "warn");

function voters(shard) {
  const fault = (id) => ["unreachable", "damaged"].find((it) => shard[it].includes(id));
  return list(shard.voters.map((id) => (fault(id) ? `${id} (${fault(id)})` : id)));
}

/** The name of the one `field` is that in the request, and that of the flag. */
const confirmSplit = (title, { name, ...field }, text) =>
  confirm({
    title,
    text,
    verb: "Split",
    word: "split",
    isDangerous: true,
    done,
    fields: [{ name, type: "number", required: true, ...field }],
    preview: async (values) => {
      const { changes } = await ask("POST", "shards/split/preview", { [name]: Number(values[name]) });
      return () => changes.map((message) => problem({ message }));
    },
    cli: (values) => cli(`cluster split --${name} ${values[name] || "N"}`),
    act: (values) => ask("POST", "shards/split", { [name]: Number(values[name]) }),
  });

const splitAll = (planned) =>
  confirmSplit(
    "Split the cluster",
    {
      name: "shards",
      label: "Total shards",
      min: planned + 1,
      max: SHARDS_MAX,
      value: Math.min(2 * planned, SHARDS_MAX),
    },
    "Shards with the most slots are split first, in place. The cluster stays available.",
  );

const splitOne = ({ first, last }) =>
  confirmSplit(`Split slots ${range({ first, last })}`, {
    name: "at",
    label: "First slot of the new shard",
    min: first + 1,
    max: last,
    value: Math.ceil((first + last) / 2),
  });

function plan({ shards, moves }) {
  const shardOf = (move) => shards.find((it) => it.first === move.shard);
  return [
    table(
      "Moves",
      [
        ["Slots", (it) => range(shardOf(it))],
        ["From node", (it) => it.from ?? "–"],
        ["To node", (it) => it.to ?? "–"],
        ["Size", (it) => bytes(shardOf(it).bytes), "number"],
      ],
      moves,
      null,
      MOVES_SHOWN,
    ),
    h("p", `${plural(moves.length, "move")}, ${bytes(sum(moves, (it) => it.to && shardOf(it).bytes))} to be copied.`),
  ];
}

const balance = () =>
  confirm({
    title: "Balance the nodes",
    verb: "Start",
    done,
    text: "Moves replicas until the nodes are balanced. You can pause between moves.",
    preview: async () => {
      const state = await ask("GET", "shards");
      if (state.lacks_room) throw { message: "nothing can move", help: "no target node has enough disk space" };
      if (state.awaits_node) throw { message: "nothing can move", help: "a node is unreachable or drained" };
      if (!state.moves.length) throw { message: "nothing would move", help: "the nodes are balanced" };
      return () => plan(state);
    },
    cli: () => cli("cluster balance --start"),
    act: () => ask("POST", "shards/balance"),
  });

const pause = () =>
  confirm({
    title: "Pause balancing",
    verb: "Pause",
    done,
    text: "The moves in progress complete, and no further move starts.",
    cli: () => cli("cluster balance --pause"),
    act: () => ask("DELETE", "shards/balance"),
  });

function move(shard, takers) {
  const options = (ids) => ids.map((id) => [id, `Node ${id}`]);
  confirm({
    title: `Move a replica of slots ${range(shard)}`,
    verb: "Move",
    done,
    text: "The new replica catches up as a learner, then replaces the old one.",
    fields: [
      { name: "from", label: "From", options: options(shard.voters) },
      { name: "to", label: "To", options: options(takers) },
    ],
    cli: ({ from, to }) => cli(`cluster move ${shard.first} --from ${from} --to ${to}`),
    act: ({ from, to }) => ask("POST", "shards/move", { shard: shard.first, from: Number(from), to: Number(to) }),
  });
}

const cancelMove = () =>
  confirm({
    title: "Cancel the move",
    verb: "Cancel move",
    done,
    text: "All moves except repairs and zone corrections are cancelled. A new replica is deleted unless it has already caught up. Balancing is paused.",
    cli: () => cli("cluster cancel-move"),
    act: () => ask("DELETE", "shards/move"),
  });

function actions(shard, takers, running) {
  const others = takers.filter((id) => !shard.voters.includes(id));
  const offer = (label, onclick) => button(label, onclick, { class: "link", "aria-label": `${label} ${range(shard)}` });
  return [
    running.some((it) => it.shard === shard.first)
      ? offer("Cancel move", cancelMove)
      : isSplit() && others.length > 0 && offer("Move", () => move(shard, others)),
    shard.first < shard.last && offer("Split", () => splitOne(shard)),
  ];
}

function bar(all) {
  const part = (shard) => {
    const width = (100 * (shard.last + 1 - shard.first)) / SLOTS;
    const leader = shard.leader == null ? "no leader" : `node ${shard.leader}`;
    const { class: tone, style = "" } = colour(shard.leader);
    const title = `Slots ${range(shard)}: ${leader}`;
    return h("span", { class: tone, style: `width: ${width}%; ${style}`, title }, width > 6 && leader);
  };
  return h("div.reigns.slots", { role: "img", "aria-label": "The slots by leader, as in the table" }, all.map(part));
}

function activity({ shards, is_steady, splits, is_balancing, leaving, running, moves }) {
  const all = [
    splits.length > 0 && `${plural(splits.length, "split")} pending`,
    is_balancing && `balancing: ${plural(moves.length, "move")} left`,
    running.length > 0 && `${plural(running.length, "replica")} moving`,
    ...leaving.map((id) => `node ${id} is leaving`),
  ].filter(Boolean);
  const unhealthy = shards.filter((it) => it.condition !== "healthy").length;
  const trouble = unhealthy ? `${plural(unhealthy, "shard")} not healthy` : !is_steady && "not steady";
  const rest = trouble ? badge(trouble, "warn") : badge("steady", "good");
  return all.length ? all.map((it) => badge(it, "accent")) : rest;
}

function slots(state, { members }) {
  const mayTake = (it) => it.role !== "replica" && answers(it) && !state.leaving.includes(it.id);
  const takers = members.filter(mayTake).map((it) => it.id);
  const planned = state.shards.length + state.splits.length;
  const columns = [
    ["Slots", range],
    ["Leader", (it) => marked(it.leader)],
    ["State", condition],
    ["Voters", voters],
    ["Learners", (it) => list(it.learners)],
    ["Keys", (it) => count(it.keys), "number"],
    ["Size", (it) => bytes(it.bytes), "number"],
    ["Requests/s", (it) => rate(it.requests_per_s), "number"],
    ["Activity", (it) => capital(it.doing ?? "–"), "text"],
    ["Actions", (it) => actions(it, takers, state.running), "actions"],
  ];
  return card(
    plural(state.shards.length, "shard"),
    [activity(state), button("Split", () => splitAll(planned), { disabled: planned >= SHARDS_MAX })],
    bar(state.shards),
    h("div.scroll", table("Shards", columns, state.shards, null, SHARDS_MAX)),
    !isSplit() && note("This cluster has never been split: every node has all keys, and one leader orders all writes."),
  );
}

function nodes({ shards, is_balancing }, { members }) {
  const rows = members.map(({ id, state }) => {
    const held = shards.filter((it) => it.voters.includes(id) || it.learners.includes(id));
    return { id, state, held, leads: held.filter((it) => it.leader === id).length };
  });
  return card(
    "Distribution by node",
    isSplit() && (is_balancing ? button("Pause balancing", pause) : button("Balance", balance)),
    table(
      "Shards by node",
      [
        ["Node", (it) => marked(it.id)],
        ["State", (it) => badge(it.state, toneOf(it.state))],
        meters("Replicas", rows, (it) => it.held.length, count),
        meters("Leaders", rows, (it) => it.leads, count),
        meters("Size", rows, (it) => sum(it.held, (shard) => shard.bytes), bytes),
      ],
      rows,
    ),
  );
}

/** For a page of which `what` holds only for the system shard once there are others. */
export const ofSystemShard = (what) =>
  isSplit() &&
  note(
    `${what} refer to the system shard, which holds cluster metadata. Keys are stored in the data `,
    h("a", { href: "#shards" }, "shards"),
    ".",
  );

export default {
  title: "Shards",
  icon: "M3 5h18v14H3zM9 5v14M15 5v14",
  view: (view) => when(shards, (state) => [slots(state, view), nodes(state, view)]),
};
