// Latency between the clusters: the round trip of their gateways, beside the latency of requests.

import { h, page } from "../dom.js";
import { latency } from "../figures.js";
import { bytes, count, millis, percent, ppm, rate, relayOf, role } from "../format.js";
import { emptyState } from "../icons.js";
import { linkDetails } from "./link.js";

export const refreshOn = "revision";
export const request = ({ from = "", to = "" }) => `latency?${new URLSearchParams(from && to ? { from, to } : "")}`;
export const command = () => "isthmus latency";

/** Upper limit of each color level, in milliseconds. */
const LEVELS = [5, 30, 80, 160];
/** With more clusters than this, cells have only numbers. */
const MAX_LABELED = 7;

export function view(data, params) {
  const measured = data.rows.some((row) => row.some(Boolean));
  return [
    h("h1", null, "Latency"),
    h("p", { class: "lead" }, "From each row to each column: the median round trip between the gateways, then the median of the requests within the last minute, rounded by up to 6 %. Below the round trip: the path unless it is direct, the throughput, and lost probes or TCP retransmissions. Select a pair to see its history."),
    data.clusters.length < 2
      ? emptyState("Latency is measured once two clusters have joined:", "isthmus token create --cluster NAME")
      : !measured
        ? emptyState("No measurements yet. Gateways report within a minute of their start.")
        : [matrix(data, params), legend(), data.pair && h("div", { class: "columns" }, data.pair.map((link) => linkDetails(link, ...figuresOf(data, link))))],
  ];
}

function figuresOf({ clusters, calls, flows, paths }, { from, to }) {
  const [row, column] = [from, to].map((name) => clusters.findIndex(({ id }) => id === name));
  return [calls[row][column], flows[row][column], paths[row][column]];
}

const level = (micros) => `level-${LEVELS.filter((limit) => micros / 1000 > limit).length}`;
const half = (kind, value, ...notes) => h("span", { class: kind }, h("b", null, value), notes.map((note) => note && h("small", null, note)));
const time = (micros) => [millis(micros), h("small", null, " ms")];

function network(link, flow, path, isLocal) {
  if (path === "no path") return half("none", "·", path);
  const [micros = null, lost, reachable = true] = link ?? [];
  if (!reachable) return half("unreachable", "✕", "unreachable");
  if (micros === null) return half("none", "·", isLocal ? "same cluster" : "not measured", path);
  const [throughput, retransmitted] = flow ?? [];
  const loss = lost > 0 ? `${lost} % lost` : retransmitted > 0 && `${ppm(retransmitted)} resent`;
  return half(`${level(micros)}${lost > 0 ? " lossy" : ""}${relayOf(path) ? " relayed" : ""}`, time(micros), path ?? "network", flow && `${bytes(throughput)}/s`, loss);
}

/** `down` is the number of services that cannot be reached because of this link. */
function requests(calls, down) {
  if (down > 0) return half("unreachable", "✕", "requests fail", count(down, "service"));
  const median = calls?.latency_micros?.[0];
  const failed = calls?.failed_share > 0 && `${percent(calls.failed_share)} fail`;
  if (median === undefined) return failed ? half("unreachable", "✕", "requests", failed) : half("none", "·", "no requests");
  return half(level(median), time(median), "requests", failed || `p95 ${latency(calls, 1)}`, `${rate(calls.per_minute)}/min`);
}

function matrix({ clusters, rows, calls, services_down: down, flows, paths, pair }, { from, to }) {
  const head = (scope, { id, region, connectivity }) => h("th", { scope }, h("a", { href: page(`clusters/${encodeURIComponent(id)}`) }, id), region !== id && h("small", null, region), role(connectivity) && h("small", null, role(connectivity)));
  const cell = (link, row, column) => {
    const [source, target] = [clusters[row].id, clusters[column].id];
    const halves = [network(link, flows[row][column], paths[row][column], row === column), requests(calls[row][column], down[row][column])];
    const title = `${source} to ${target}: ${halves.map((part) => [...part.children].map((text) => text.textContent).join(" ")).join("; ")}`;
    const href = row !== column && page("latency", { from: source, to: target });
    return h("td", null, h("a", { href, title, "aria-label": title, "aria-current": source === from && target === to && "true", "data-row": row !== column }, halves));
  };
  const row = (links, index) => h("tr", { "data-key": clusters[index].id }, head("row", clusters[index]), links.map((link, column) => cell(link, index, column)));
  return h(
    "div",
    { class: `matrix${clusters.length > MAX_LABELED ? " compact" : ""}${pair ? " short" : ""}`, style: { "--clusters": clusters.length }, tabindex: "0", role: "region", "aria-label": "Latency of each pair of clusters" },
    h("table", null, h("thead", null, h("tr", null, h("td"), clusters.map((cluster) => head("col", cluster)))), h("tbody", null, rows.map(row))),
  );
}

function legend() {
  const item = (limit, index) => h("span", null, h("i", { class: `level-${index}` }), limit === null ? "more" : `up to ${limit} ms`);
  return h("p", { class: "legend levels" }, [...LEVELS, null].map(item), h("span", { class: "lossy" }, h("b", null, "packet loss")), h("span", { class: "relayed" }, h("b", null, "relay")), h("span", null, "✕ unreachable"));
}
