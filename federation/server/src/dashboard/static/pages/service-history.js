// The calls to a service within a period, and the times at which it was unavailable.

import { chart } from "../chart.js";
import { h } from "../dom.js";
import { bytes, millis, percent, rate } from "../format.js";
import { periodForm, periodOf } from "../period.js";
import { table } from "../table.js";
import { bothTimes, duration, now } from "../time.js";

/** Colors of the calling clusters in the chart. */
const COLORS = ["--accent", "--warn", "--outline", "--text", "--muted"];
/** Number of outages in the table. The charts have all. */
const MAX_LISTED = 20;

export function history(data, params) {
  if (data.history.length + data.outages.length === 0) return null;
  const period = periodOf(params, "day");
  const overlaps = ({ from, to }) => from < period.until && to > period.since;
  const outages = data.outages.map((outage) => ({ ...outage, to: outage.to ?? now(), ongoing: outage.to === null })).filter(overlaps);
  const callers = data.history.map(({ caller, points, reported }) => ({ caller, points: points.map(toPoint).filter(overlaps), reported: reported.map(([from, to]) => ({ from, to })) })).filter(({ points }) => points.length > 0);
  const kilobytes = sum(callers.flatMap(({ points }) => points.map((point) => point.kilobytes)));
  return h(
    "section",
    null,
    h("h2", null, "History ", kilobytes > 0 && h("small", null, `about ${bytes(kilobytes * 1000)} transferred`)),
    periodForm(`services/${data.service}`, params, "day"),
    callers.length + outages.length === 0 ? h("p", { class: "none" }, "This server has recorded no traffic in this period.") : charts(callers, outages, period),
    outages.length > 0 && outageTable(outages),
  );
}

const toPoint = ([from, calls, failed, kilobytes, latency, length]) => ({ from, to: from + length, calls, failed, kilobytes, latency });
const sum = (values) => values.reduce((total, value) => total + value, 0);
const find = (spans, at) => spans.find(({ from, to }) => from <= at && at < to);

/** The highest of the known values, or null. */
function highest(values) {
  const known = values.filter((value) => value !== undefined);
  return known.length > 0 ? Math.max(...known) : null;
}

function charts(callers, outages, { since, until }) {
  const spans = [...callers.flatMap(({ points }) => points), ...outages];
  const first = Math.min(...spans.map(({ from }) => from));
  const reports = callers.flatMap(({ reported }) => reported);
  const edges = [...spans, ...reports].flatMap(({ from, to }) => [from, to]).map((at) => Math.min(until, Math.max(since, first, at)));
  const times = [...new Set(edges)].sort((a, b) => a - b);
  const pointsAt = times.map((at) => callers.map(({ points }) => find(points, at)));

  const total = ({ points }) => sum(points.map(({ calls, from, to }) => calls * (to - from)));
  const busiest = callers.toSorted((a, b) => total(b) - total(a)).slice(0, COLORS.length);
  const callSeries = busiest.map((one, index) => ({ label: one.caller || "others", color: COLORS[index], fill: index === 0, values: times.map((at) => callsAt(one, outages, at)) }));
  const latency = ["p50", "p95", "p99"].map((label, part) => ({ label, color: COLORS[part], dashed: part === 2, values: pointsAt.map((points) => highest(points.map((point) => point?.latency?.[part]))) }));
  const failed = times.map((at, index) => (find(outages, at) ? 1000 : highest(pointsAt[index].map((point) => point?.failed))));

  const panel = (key, title, series, format, least) => h("div", { "data-key": key }, h("h3", null, title), chart({ key, label: title, times, series, format, least, bands: outages, stepped: true }));
  return h(
    "div",
    { class: "columns" },
    busiest.length > 0 && panel("calls", "Requests or connections per minute, by client cluster", callSeries, rate),
    busiest.length > 0 && panel("latency", "Latency of the slowest client cluster", latency, (micros) => `${millis(micros)} ms`),
    failed.some((share) => share > 0) && panel("failed", "Highest failure rate of a client cluster", [{ label: "failed or unavailable", color: "--bad", fill: true, values: failed }], (share) => percent(Math.round(share)), 10),
  );
}

/** The calls are unknown during an outage, and without reports of the cluster. */
function callsAt({ caller, points, reported }, outages, at) {
  if (find(outages.filter(({ client }) => client === caller), at)) return null;
  return find(points, at)?.calls ?? (find(reported, at) ? 0 : null);
}

const outageTable = (outages) =>
  table({
    name: "outages",
    kind: "outages",
    rows: outages.slice(0, MAX_LISTED),
    attributes: ({ client, from }) => ({ "data-key": `${client} ${from}` }),
    columns: [
      { title: "Unavailable in", head: true, cell: ({ client }) => client },
      { title: "Start", cell: ({ from }) => bothTimes(from) },
      { title: "Lasted", cell: ({ from, to, ongoing }) => `${duration(to - from)}${ongoing ? ", ongoing" : ""}` },
      { title: "Cause", cell: ({ cause }) => cause },
    ],
  });
