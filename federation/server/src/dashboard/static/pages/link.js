// One direction between two clusters: its latency now and within the last day, and its failovers.

import { chart } from "../chart.js";
import { h } from "../dom.js";
import { failures, latency } from "../figures.js";
import { bytes, millis, names, number, ppm, rate } from "../format.js";
import { icon } from "../icons.js";
import { time } from "../time.js";

/** Number of failovers in the list. The chart marks all. */
const MAX_LISTED = 6;

/** `calls` and `flow` have the figures of the last minute, or are null. `path` is null if it is direct. */
export function linkDetails(link, calls, flow, path) {
  const [throughput, retransmitted = null] = flow ?? [];
  const { from, to, spread, since, answers: reachable, probes, lost_probes: lost, failovers } = link;
  const name = `${from} to ${to}`;
  const stat = (title, value) => h("div", { "data-key": title }, h("dt", null, title), h("dd", null, h("b", null, value)));
  return h(
    "section",
    { "data-key": name },
    h("h2", null, name),
    !reachable && h("p", { class: "problem" }, icon("bad", "problem"), "Gateways unreachable", since && [", detected ", time(since)], "; used as last resort."),
    h(
      "dl",
      { class: "stats" },
      stat("path", path ?? "direct"),
      stat("network p50, p90, p99", spread && reachable ? `${spread.map(millis).join(", ")} ms` : "–"),
      stat("lost probes", `${number(lost)} of ${number(probes)}`),
      stat("throughput", flow ? `${bytes(throughput)}/s` : "–"),
      stat("retransmissions", retransmitted === null ? "–" : ppm(retransmitted)),
      stat("requests p50, p95", calls ? `${latency(calls, 0)}, ${latency(calls, 1)}` : "–"),
      stat("failed", calls ? [failures(calls), ` of ${rate(calls.per_minute)}/min`] : "–"),
    ),
    charts(name, link),
    failovers.length > 0 && failoverList(failovers),
  );
}

/** Services that moved in the same way within a minute share a line. */
function failoverList(failovers) {
  const groups = Map.groupBy(failovers, ({ at, from, to }) => `${Math.floor(at / 60_000)} ${from} ${to}`);
  const entry = ([key, all]) => {
    const { at, from, to } = all.at(-1);
    return h("li", { "data-key": key }, icon("info", "failover"), h("span", null, `${names(all.map(({ service }) => service))} moved from ${names(from)} to ${names(to)}`), time(at));
  };
  return h("ol", { class: "events" }, [...groups].slice(0, MAX_LISTED).map(entry));
}

/** Lines end where nothing was measured or the gateways did not respond. */
function charts(name, { history, call_history: calls, interval_millis: interval, failovers }) {
  if (history.length < 2) return h("p", { class: "none" }, "The history starts after the second measurement.");
  const points = history.flatMap(([at, p50, , p99, lost, reachable], index) => {
    const point = { at, lost, network: reachable && p50 > 0 ? [p50, p99] : null, requests: calls[index] };
    // A pause longer than three intervals is a gap.
    return history[index + 1]?.[0] - at > 3 * interval ? [point, { at: at + interval, lost: null }] : [point];
  });
  const times = points.map(({ at }) => at);
  const values = (field, index) => points.map((point) => point[field]?.[index] ?? null);
  const series = [
    { label: "network p50", color: "--accent", fill: true, values: values("network", 0) },
    { label: "p99", color: "--accent", dashed: true, values: values("network", 1) },
    { label: "requests p50", color: "--warn", values: values("requests", 0) },
    { label: "p95", color: "--warn", dashed: true, values: values("requests", 1) },
  ];
  const marks = failovers.map(({ at, to }) => ({ at, text: `to ${names(to, 1)}` })).sort((a, b) => a.at - b.at);
  const lost = [{ label: "lost probes", color: "--bad", fill: true, values: points.map((point) => point.lost) }];
  return [
    chart({ key: `${name} latency`, label: `Latency from ${name}`, times, series, marks, format: (micros) => `${millis(micros)} ms` }),
    points.some((point) => point.lost > 0) && chart({ key: `${name} loss`, label: `Lost probes from ${name}`, times, series: lost, least: 10, format: (share) => `${Math.round(share)} %` }),
  ];
}
