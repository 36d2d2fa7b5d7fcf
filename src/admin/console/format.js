// Numbers and times for people. What is not known is a dash.

const known = (format) => (value) => (value == null || Number.isNaN(value) ? "–" : format(value));
const formatter = (options) => known(new Intl.NumberFormat("en", options).format);
const three = formatter({ maximumSignificantDigits: 3 });

/** In the largest of `units` of which it is at least one; each unit comes with how many of it make the next. */
const scaled = (units, digits) =>
  known((value) => {
    for (const [unit, next] of units) {
      if (!(value >= next)) return `${digits(value)} ${unit}`;
      value /= next;
    }
  });

export const count = formatter({ maximumFractionDigits: 0 });
export const rate = formatter({ notation: "compact", maximumSignificantDigits: 3 });
export const percent = formatter({ style: "percent", maximumFractionDigits: 0 });
export const bytes = scaled([["B", 1024], ["KiB", 1024], ["MiB", 1024], ["GiB", 1024], ["TiB"]], three);
export const micros = scaled([["µs", 1000], ["ms", 1000], ["s"]], three);
export const seconds = scaled([["s", 60], ["min", 60], ["h", 24], ["d"]], count);
export const clock = known(new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" }).format);
export const moment = known(new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" }).format);

export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const sum = (all, of) => all.reduce((total, it) => total + (of(it) ?? 0), 0);
export const most = (all, of) => all.reduce((highest, it) => Math.max(highest, of(it) ?? 0), 0);
export const descending = (all, of) => [...all].sort((a, b) => of(b) - of(a));

/** Lists of those that have the same key. */
export function grouped(all, keyOf) {
  const groups = new Map();
  for (const it of all) (groups.get(keyOf(it)) ?? groups.set(keyOf(it), []).get(keyOf(it))).push(it);
  return [...groups.values()];
}
