// What the nodes have on disk: the files of the data, and the log.

import { ask } from "../api.js";
import { meters, stacked } from "../charts.js";
import { cli, stats } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, count, percent, plural } from "../format.js";
import { button, card, columns, nodeSelect, note, table, tiles, when } from "../widgets.js";
import { ofSystemShard } from "./shards.js";

/** None is the node that serves the console. */
let chosen = null;

const hits = ({ cache_hits, cache_misses }) => percent(cache_hits / (cache_hits + cache_misses));
const amplification = ({ write_amplification: it }) => (it == null ? "–" : `${it.toFixed(1)} ×`);

const snapshot = (node) =>
  confirm({
    title: `Take a snapshot on node ${node}`,
    verb: "Take snapshot",
    text: "Nodes also take snapshots automatically, then purge the log entries that they no longer need.",
    cli: () => cli("cluster snapshot"),
    act: () => ask("POST", "snapshot"),
    done: () => stats.expire(),
  });

function raftLog({ id, log, counters }, view) {
  const covered = Math.max(log.snapshot_index, log.purged_index);
  const parts = [
    ["in the snapshot", covered - log.purged_index],
    ["applied since", log.applied_index - covered],
    ["not applied", log.last_index - log.applied_index],
  ];
  return card(
    "Raft log entries",
    id === view.node && button("Take a snapshot", () => snapshot(id)),
    stacked(
      parts.map(([label, entries]) => [label, Math.max(entries, 0)]),
      count,
    ),
    table(
      "Log",
      [
        ["Position", ([what]) => what],
        ["Index", ([, index]) => count(index), "number"],
      ],
      [
        ["Purged up to", log.purged_index],
        ["Snapshot", log.snapshot_index],
        ["Applied", log.applied_index],
        ["Last", log.last_index],
      ],
    ),
    note(
      `${plural(counters.snapshots_taken, "snapshot")} taken and ${count(counters.snapshots_received)} received since startup.`,
    ),
  );
}

function page(view, nodes) {
  const node = nodes.find((it) => it.id === (chosen ?? view.node)) ?? nodes[0];
  const { storage } = node;
  const levels = storage.levels.map((it, level) => ({ ...it, level }));
  return [
    ofSystemShard("Raft log entries and indexes"),
    h(
      "div.tools",
      nodeSelect(nodes, node.id, (id) => (chosen = id)),
    ),
    tiles(
      ["Files", bytes(storage.file_bytes), `${bytes(storage.unflushed_bytes)} unflushed`],
      ["Log", bytes(node.log.bytes), `${count(node.log.last_index - node.log.purged_index)} entries`],
      ["Cache hits", hits(storage), `${bytes(storage.cache_bytes)} cached`],
      ["Write amplification", amplification(storage), "bytes written per byte flushed"],
      ["Pending compaction", bytes(storage.pending_compaction_bytes), `${count(storage.running_compactions)} running`],
      ["Stalls", count(storage.stalls), "since startup"],
    ),
    columns(
      card(
        "Files by level",
        null,
        table(
          "Levels",
          [
            ["Level", (it) => it.level],
            ["Files", (it) => count(it.files), "number"],
            meters("Size", levels, (it) => it.bytes, bytes),
          ],
          levels,
          "No data.",
        ),
      ),
      raftLog(node, view),
    ),
    card(
      "All nodes",
      null,
      table(
        "Storage of all nodes",
        [
          ["Node", (it) => it.id],
          meters("Files", nodes, (it) => it.storage.file_bytes, bytes),
          meters("Log", nodes, (it) => it.log.bytes, bytes),
          ["Cache hits", (it) => hits(it.storage), "number"],
          ["Amplification", (it) => amplification(it.storage), "number"],
          ["Pending compaction", (it) => bytes(it.storage.pending_compaction_bytes), "number"],
          ["Stalls", (it) => count(it.storage.stalls), "number"],
        ],
        nodes,
      ),
    ),
  ];
}

export default {
  title: "Storage",
  icon: "M4 5c0-4 16-4 16 0s-16 4-16 0v14c0 4 16 4 16 0V5M4 12c0 4 16 4 16 0",
  view: (view) => when(stats, (nodes) => page(view, nodes)),
};
