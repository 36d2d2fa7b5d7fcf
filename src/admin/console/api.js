// Requests to the node that has served this page, and answers that are kept fresh while somebody looks at them.

import { redraw } from "./dom.js";

/** A look at the cluster takes seconds at most; the node gives up a change after a minute. */
const PATIENCE_MS = { GET: 10_000, other: 70_000 };

export const access = {
  /** Half of the proof of a session; the other half is a cookie. */
  session: localStorage.getItem("session"),
  /** Why the node wants a password, if it does. */
  refusal: null,
  /** Off again with every load of the page. */
  allowsChanges: false,
};

let skewMs = 0;

/** The time by the node's clock. */
export const now = () => Date.now() + skewMs;

/** The answer to a request below `/v1/`. Throws a refusal: `{code, message, help}`, with the code `away` for silence. */
export async function ask(method, path, body, headers = {}) {
  if (access.session) headers["Talus-Session"] = access.session;
  if (body) headers["Content-Type"] = "application/json";
  const signal = AbortSignal.timeout(PATIENCE_MS[method] ?? PATIENCE_MS.other);
  let response, answer;
  try {
    response = await fetch(`../v1/${path}`, { method, headers, signal, body: JSON.stringify(body) });
    answer = response.status === 204 ? null : await response.json();
  } catch {
    throw {
      code: "away",
      message: "this node is unreachable",
      help: method !== "GET" && "the request may still have taken effect",
    };
  }
  const skew = Date.parse(response.headers.get("Date")) - Date.now();
  skewMs = Math.abs(skew) > 3000 ? skew : 0;
  if (response.status === 401 && !headers.Authorization) access.refusal ??= answer;
  if (!response.ok) throw answer;
  return answer;
}

/** Begins a session as a user, or without a name by the token. Nothing that was seen before stays. */
export async function signIn(user, secret) {
  const bytes = (text) => String.fromCharCode(...new TextEncoder().encode(text));
  const Authorization = user ? `Basic ${btoa(bytes(`${user}:${secret}`))}` : `Bearer ${bytes(secret)}`;
  localStorage.setItem("session", (await ask("POST", "session", undefined, { Authorization })).session);
  location.reload();
}

/** Without the half that is kept here the session is of no use, even if the node was not told. */
export async function signOut() {
  await ask("DELETE", "session").catch(() => {});
  localStorage.removeItem("session");
  location.reload();
}

/** Bytes are kept as the node tells them: text, with `\\`, `\n` and `\xff`. This makes such a word of what is typed. */
export const word = (text) => text.replaceAll("\\", "\\\\").replaceAll("\n", "\\n");

/** The way back, but for bytes that are no text. */
export const unescaped = (word) =>
  word.replace(/\\([\\nrt])/g, (_, letter) => ({ n: "\n", r: "\r", t: "\t" })[letter] ?? letter);

export const quoted = (word) => `"${word.replaceAll('"', '\\"')}"`;

/** Words as they are typed into redis-cli. */
export const line = (...words) =>
  words
    .map(String)
    .map((it) => (/^[\w:.*+@~-]+$/.test(it) ? it : quoted(it)))
    .join(" ");

/** What each member answers to some lines: `[{member, replies, refusal}]`. Options are those of `/v1/command`. */
export const send = (commands, options) => ask("POST", "command", { commands, ...options });

/** The replies to commands, each a list of words. The first error is thrown. */
export async function run(commands, options) {
  const [answer] = await send(
    commands.map((words) => line(...words)),
    options,
  );
  if (failure(answer)) throw failure(answer);
  return answer.replies;
}

/** The same for commands that change something. */
export const change = (commands, options) => run(commands, { ...options, allow_changes: access.allowsChanges });

export function failure({ refusal, replies }) {
  const error = replies.find((reply) => reply?.error)?.error;
  return refusal ?? (error && { message: error });
}

/** A reply of the kind `map`, as an object. */
export const fields = (reply) => Object.fromEntries(reply.map);

/** An answer that is fetched when it is looked at, and again when it is looked at after `everyMs`. */
export class Source {
  #fetch;
  #everyMs;
  #value;
  #dueAt = 0;
  #isBusy = false;
  /** Why the last attempt has failed. The value before it stays. */
  error = null;
  /** When the value came. */
  time = null;

  constructor(fetch, everyMs = Infinity) {
    [this.#fetch, this.#everyMs] = [fetch, everyMs];
  }

  get value() {
    if (!this.#isBusy && performance.now() >= this.#dueAt && !access.refusal) this.#load();
    return this.#value;
  }

  /** It is out of date. */
  expire() {
    this.#dueAt = 0;
  }

  async #load() {
    [this.#isBusy, this.#dueAt] = [true, performance.now() + this.#everyMs];
    try {
      [this.#value, this.error, this.time] = [await this.#fetch(), null, now()];
    } catch (error) {
      this.error = error;
      // A refusal may be kept in ACL LOG, and is not worth repeating soon.
      const passes = ["away", "no_leader", "timeout"].includes(error.code);
      this.#dueAt = performance.now() + (passes ? 2000 : 10_000);
    }
    this.#isBusy = false;
    redraw();
  }
}

export const polled = (path, everyMs) => new Source(() => ask("GET", path), everyMs);
