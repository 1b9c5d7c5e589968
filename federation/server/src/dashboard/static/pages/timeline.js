// Everything that happened: incidents of all kinds, and the actions of operators.

import { h, page } from "../dom.js";
import { count } from "../format.js";
import { emptyState, entryIcon } from "../icons.js";
import { bothTimes, clock, day, duration, now } from "../time.js";

export const refreshOn = "revision";
export const request = ({ window = "", show = "", q = "", from = "", to = "" }) => `timeline?${new URLSearchParams({ window, show, q, ...range(from, to) })}`;

/** The period that the fields `from` and `to` select, in milliseconds. A missing or invalid end means now. */
function range(from, to) {
  const [start, end] = [Date.parse(from), Date.parse(to)];
  return Number.isNaN(start) ? {} : { from: start, to: Number.isNaN(end) ? Math.round(now()) : end };
}
export const command = () => "isthmus audit --follow";

const WINDOWS = [
  ["", "Last hour"],
  ["day", "Last day"],
  ["week", "Last week"],
];
const KINDS = [
  ["quorum", "Quorum"],
  ["server", "Servers"],
  ["cluster", "Clusters"],
  ["gateway", "Gateways"],
  ["link", "Links"],
  ["service", "Services"],
  ["certificate", "Certificates"],
  ["operator", "Operators"],
];

export function view(data, params) {
  const { window = "", show = "", q = "", from, to } = params;
  const tab = (name, current, text, changes) => h("a", { href: page("timeline", { window, show, q, from, to, ...changes }), "aria-current": current && "true", "data-key": name }, text);
  return [
    h("h1", null, "Timeline"),
    h(
      "form",
      { class: "toolbar", "data-search": "timeline", role: "search" },
      h("div", { class: "tabs", role: "group", "aria-label": "Period" }, WINDOWS.map(([name, text]) => tab(text, !from && name === window, text, { window: name, from: "", to: "" }))),
      h("label", null, "from", h("input", { type: "datetime-local", name: "from", value: from ?? "" })),
      h("label", null, "to", h("input", { type: "datetime-local", name: "to", value: to ?? "" })),
      h("input", { type: "search", name: "q", value: q, maxlength: 100, placeholder: "Text  ( / )", "aria-label": "Search the events", autocomplete: "off" }),
      h("input", { type: "hidden", name: "window", value: window }),
      h("input", { type: "hidden", name: "show", value: show }),
      h("output", null, count(data.found, "event")),
    ),
    h("div", { class: "tabs", role: "group", "aria-label": "Kind" }, tab("all", show === "", "All", { show: "" }), KINDS.map(([kind, text]) => tab(kind, show === kind, text, { show: kind }))),
    data.entries.length === 0 ? emptyState("Nothing happened in this period. To simulate an outage:", "isthmus failover simulate 'down(CLUSTER)'") : [lanes(data), list(data.entries)],
  ];
}

/** The horizontal position of a time. */
const position = (at, { from, to }) => `${(Math.min(1, Math.max(0, (at - from) / (to - from))) * 100).toFixed(2)}%`;

function lanes(data) {
  const ticks = [0, 0.25, 0.5, 0.75, 1].map((share) => data.from + share * (data.to - data.from));
  const showDays = data.to - data.from > 86_400_000;
  const tick = (at) => h("span", { style: { left: position(at, data) } }, showDays ? day(at) : clock(at));
  const bar = ({ severity, text, from, to }) => {
    const label = `${text}, ${to === null ? `for ${duration(now() - from)}, ongoing` : from === to ? "" : `for ${duration(to - from)}`}`;
    const style = { left: position(from, data), right: `calc(100% - ${position(to ?? data.to, data)})` };
    return h("i", { class: `span ${severity}${to === null ? " ongoing" : ""}`, style, title: label, role: "img", "aria-label": label, "data-key": `${from} ${text}` });
  };
  const lane = ([kind, text]) => {
    const entries = data.entries.filter((entry) => entry.kind === kind);
    return entries.length > 0 && h("div", { class: "lane", "data-key": kind }, h("a", { href: page("timeline", { show: kind }) }, text), h("div", { class: "track" }, entries.map(bar)));
  };
  return h("div", { class: "lanes" }, h("div", { class: "lane scale", "aria-hidden": "true" }, h("span"), h("div", { class: "track" }, ticks.map(tick))), KINDS.map(lane));
}

function list(entries) {
  const lasted = ({ from, to }) => (to === null ? h("b", null, "ongoing") : from === to ? "" : duration(to - from));
  const row = (entry) =>
    h(
      "tr",
      { "data-key": `${entry.from} ${entry.text}`, class: entry.severity },
      h("td", { class: "nowrap" }, bothTimes(entry.from)),
      h("td", null, entryIcon(entry), entry.text),
      h("td", { class: "nowrap" }, lasted(entry)),
    );
  const headings = ["Start", "What", "Lasted"].map((text) => h("th", { scope: "col" }, text));
  return h("table", { class: "list timeline" }, h("thead", null, h("tr", null, headings)), h("tbody", null, entries.map(row)));
}
