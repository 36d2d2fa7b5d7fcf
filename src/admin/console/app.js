// The console: the frame around the pages, and signing in.
//
// A page is `{title, icon, view}`. Its view makes elements of what is known now (dom.js), and is called again every
// second and after every event. It fetches nothing itself: it looks at sources (api.js), which keep themselves fresh while
// they are looked at. Changes go through dialogs.js. All files are loaded at once, so that they outlast their node.

import { access, polled, signIn, signOut } from "./api.js";
import { answers, cluster, sentence, stats, toneOf, urlOf } from "./cluster.js";
import { changesSwitch, toast } from "./dialogs.js";
import { fill, h, onRedraw, redraw } from "./dom.js";
import { capital, clock } from "./format.js";
import audit from "./pages/audit.js";
import backups from "./pages/backups.js";
import clients from "./pages/clients.js";
import hot from "./pages/hot.js";
import keys from "./pages/keys.js";
import members from "./pages/members.js";
import migration from "./pages/migration.js";
import overview from "./pages/overview.js";
import performance from "./pages/performance.js";
import settings from "./pages/settings.js";
import shards from "./pages/shards.js";
import shell from "./pages/shell.js";
import slowlog from "./pages/slowlog.js";
import storage from "./pages/storage.js";
import topology from "./pages/topology.js";
import users from "./pages/users.js";
import { button, form, icon, note, problem, select, when } from "./widgets.js";

const CHAPTERS = {
  Cluster: { overview, topology, members, shards, performance },
  Data: { keys, hot, slowlog, clients, shell },
  Operations: { storage, backups, migration, settings, users, audit },
};
const PAGES = new Map(Object.values(CHAPTERS).flatMap(Object.entries));
const BOOK = "M4 19V5a2 2 0 0 1 2-2h14v14H6a2 2 0 0 0 0 4h14M9 7h7";

const admitted = polled("session");
const login = { isWanted: false, error: null };
const currentPage = () => PAGES.get(location.hash.slice(1)) ?? overview;
const focusHeading = () => document.querySelector("h1").focus();
const brand = () => h("p.brand", h("img", { src: "icon.svg", alt: "" }), "Talus");

function frame(page) {
  const view = cluster.value;
  document.title = `${page.title} · ${view?.name ?? "Talus"}`;
  // The charts go on while other pages are open.
  void stats.value;
  return h(
    "div.frame",
    h("aside", button("Skip to content", focusHeading, { class: "skip" }), brand(), navigation(page), account()),
    h(
      "main",
      h("header.top", h("h1", { tabindex: -1 }, page.title), health(view), changesSwitch()),
      view && cluster.error && absence(view),
      h(
        "div.page",
        { "data-key": page.title, class: cluster.error && "stale" },
        view ? page.view(view) : when(cluster),
      ),
      h("p.toast", { role: "status" }, Date.now() < toast.until && h("span", toast.text)),
    ),
  );
}

function navigation(current) {
  const link = ([name, page]) =>
    h("a", { href: `#${name}`, "aria-current": page === current && "page" }, icon(page.icon), page.title);
  const chapter = ([title, pages]) => [h("p", title), Object.entries(pages).map(link)];
  return h("nav", Object.entries(CHAPTERS).map(chapter), h("a", { href: "../docs/" }, icon(BOOK), "Documentation"));
}

function account() {
  const themes = [
    ["", "System"],
    ["light", "Light"],
    ["dark", "Dark"],
  ];
  return h(
    "div.account",
    select("Theme", themes, document.documentElement.dataset.theme, setTheme),
    h(
      "p",
      h("span", capital(admitted.value?.who ?? "")),
      access.session ? button("Sign out", signOut) : button("Sign in", () => (login.isWanted = true)),
    ),
  );
}

function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  localStorage.setItem("theme", theme);
}

/** A screen reader says it whenever it changes. */
function health(view) {
  const [tone, text] = cluster.error
    ? ["bad", "No status from this node"]
    : view
      ? [toneOf(view.health), sentence(view)]
      : [];
  return h("p.health", { role: "status" }, h("span.dot", { class: tone }), text);
}

/** Other nodes are other origins, which this page may not ask: it can only lead there. */
function absence(view) {
  const others = view.members.filter((it) => it.id !== view.node && it.http && answers(it)).slice(0, 5);
  const link = (member) => h("a", { href: `${urlOf(member)}/console/${location.hash}` }, `node ${member.id}`);
  return h(
    "p.notice.bad",
    { role: "alert" },
    h(
      "strong",
      cluster.error.code === "away"
        ? `Node ${view.node}, which serves this console, is unreachable`
        : capital(cluster.error.message),
    ),
    h("span", `Showing the state at ${clock(cluster.time)}. The console reconnects automatically.`),
    others.length > 0 && h("span.links", "You can also open it on ", others.map(link)),
  );
}

function loginForm() {
  const submit = ({ user, secret }) => signIn(user, secret).catch((error) => ((login.error = error), redraw()));
  const mayGoOn = access.session || !access.refusal;
  return h(
    "main.login",
    form(
      "form.card",
      submit,
      brand(),
      h("h1", { tabindex: -1 }, access.session ? "The session has ended" : "Sign in"),
      h("label", "User", h("input", { name: "user", autocomplete: "username", autofocus: true })),
      h(
        "label",
        "Password",
        h("input", { name: "secret", type: "password", autocomplete: "current-password", required: true }),
      ),
      note("Use an ACL user with permission to run INFO, or leave User empty and enter admin.token as the password."),
      login.error && problem({ message: login.error.message }),
      h("button.primary", "Sign in"),
      mayGoOn && button("Continue without signing in", signOut),
    ),
  );
}

const paint = () =>
  fill(document.getElementById("app"), access.refusal || login.isWanted ? loginForm() : frame(currentPage()));

setTheme(localStorage.getItem("theme") ?? "");
onRedraw(paint);
addEventListener("hashchange", () => (paint(), scrollTo(0, 0), focusHeading()));
// Nobody looks at a hidden tab, so it asks for nothing.
setInterval(() => document.hidden || redraw(), 1000);
redraw();
