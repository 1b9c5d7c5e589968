// Latency between the clusters: the round trip of their gateways, beside the latency of requests and connections.

import { h, page } from "../dom.js";
import { latency, unit } from "../figures.js";
import { bytes, count, millis, percent, ppm, rate, relayOf, role } from "../format.js";
import { emptyState, icon } from "../icons.js";
import { periodForm, periodOf } from "../period.js";
import { now, time } from "../time.js";
import { linkDetails } from "./link.js";

export const refreshOn = "revision";
export const request = ({ from = "", to = "" }) => `latency?${new URLSearchParams(from && to ? { from, to } : "")}`;
export const command = () => "isthmus latency";

/** Upper limit of each color level, in milliseconds. */
const LEVELS = [5, 30, 80, 160];
/** With more clusters than this, cells have only numbers. */
const MAX_LABELED = 7;
/** An older round trip has no color, in milliseconds. */
const MAX_AGE = 60_000;

export function view(data, params) {
  const measured = data.rows.some((row) => row.some(Boolean));
  return [
    h("h1", null, "Latency"),
    h("p", { class: "lead" }, "From each row to each column. Network: the median round trip between the gateways, as last measured. Beside it: the median time until the response within the last minute, rounded by up to 6 %. Select a pair to see its history."),
    data.clusters.length < 2
      ? emptyState("Latency is measured once two clusters have joined:", "isthmus token create --cluster NAME")
      : [verdicts(data), measured ? [matrix(data, params), legend()] : emptyState("No measurements yet. Gateways report within a minute of their start."), data.pair && pair(data, params)],
  ];
}

/** Says whether the network or the services are slow. */
function verdicts({ slow_links: links, slow_services: services }) {
  const item = (from, to, ...text) => h("li", { "data-key": `${from} ${to}`, class: "warning" }, h("a", { href: page("latency", { from, to }) }, icon("weak", "warning"), h("span", null, text)));
  const link = ({ clusters: [one, other], round_trip_micros: micros, baseline_micros: usual, since }) =>
    item(one, other, h("b", null, "The network is slow"), ` between ${one} and ${other}: a round trip takes ${millis(micros)} ms instead of ${millis(usual)} ms. It began `, time(since), ".");
  const service = ({ from, to, micros, baseline_micros: usual }) =>
    item(from, to, h("b", null, "The services are slow"), ` in ${to} for ${from}: they take ${millis(micros)} ms instead of ${millis(usual)} ms. The network is as usual.`);
  return links.length + services.length > 0 && h("ol", { class: "problems verdicts" }, links.map(link), services.map(service));
}

function pair(data, params) {
  const period = periodOf(params, "day");
  const details = (link) => {
    const [row, column] = [link.from, link.to].map((name) => data.clusters.findIndex(({ id }) => id === name));
    return linkDetails(link, { calls: data.calls[row][column], flow: data.flows[row][column], path: data.paths[row][column], period });
  };
  return [periodForm("latency", params, "day"), h("div", { class: "columns" }, data.pair.map(details))];
}

const level = (micros) => `level-${LEVELS.filter((limit) => micros / 1000 > limit).length}`;
const half = (kind, value, ...notes) => h("span", { class: kind }, h("b", null, value), notes.map((note) => note && h("small", null, note)));
const inMillis = (micros) => [millis(micros), h("small", null, " ms")];

function network(link, { flow, path, isLocal, isSlow }) {
  if (path === "no path") return half("none", "·", path);
  const [micros = null, lost, reachable = true, measuredAt] = link ?? [];
  if (!reachable) return half("unreachable", "✕", "unreachable");
  if (micros === null) return half("none", "·", isLocal ? "same cluster" : "not measured", path);
  const [throughput, retransmitted] = flow ?? [];
  const loss = lost > 0 ? `${lost} % lost` : retransmitted > 0 && `${ppm(retransmitted)} resent`;
  const isOld = measuredAt === null || now() - measuredAt > MAX_AGE;
  const kinds = [isOld ? "none old" : level(micros), lost > 0 && "lossy", relayOf(path) && "relayed", isSlow && "slow"];
  const label = `${isSlow ? "slow " : ""}${path ?? "network"}`;
  return half(kinds.filter(Boolean).join(" "), inMillis(micros), label, measuredAt === null ? "age unknown" : time(measuredAt), flow && `${bytes(throughput)}/s`, loss);
}

/** `down` is the number of services that cannot be reached because of this link. */
function traffic(calls, down) {
  if (down > 0) return half("unreachable", "✕", "unavailable", count(down, "service"));
  if (!calls) return half("none", "·", "no traffic");
  const median = calls.latency_micros?.[0];
  const failed = calls.failed_share > 0 && `${percent(calls.failed_share)} fail`;
  const name = unit(calls) === "requests and connections" ? "mixed" : unit(calls);
  const open = calls.open_connections >= 0.5 && `${rate(calls.open_connections)} open`;
  const perMinute = calls.per_minute > 0 && `${rate(calls.per_minute)}/min`;
  if (median === undefined) return half(failed ? "unreachable" : "none", failed ? "✕" : "·", name, failed, perMinute, open);
  return half(level(median), inMillis(median), name, failed || `p95 ${latency(calls, 1)}`, perMinute, open);
}

function matrix({ clusters, rows, calls, services_down: down, flows, paths, slow_links: slow, pair: selected }, { from, to }) {
  const head = (scope, { id, region, connectivity }) => h("th", { scope }, h("a", { href: page(`clusters/${encodeURIComponent(id)}`) }, id), region !== id && h("small", null, region), role(connectivity) && h("small", null, role(connectivity)));
  const cell = (link, row, column) => {
    const source = clusters[row].id;
    const target = clusters[column].id;
    const isLocal = row === column;
    const isSlow = !isLocal && slow.some(({ clusters: ends }) => ends.includes(source) && ends.includes(target));
    const halves = [network(link, { flow: flows[row][column], path: paths[row][column], isLocal, isSlow }), traffic(calls[row][column], down[row][column])];
    const title = `${source} to ${target}: ${halves.map((part) => [...part.children].map((text) => text.textContent).join(" ")).join("; ")}`;
    const href = !isLocal && page("latency", { from: source, to: target });
    // A narrow screen has a list of the pairs, each with the name from `data-to`.
    return h("td", { "data-to": `to ${target}`, class: isLocal && !calls[row][column] && "idle" }, h("a", { href, title, "aria-label": title, "aria-current": source === from && target === to && "true", "data-row": !isLocal }, halves));
  };
  const row = (links, index) => h("tr", { "data-key": clusters[index].id }, head("row", clusters[index]), links.map((link, column) => cell(link, index, column)));
  return h(
    "div",
    { class: `matrix${clusters.length > MAX_LABELED ? " compact" : ""}${selected ? " short" : ""}`, style: { "--clusters": clusters.length }, tabindex: "0", role: "region", "aria-label": "Latency of each pair of clusters" },
    h("table", null, h("thead", null, h("tr", null, h("td"), clusters.map((cluster) => head("col", cluster)))), h("tbody", null, rows.map(row))),
  );
}

function legend() {
  const item = (limit, index) => h("span", null, h("i", { class: `level-${index}` }), limit === null ? "more" : `up to ${limit} ms`);
  const marks = Object.entries({ slow: "slow", lossy: "packet loss", relayed: "relay", old: "older than a minute" }).map(([kind, text]) => h("span", { class: kind }, h("b", null, text)));
  return h("p", { class: "legend levels" }, [...LEVELS, null].map(item), marks, h("span", null, "✕ unreachable"));
}
