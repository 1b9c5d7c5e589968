// Latency between the clusters, as their gateways measure it on the path that requests take.

import { chart } from "../chart.js";
import { h, page } from "../dom.js";
import { millis, number } from "../format.js";
import { emptyState, icon } from "../icons.js";
import { time } from "../time.js";

export const refreshOn = "revision";
export const request = ({ from = "", to = "" }) => `latency?${new URLSearchParams(from && to ? { from, to } : "")}`;
export const command = () => "isthmus explain SERVICE --from CLUSTER";

/** Upper limit of each color level, in milliseconds. */
const LEVELS = [2, 10, 30, 80, 160];

export function view(data, params) {
  const measured = data.rows.some((row) => row.some(Boolean));
  return [
    h("h1", null, "Latency"),
    h("p", { class: "lead" }, "Median round trips between gateways, in milliseconds. Rows are source clusters, columns are target clusters."),
    data.clusters.length < 2
      ? emptyState("Latency is measured once two clusters have joined:", "isthmus token create --cluster NAME")
      : !measured
        ? emptyState("No measurements yet. Gateways report within a minute of their start.")
        : [matrix(data, params), legend(), data.pair ? h("div", { class: "columns" }, data.pair.map(linkDetails)) : h("p", { class: "none" }, "Select a value to see its history.")],
  ];
}

function matrix({ clusters, rows }, { from, to }) {
  const startsRegion = (index) => index > 0 && clusters[index - 1].region !== clusters[index].region;
  const columnHead = ({ id }, index) => h("th", { scope: "col", class: startsRegion(index) && "region-start" }, h("a", { href: page(`clusters/${encodeURIComponent(id)}`) }, id));
  const cell = (link, row, column) => {
    const [source, target] = [clusters[row].id, clusters[column].id];
    const border = startsRegion(column) ? "region-start" : "";
    if (row === column) return h("td", { class: `self ${border}` });
    if (!link) return h("td", { class: `none ${border}`, title: `${source} has not measured ${target} yet` }, "·");
    const [micros, lost, reachable] = link;
    const level = micros === null ? 0 : LEVELS.findIndex((limit) => micros / 1000 <= limit);
    const label = `${source} to ${target}: ${reachable ? `${millis(micros)} ms` : "unreachable"}${lost > 0 ? `, ${lost} % packet loss` : ""}`;
    const kind = reachable ? `s${level < 0 ? LEVELS.length : level}${lost > 0 ? " lossy" : ""}` : "unreachable";
    return h(
      "td",
      { class: `${kind} ${border}`, title: label },
      h("a", { href: page("latency", { from: source, to: target }), "aria-label": label, "aria-current": source === from && target === to && "true", "data-row": true }, reachable ? millis(micros) : "✕"),
    );
  };
  const row = (links, index) =>
    h("tr", { "data-key": clusters[index].id, class: startsRegion(index) && "region-start" }, h("th", { scope: "row" }, clusters[index].id), links.map((link, column) => cell(link, index, column)));
  return h(
    "div",
    { class: "matrix", tabindex: "0", role: "region", "aria-label": "Latency of each pair of clusters" },
    h("table", null, h("thead", null, h("tr", null, h("td"), clusters.map(columnHead))), h("tbody", null, rows.map(row))),
  );
}

function legend() {
  const level = (limit, index) => h("span", null, h("i", { class: `s${index}` }), limit === null ? "more" : `up to ${limit} ms`);
  return h("p", { class: "legend levels" }, [...LEVELS, null].map(level), h("span", null, h("i", { class: "lossy s0" }), "packet loss"), h("span", null, h("i", { class: "unreachable" }, "✕"), "unreachable"));
}

function linkDetails({ from, to, spread: percentiles, since, answers: reachable, history, probes, lost_probes: lost, interval_millis: interval }) {
  const name = `${from} to ${to}`;
  if (!percentiles) return h("section", { "data-key": name }, h("h2", null, name), h("p", { class: "none" }, reachable ? "Not measured yet." : "Never reachable so far."));
  const stat = (title, value) => h("div", { "data-key": title }, h("dt", null, title), h("dd", null, h("b", null, value)));
  return h(
    "section",
    { "data-key": name },
    h("h2", null, name),
    !reachable && h("p", { class: "problem" }, icon("bad", "problem"), "Gateways unreachable", since && [", detected ", time(since)], "; used as last resort."),
    h("dl", { class: "stats" }, ["p50", "p90", "p99"].map((title, index) => stat(title, `${millis(percentiles[index])} ms`)), stat("lost probes", `${number(lost)} of ${number(probes)}`)),
    charts(name, history, interval),
  );
}

/** Round trips and lost probes over time. Lines end where nothing was measured or the gateways did not respond. */
function charts(name, history, interval) {
  if (history.length < 2) return h("p", { class: "none" }, "The history starts after the second measurement.");
  const points = history.flatMap((point, index) => {
    const next = history[index + 1];
    // A pause longer than three intervals is a gap.
    return next && next[0] - point[0] > 3 * interval ? [point, [point[0] + interval, null, null, null, null, false]] : [point];
  });
  const times = points.map(([at]) => at);
  const measured = (field) => points.map((point) => (point[5] ? point[field] : null));
  const series = [
    { label: "p50", color: "--accent", fill: true, values: measured(1) },
    { label: "p90", color: "--warn", values: measured(2) },
    { label: "p99", color: "--outline", dashed: true, values: measured(3) },
  ];
  const lost = [{ label: "lost probes", color: "--bad", fill: true, values: points.map((point) => point[4]) }];
  return [
    chart({ key: `${name} latency`, label: `Round trips from ${name}`, times, series, format: (micros) => `${millis(micros)} ms` }),
    points.some((point) => point[4] > 0) && chart({ key: `${name} loss`, label: `Lost probes from ${name}`, times, series: lost, least: 10, format: (share) => `${Math.round(share)} %` }),
  ];
}
