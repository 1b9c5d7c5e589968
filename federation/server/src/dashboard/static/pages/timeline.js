// Everything that happened: incidents of all kinds, and the actions of operators.

import { h, page, servicePage } from "../dom.js";
import { count, names } from "../format.js";
import { emptyState, entryIcon } from "../icons.js";
import { periodFlags, periodForm, periodOf, periodQuery } from "../period.js";
import { bothTimes, clock, day, duration, now } from "../time.js";

/** Saved links can have `from` and `to`. */
const withPeriod = ({ from, to, ...params }) => (from ? { since: from, until: to, ...params } : params);
const period = (params) => periodOf(withPeriod(params), "hour");

export const refreshOn = "revision";
export const request = (params) => `timeline?${new URLSearchParams({ show: params.show ?? "", q: params.q ?? "", ...periodQuery(period(params)) })}`;
export const command = (params) => `isthmus incidents ${periodFlags(period(params))}`;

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

export function view(data, query) {
  const params = withPeriod(query);
  const { show = "", q = "" } = params;
  const tab = (name, current, text, changes) => h("a", { href: page("timeline", { ...params, ...changes }), "aria-current": current && "true", "data-key": name }, text);
  const search = h("input", { type: "search", name: "q", value: q, maxlength: 100, placeholder: "Text  ( / )", "aria-label": "Search the events", autocomplete: "off" });
  return [
    h("h1", null, "Timeline"),
    periodForm("timeline", params, "hour", search, h("output", null, count(data.found, "event"))),
    h("div", { class: "tabs", role: "group", "aria-label": "Kind" }, tab("all", show === "", "All", { show: "" }), KINDS.map(([kind, text]) => tab(kind, show === kind, text, { show: kind }))),
    data.gaps.length > 0 && h("p", { class: "none" }, `This server did not run, and knows no incidents, ${data.gaps.map(gapText).join(", and ")}.`),
    data.entries.length === 0 ? emptyState("Nothing was recorded in this period. To simulate an outage:", "isthmus failover simulate 'down(CLUSTER)'") : [lanes(data), list(data.entries)],
  ];
}

const gapText = ([from, to]) => `from ${day(from)} ${clock(from)} to ${day(to)} ${clock(to)}`;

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
      h("td", null, entryIcon(entry), entry.text, entry.details && details(entry.details)),
      h("td", { class: "nowrap" }, lasted(entry)),
    );
  const headings = ["Start", "What", "Lasted"].map((text) => h("th", { scope: "col" }, text));
  return h("table", { class: "list timeline" }, h("thead", null, h("tr", null, headings)), h("tbody", null, entries.map(row)));
}

/** The clients that an incident hit, and the changes around it. */
function details({ impacts, has_more_impacts: hasMore, changes, page: charts }) {
  const impact = ({ service, client, workloads, served_by: servedBy, unavailable_millis: unavailable }) => {
    const effects = [unavailable > 0 && `unavailable for ${duration(unavailable)}`, servedBy.length > 0 && `served by ${names(servedBy)}`].filter(Boolean);
    const clients = workloads.length > 0 ? `${names(workloads)} in ${client}` : client;
    return h("li", null, h("a", { href: servicePage(service) }, service), ` for ${clients}${effects.length > 0 ? `: ${effects.join(", ")}` : ""}`);
  };
  const change = ({ at, actor, action, subject }) => h("li", null, `${new Date(at).toLocaleTimeString()} ${actor}: ${action.replaceAll("_", " ")} ${subject}`);
  const changeList = changes.length > 0 && h("li", null, h("details", null, h("summary", null, `${count(changes.length, "change")} around it`), h("ul", null, changes.map(change))));
  const link = !charts.startsWith("timeline") && h("li", null, h("a", { href: `/dashboard/${charts}`, "data-row": true }, "Charts of that time"));
  return h("ul", { class: "incident" }, impacts.map(impact), hasMore && h("li", null, "and more services"), changeList, link);
}
