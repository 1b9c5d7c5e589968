// One direction between two clusters: its latency now and within a period, and its failovers.

import { chart } from "../chart.js";
import { h } from "../dom.js";
import { failures, latency, openConnections, unit } from "../figures.js";
import { bytes, millis, names, number, ppm, rate } from "../format.js";
import { icon } from "../icons.js";
import { now, time } from "../time.js";

/** Number of failovers in the list. The chart marks all. */
const MAX_LISTED = 6;
/** Older samples can have the coarse interval, in milliseconds. */
const FINE_AGE = 86_400_000;

/** `calls` and `flow` have the figures of the last minute, or are null. `path` is null if it is direct. */
export function linkDetails(link, { calls, flow, path, period }) {
  const [throughput, retransmitted = null] = flow ?? [];
  const { from, to, spread, since, answers: reachable, probes, lost_probes: lost, measured_at: measuredAt, baseline_micros: baseline } = link;
  const failovers = link.failovers.filter(({ at }) => at >= period.since && at <= period.until);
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
      stat("measured", measuredAt === null ? "–" : time(measuredAt)),
      stat("usual p50", baseline === null ? "–" : `${millis(baseline)} ms`),
      stat("lost probes", `${number(lost)} of ${number(probes)}`),
      stat("throughput", flow ? `${bytes(throughput)}/s` : "–"),
      stat("retransmissions", retransmitted === null ? "–" : ppm(retransmitted)),
      stat(`${calls ? unit(calls) : "traffic"} p50, p95`, calls ? `${latency(calls, 0)}, ${latency(calls, 1)}` : "–"),
      stat("open connections", calls ? openConnections(calls) : "–"),
      stat("failed", calls?.per_minute > 0 && reachable ? [failures(calls), ` of ${rate(calls.per_minute)}/min`] : "–"),
    ),
    charts(name, { ...link, failovers }, period),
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
function charts(name, { history, call_history: calls, interval_millis: fine, coarse_interval_millis: coarse, failovers }, { since, until }) {
  const bands = [];
  const points = history.flatMap(([at, p50, , p99, lost, reachable], index) => {
    if (at < since || at > until) return [];
    const interval = now() - at > FINE_AGE ? coarse : fine;
    const next = history[index + 1]?.[0] ?? at;
    // A pause longer than three intervals is a gap.
    const isGap = next - at > 3 * interval;
    if (!reachable) bands.push({ from: at, to: isGap ? at + interval : next });
    const point = { at, lost, network: reachable && p50 > 0 ? [p50, p99] : null, calls: calls[index] };
    return isGap ? [point, { at: at + interval, lost: null }] : [point];
  });
  if (points.length < 2) return h("p", { class: "none" }, "This server has fewer than two measurements of this period.");
  const times = points.map(({ at }) => at);
  const values = (field, index) => points.map((point) => point[field]?.[index] ?? null);
  const series = [
    { label: "network p50", color: "--accent", fill: true, values: values("network", 0) },
    { label: "p99", color: "--accent", dashed: true, values: values("network", 1) },
    { label: "response p50", color: "--warn", values: values("calls", 0) },
    { label: "p95", color: "--warn", dashed: true, values: values("calls", 1) },
  ];
  const marks = failovers.map(({ at, to }) => ({ at, text: `to ${names(to, 1)}` })).sort((a, b) => a.at - b.at);
  const lost = [{ label: "lost probes", color: "--bad", fill: true, values: points.map((point) => point.lost) }];
  return [
    chart({ key: `${name} latency`, label: `Latency from ${name}`, times, series, marks, bands, format: (micros) => `${millis(micros)} ms` }),
    points.some((point) => point.lost > 0) && chart({ key: `${name} loss`, label: `Lost probes from ${name}`, times, series: lost, least: 10, format: (share) => `${Math.round(share)} %` }),
  ];
}
