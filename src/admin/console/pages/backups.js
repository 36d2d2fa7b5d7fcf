// Backups: where they lie, how recent they are, and the work on them.

import { ask, now, polled } from "../api.js";
import { meter } from "../charts.js";
import { cli, isSplit } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { bytes, capital, count, descending, moment, seconds } from "../format.js";
import { badge, button, card, note, table, terminal, tiles, when } from "../widgets.js";

const backup = polled("backup", 4900);
const jobs = polled("backup/jobs", 1900);
const done = () => [backup, jobs].forEach((it) => it.expire());

const create = () =>
  confirm({
    title: "Take a backup",
    verb: "Start",
    text: "One member writes the backup and verifies it with a test restore. The cluster stays available.",
    cli: () => cli("backup create"),
    done,
    act: async () => ({ message: `node ${(await ask("POST", "backup/jobs")).node} started a backup` }),
  });

const schedule = ({ every_s }) =>
  confirm({
    title: "Schedule backups",
    verb: "Set",
    done,
    fields: [
      {
        name: "hours",
        label: "Hours between backups (leave empty to disable the schedule)",
        type: "number",
        min: 1,
        value: Math.ceil(every_s / 3600) || 24,
      },
    ],
    cli: ({ hours }) => cli(`backup schedule ${hours ? `--every ${hours}h` : "--off"}`),
    act: ({ hours }) => ask("POST", "backup/schedule", { every_s: hours ? 3600 * hours : null }),
  });

const work = (all) =>
  table(
    "Jobs",
    [
      ["Node", (it) => it.node],
      ["Started", (it) => moment(it.begun_ms)],
      ["Phase", (it) => badge(it.phase, { done: "good", failed: "bad" }[it.phase] ?? "accent")],
      [
        "Progress",
        (it) => (it.outcome ? capital(it.outcome) : meter(it.bytes_done, it.bytes_total, bytes(it.bytes_done))),
        "text",
      ],
    ],
    descending(all, (it) => it.begun_ms),
    "No backup jobs since the nodes started.",
  );

const page = (state) => [
  tiles(
    [
      "Last verified by a restore",
      state.verified_ms ? `${seconds(Math.max(now() - state.verified_ms, 0) / 1000)} ago` : "Never",
      state.verified_ms && moment(state.verified_ms),
    ],
    ["Schedule", state.every_s ? `Every ${seconds(state.every_s)}` : "None", state.location],
    isSplit()
      ? ["Log archived", "By shard", "since the first backup, for point-in-time restore"]
      : ["Log archived up to", count(state.archived_index), "available for point-in-time restore"],
  ),
  card(
    "Latest job on each node",
    [button("Schedule", () => schedule(state)), button("Take a backup", create, { class: "primary" })],
    when(jobs, work),
  ),
  card(
    "Restore",
    null,
    note("Restore from the command line. A restore needs no running node and bootstraps a new cluster."),
    terminal(`talus backup list ${state.location}`),
    terminal(`talus backup restore ${state.location} --data-dir DIR`),
  ),
];

const unset = ({ message, help }) =>
  card(
    "Backups are not set up",
    null,
    note(`${capital(message)}${help ? `: ${help}` : ""}.`),
    terminal("talus serve --backup-location s3://BUCKET/talus"),
  );

function view() {
  return !backup.value && backup.error?.code === "conflict" ? unset(backup.error) : when(backup, page);
}

export default {
  title: "Backups",
  icon: "M3 4h18v5H3zM5 9v11h14V9M10 13h4",
  view,
};
