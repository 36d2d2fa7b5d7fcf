// The members, and every change of them: tried first, with the quorum before and after.

import { ask } from "../api.js";
import { cli, cluster, toneOf, urlOf, votes, weakest } from "../cluster.js";
import { confirm } from "../dialogs.js";
import { h } from "../dom.js";
import { bytes, capital, count, seconds } from "../format.js";
import { badge, button, card, code, note, problem, table, terminal } from "../widgets.js";
import { ofSystemShard } from "./shards.js";

const FORCE = { name: "force", type: "checkbox", label: "Override the quorum safety checks" };
const learners = (view, but) => view.members.filter((it) => it.role === "learner" && it !== but);

/** The verbs that name a member: for whom each makes sense, and whether it can be forced. */
const VERBS = {
  promote: { fits: (it) => !votes(it), forces: true },
  demote: { fits: votes, forces: true },
  drain: { fits: (it) => it.state !== "drained", forces: true },
  undrain: { fits: (it) => it.state === "drained" },
  rebuild: { fits: (it) => it.state === "diverged", isDangerous: true },
  replace: { fits: (it, view) => votes(it) && learners(view, it).length > 0, forces: true, isDangerous: true },
  remove: { fits: () => true, forces: true, isDangerous: true },
};

function quorum(title, { voters, needed, reachable, spare }, shards) {
  const tone = reachable < needed ? "bad" : spare ? "good" : "warn";
  return h(
    "div",
    h("h3", title),
    h(
      "p.seats",
      Array.from({ length: voters }, (_, at) => h("span.dot", { class: at < reachable && tone })),
    ),
    h("strong", reachable < needed ? "No quorum" : `Can lose ${spare || "none"}`),
    note(`${reachable} of ${voters} voters reachable, ${needed} needed`),
    shards && note(capital(weakest(shards))),
  );
}

/** `action` makes of the values what `/v1/preflight` takes. */
function confirmAction({ action, ...plan }) {
  const preview = async (values) => {
    const { message, before, after, loss, shards_before, shards_after } = await ask("POST", "preflight", action(values));
    return () => [
      h("p", capital(message)),
      h("div.quorums", quorum("Now", before, shards_before), quorum("Afterwards", after, shards_after)),
      loss && problem({ message: loss }),
    ];
  };
  confirm({ preview, done: () => cluster.expire(), ...plan });
}

function changeMember(verb, member, view) {
  const { id } = member;
  const { forces, isDangerous } = VERBS[verb];
  const successors = learners(view, member).map((it) => [it.id, `Node ${it.id} at ${it.resp}`]);
  const successor = (values) => (verb === "replace" ? { with: Number(values.with) } : undefined);
  const query = ({ force }) => (force ? "?force=true" : "");
  confirmAction({
    title: `${capital(verb)} node ${id}`,
    verb: capital(verb),
    isDangerous,
    word: ({ force }) => (isDangerous || force) && `node ${id}`,
    fields: [verb === "replace" && { name: "with", label: "Replace with", options: successors }, forces && FORCE].filter(Boolean),
    action: (values) => ({ verb, id, ...successor(values), ...(values.force && { force: true }) }),
    cli: (values) => cli(["cluster", verb, id, values.with, values.force && "--force"].filter(Boolean).join(" ")),
    act: (values) =>
      verb === "remove"
        ? ask("DELETE", `members/${id}${query(values)}`)
        : ask("POST", `members/${id}/${verb}${query(values)}`, successor(values)),
  });
}

const transfer = (to) =>
  confirmAction({
    title: `Make node ${to} the leader`,
    verb: "Transfer",
    action: () => ({ verb: "transfer", to }),
    cli: () => cli(`cluster transfer ${to}`),
    act: () => ask("POST", "leader/transfer", { to }),
  });

const addLearner = () =>
  confirmAction({
    title: "Add a learner",
    verb: "Add",
    text: "Reserves the address for a node started with --join. It replicates the log and votes once promoted.",
    fields: [{ name: "resp", label: "Address for Redis clients", placeholder: "10.0.0.4:6379", required: true }],
    action: (member) => ({ verb: "add_learner", member }),
    cli: ({ resp }) => cli(`cluster add-learner ${resp || "HOST:PORT"}`),
    act: (member) => ask("POST", "members", member),
  });

function actions(member, view) {
  const offer = (label, onclick, isDangerous) =>
    button(label, onclick, { class: isDangerous ? "link danger" : "link", "aria-label": `${label} node ${member.id}` });
  const verb = ([verb, { fits, isDangerous }]) =>
    fits(member, view) && offer(capital(verb), () => changeMember(verb, member, view), isDangerous);
  return [member.role === "voter" && offer("Make leader", () => transfer(member.id)), Object.entries(VERBS).map(verb)];
}

const view = (view) => [
  ofSystemShard("Roles and lag"),
  card(
    "All members",
    button("Add a learner", addLearner),
    table(
      "Members",
      [
        [
          "Node",
          (it) =>
            it.http && it.id !== view.node
              ? h("a", { href: `${urlOf(it)}/console/`, "aria-label": `Console of node ${it.id}` }, it.id)
              : it.id,
        ],
        ["Address", (it) => code(it.resp)],
        ...(view.members.some((it) => it.zone) ? [["Zone", (it) => it.zone ?? "–"]] : []),
        ["Role", (it) => badge(it.joining ? "joining" : it.role, it.role === "leader" && "accent")],
        ["State", (it) => badge(it.state, toneOf(it.state))],
        ["Lag", (it) => count(it.lag), "number"],
        ["Keys", (it) => count(it.keys), "number"],
        ["Disk", (it) => bytes(it.disk_bytes), "number"],
        ["Uptime", (it) => seconds(it.load && it.load.uptime_ms / 1000), "number"],
        ["Version", (it) => it.version ?? "–"],
        ["Actions", (it) => actions(it, view), "actions"],
      ],
      view.members,
    ),
  ),
  card(
    "Grow the cluster",
    null,
    note("Start a node with an empty data directory and --join any member. It catches up, then becomes a voter."),
    terminal(
      `talus serve --port PORT --data-dir DIR --join ${view.members.find((it) => it.id === view.node)?.resp ?? "HOST:PORT"}`,
    ),
  ),
];

export default { title: "Members", icon: "M3 4h18v6H3zM3 14h18v6H3zM7 7h.01M7 17h.01", view };
