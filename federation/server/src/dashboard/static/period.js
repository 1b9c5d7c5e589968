// The period that a page shows. The URL has `window`, or `since` and `until` as milliseconds or as local times.

import { h, page } from "./dom.js";
import { now } from "./time.js";

const HOUR = 3_600_000;
const WINDOWS = { hour: HOUR, day: 24 * HOUR, week: 168 * HOUR };

/** NaN for a missing or invalid time. */
const parse = (text = "") => (/^\d+$/.test(text) ? Number(text) : Date.parse(text));

/** `{ since, until }` in milliseconds, and `window` unless the URL has times. A missing end means now. */
export function periodOf(params, usual) {
  const since = parse(params.since);
  const until = parse(params.until);
  if (since >= 0) return { since, until: until >= since ? until : Math.round(now()) };
  const window = Object.hasOwn(WINDOWS, params.window) ? params.window : usual;
  return { window, since: now() - WINDOWS[window], until: now() };
}

/** The parameters of the API for a period. */
export const periodQuery = ({ window, since, until }) => (window ? { window } : { from: since, to: until });

/** The flags of the CLI for a period. */
export const periodFlags = ({ window, since, until }) => (window ? `--since ${WINDOWS[window] / HOUR}h` : `--since ${utc(since)} --until ${utc(until)}`);

const utc = (at) => `${new Date(at).toISOString().slice(0, 19)}Z`;

/** The value of a `datetime-local` field. */
function fieldValue(text) {
  const at = parse(text);
  return Number.isNaN(at) ? "" : new Date(at - new Date(at).getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

/** A form that chooses the period of the page at `path`. It keeps the other parameters, except for those that `fields` sets. */
export function periodForm(path, params, usual, ...fields) {
  const { window } = periodOf(params, usual);
  const tab = (name) => h("a", { href: page(path, { ...params, window: name === usual ? "" : name, since: "", until: "" }), "aria-current": name === window && "true", "data-key": name }, `Last ${name}`);
  const timeField = (label, name) => h("label", null, label, h("input", { type: "datetime-local", name, value: fieldValue(params[name]) }));
  const visible = ["since", "until", ...fields.map((field) => field.name)];
  const kept = Object.entries(params).filter(([name]) => !visible.includes(name));
  return h(
    "form",
    { class: "toolbar", "data-search": path, "data-key": "period", role: "search" },
    h("div", { class: "tabs", role: "group", "aria-label": "Period" }, Object.keys(WINDOWS).map(tab)),
    timeField("from", "since"),
    timeField("to", "until"),
    fields,
    kept.map(([name, value]) => h("input", { type: "hidden", name, value })),
  );
}
