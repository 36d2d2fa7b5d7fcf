// What several pages know of the cluster, and what follows from it.

import { Source, ask, failure, line, polled, send } from "./api.js";
import { most, plural, sum } from "./format.js";

/** Five minutes, as long as the console was open. */
const SAMPLES_MAX = 150;

export const cluster = polled("cluster", 900);
export const events = polled("events", 1900);
export const alerts = polled("alerts", 2900);
export const shards = polled("shards", 1900);

/** `{time, commands, write, read}`: a rate, and the p99 of the slowest member. */
export const samples = [];

/** The members that have told their numbers, each as `{id, ...stats}`. */
export const stats = new Source(async () => {
  const { members } = await ask("GET", "stats");
  const told = members.filter((it) => it.stats).map((it) => ({ id: it.id, ...it.stats }));
  const commands = sum(told, (node) => sum(node.commands, (it) => it.recent.per_second));
  const p99 = (stages) => most(told, (node) => stage(node[stages], "total")?.recent.p99_us);
  samples.push({ time: Date.now(), commands, write: p99("write_stages"), read: p99("read_stages") });
  if (samples.length > SAMPLES_MAX) samples.shift();
  return told;
}, 1900);

export const isSplit = () => shards.value?.shards.length > 1;
export const stage = (stages, name) => stages.find((it) => it.name === name);
export const answers = (member) => member.state !== "unreachable";
export const votes = (member) => member.role === "leader" || member.role === "voter";

export function toneOf(state) {
  return { healthy: "good", degraded: "warn", catching_up: "warn", drained: "warn" }[state] ?? "bad";
}

/** Names the shard that a quorum describes. `summary` is null in an unsharded cluster. */
export const weakest = (summary) =>
  summary &&
  `weakest: ${summary.weakest == null ? "system shard" : `shard ${summary.weakest}`}; ${summary.serving} of ${summary.total} shards serve`;

/** The cluster's health in one line. */
export function sentence(view) {
  const joining = view.members.filter((it) => it.joining).length;
  const some = (firsts, what) => firsts?.length && `${plural(firsts.length, "shard")} ${what}`;
  const parts = [
    verdict(view),
    joining && `${plural(joining, "node")} joining`,
    some(view.shards?.unavailable, "unavailable") ||
      some(view.shards?.under_replicated, "under-replicated") ||
      some(view.shards?.misplaced, "misplaced"),
  ];
  return parts.filter(Boolean).join("; ");
}

function verdict({ health, quorum, members, warnings }) {
  if (quorum.reachable < quorum.needed)
    return `No quorum: ${quorum.reachable} of ${quorum.voters} voters reachable, ${quorum.needed} needed`;
  if (health === "no_quorum") return "No leader: election in progress";
  const healthy = members.filter((it) => it.state === "healthy").length;
  if (healthy === members.length && warnings?.some((it) => it.startsWith("log time is ahead")))
    return "Log time is ahead of the clocks";
  const all = members.length === 1 ? "The only node is" : `All ${members.length} nodes`;
  const some = health === "healthy" ? all : `${healthy} of ${plural(members.length, "node")}`;
  return `${some} healthy; can lose ${quorum.spare || "none"}`;
}

/** Where a member serves HTTP, if it is known to. */
export const urlOf = (member) => member.http && `${location.protocol}//${member.http}`;

/** A line of the command line, for the node that has served this page. */
export const cli = (words) => `talus ${words} --url ${location.origin}`;

/** One command at all members that answer: `{rows, failures}`, where `rowsOf` makes rows of a reply. */
export async function askAll(words, rowsOf) {
  const members = cluster.value.members.filter(answers).map((it) => it.id);
  const all = await send([line(...words)], { members });
  const rows = all
    .filter((it) => !failure(it))
    .flatMap((it) => rowsOf(it.replies[0]).map((row) => ({ ...row, node: it.member })));
  const failures = all
    .filter(failure)
    .map((it) => ({ ...failure(it), message: `node ${it.member}: ${failure(it).message}` }));
  if (failures.length === all.length) throw failures[0];
  return { rows, failures };
}
