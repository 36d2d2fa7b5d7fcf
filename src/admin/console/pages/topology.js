// Who leads and who follows, now or at a moment of the last hour.

import { now } from "../api.js";
import { meter } from "../charts.js";
import { events, toneOf } from "../cluster.js";
import { h } from "../dom.js";
import { clock, count, micros, most } from "../format.js";
import { badge, button, card, columns, feed, table, when } from "../widgets.js";
import { ofSystemShard } from "./shards.js";

const HOUR_MS = 3_600_000;
/** So many members are drawn large, on one ring. */
const FEW = 9;
const CROWN = "M-9,5L-11,-6L-4.5,-1L0,-8L4.5,-1L11,-6L9,5Z";

/** The moment that is looked at; none is now. */
let moment = null;

/** The cluster at a time, in the form in which it tells of itself. */
function past(all, time) {
  const {
    leader,
    term,
    voters = [],
    learners = [],
    away,
  } = all.findLast((it) => it.topology && it.time_ms <= time)?.topology ?? {};
  const role = (id) => (id === leader ? "leader" : voters.includes(id) ? "voter" : "learner");
  const members = [...voters, ...learners].map((id) => ({
    id,
    role: role(id),
    state: away.includes(id) ? "unreachable" : "healthy",
  }));
  return { leader, term, members: members.sort((a, b) => a.id - b.id) };
}

/** Places on rings around the origin, from within. */
function places(wanted) {
  const all = [];
  for (let ring = 0; all.length < wanted; ring++) {
    const seats = Math.min(wanted - all.length, wanted <= FEW ? FEW : 12 + 9 * ring);
    const radius = wanted === 1 ? 0 : wanted <= FEW ? 115 + 9 * wanted : 80 + 48 * ring;
    for (let seat = 0; seat < seats; seat++) {
      const angle = (2 * Math.PI * seat) / seats;
      all.push({ x: radius * Math.sin(angle), y: -radius * Math.cos(angle), radius });
    }
  }
  return all;
}

function ring({ leader, term, members }) {
  const isFew = members.length <= FEW;
  const placed = places(members.length).map((place, at) => ({ ...members[at], ...place }));
  const from = placed.find((it) => it.id === leader);
  const link = (to) => h("line.link", { class: toneOf(to.state), x1: from.x, y1: from.y, x2: to.x, y2: to.y });
  const reach =
    Math.max(
      most(placed, (it) => it.radius),
      100,
    ) + (isFew ? 62 : 24);
  const label = `${from ? `Node ${leader} leads in term ${term}` : "No leader"}; the Replication table lists all members`;
  return h(
    "svg.ring",
    {
      class: isFew ? "few" : "many",
      viewBox: `${-reach} ${-reach} ${2 * reach} ${2 * reach}`,
      role: "img",
      "aria-label": label,
    },
    [...new Set(placed.map((it) => it.radius))].map((r) => h("circle.orbit", { r })),
    h("g", from && placed.filter((it) => it !== from).map(link)),
    h(
      "g",
      placed.map((it) => node(it, isFew)),
    ),
  );
}

function node({ id, role, state, resp, x, y }, isFew) {
  return h(
    "g.node",
    { class: `${toneOf(state)} ${role}`, transform: `translate(${x} ${y})` },
    h("title", `Node ${id}: ${role}, ${state} ${resp ?? ""}`),
    h("circle", { r: isFew ? 40 : 16 }),
    h("text.id", { y: isFew ? 4 : 4.5 }, id),
    isFew && h("text", { y: 21 }, state === "healthy" ? role : state.replace("_", " ").replace("unreachable", "offline")),
    role === "leader" && h("path.crown", { d: CROWN, transform: `translate(0 ${isFew ? -49 : -23})` }),
  );
}

/** Who led when, and a handle to go there. */
function timeline(all) {
  const changes = all.filter((it) => it.topology);
  const end = Math.max(now(), all.at(-1)?.time_ms ?? 0);
  const start = Math.max(end - HOUR_MS, changes[0]?.time_ms ?? end - 1000);
  const part = (time) => (100 * (Math.max(time, start) - start)) / (end - start);
  const reigns = changes.filter((it, at) => it.topology.leader !== changes[at - 1]?.topology.leader);
  const leaders = [...new Set(reigns.flatMap((it) => it.topology.leader ?? []))];
  const reign = ({ time_ms, topology: { leader } }, at) => {
    const width = part(reigns[at + 1]?.time_ms ?? end) - part(time_ms);
    return h(
      "span",
      { class: leader == null ? "bad" : `series-${leaders.indexOf(leader) % 4}`, style: `width: ${width}%` },
      width > 6 && (leader == null ? "no leader" : `node ${leader}`),
    );
  };
  const steps = Math.ceil((end - start) / 1000);
  const oninput = ({ target }) => (moment = target.valueAsNumber >= steps ? null : start + 1000 * target.valueAsNumber);
  const value = moment == null ? steps : Math.round((moment - start) / 1000);
  return h(
    "div.timeline",
    h("div.reigns", { "aria-hidden": "true" }, reigns.map(reign)),
    h("input", {
      type: "range",
      max: steps,
      value,
      oninput,
      "aria-label": "Point in time",
      "aria-valuetext": moment == null ? "now" : clock(moment),
    }),
    h("p", h("span", clock(start)), h("span", "now")),
  );
}

function replication({ node, members }) {
  const lagMax = Math.max(
    most(members, (it) => it.lag),
    100,
  );
  const ofNow = [
    ["Applied", (it) => count(it.applied), "number"],
    ["Lag", (it) => meter(it.lag, lagMax, count(it.lag)), "bars"],
    [`RTT from ${node}`, (it) => micros(it.rtt_us), "number"],
  ];
  const always = [
    ["Node", (it) => it.id],
    ["Role", (it) => it.role],
    ["State", (it) => badge(it.state, toneOf(it.state))],
  ];
  return table(
    "Replication",
    moment == null ? [...always, ...ofNow] : always,
    members,
    "No data for that time.",
  );
}

function view(present) {
  const shown = moment == null ? present : past(events.value, moment);
  const jump = ({ time_ms }) => button(clock(time_ms), () => (moment = time_ms), { class: "link" });
  const recent = (all) => all.filter((it) => it.time_ms > now() - HOUR_MS).slice(-200);
  const term = `Term ${count(shown.term)}${moment == null ? ` · committed ${count(present.committed)}` : ""}`;
  return [
    ofSystemShard("Leaders, terms and lag"),
    card(
      "Leaders in the last hour",
      moment == null ? badge("live", "good") : button("Back to now", () => (moment = null)),
      when(events, timeline),
    ),
    columns(
      card(moment == null ? "Now" : `At ${clock(moment)}`, term, ring(shown)),
      h(
        "div.rows",
        card("Replication", null, h("div.scroll", replication(shown))),
        card(
          "Events",
          "select a time to see the topology then",
          h(
            "div.scroll",
            when(events, (all) => feed(recent(all), jump)),
          ),
        ),
      ),
    ),
  ];
}

export default {
  title: "Topology",
  icon: "M9 5a3 3 0 1 0 6 0a3 3 0 1 0-6 0M2 19a3 3 0 1 0 6 0a3 3 0 1 0-6 0M16 19a3 3 0 1 0 6 0a3 3 0 1 0-6 0M10.5 8l-4 8M13.5 8l4 8M8 19h8",
  view,
};
