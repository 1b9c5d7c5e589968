// Rate, failures and latency, in the same form on all pages.

import { h, servicePage } from "./dom.js";
import { bytes, count, millis, percent, rate } from "./format.js";
import { icon } from "./icons.js";
import { duration } from "./time.js";

export const SECURITY = { mtls: "mTLS", gateway: "mTLS between clusters", plaintext: "no mTLS", unknown: "mTLS unknown" };

/** The key of `SECURITY` for an edge. Plaintext inside a cluster must not read as plaintext between clusters. */
export const securityOf = ({ security, security_between_clusters: remote }) => (security === "plaintext" && ["gateway", "mtls"].includes(remote) ? "gateway" : security);

/** From this share of failures, in thousandths, traffic is shown as failing. The servers report a problem from the same share. */
const FAILING = 50;

/** The CSS class of some traffic. */
export const severity = ({ failed_share: failed }) => (failed >= FAILING ? "failing" : failed > 0 ? "errors" : "");

export const failures = (figures) => (figures.per_minute > 0 ? h("span", { class: severity(figures) }, percent(figures.failed_share)) : "–");

/** What the rate of some traffic counts. Without a proxy that parses requests, only connections are known. */
export function unit({ per_minute: all, requests_per_minute: requests }) {
  if (requests === 0) return "connections";
  return requests >= all * 0.99 ? "requests" : "requests and connections";
}

export const openConnections = ({ open_connections: open }) => (open > 0 ? rate(open) : "–");

/** Replaces the share of failures, because no proxy counts the calls during an outage. */
export const unavailable = (millis) => h("span", { class: "failing outage", title: "Within the last minute" }, `unavailable ${duration(Math.max(1_000, millis))}`);

/** Number of listed outages. */
const MAX_UNAVAILABLE = 5;

/** The imports that were unavailable within the last minute. */
export function unavailableList(all) {
  const item = ({ service, client, millis, cause }) =>
    h("li", { "data-key": `${service} ${client}`, class: "critical" }, h("a", { href: servicePage(service) }, icon("bad", "critical"), h("span", null, `${service} was unavailable in ${client} for ${duration(Math.max(1_000, millis))} of the last minute (${cause})`)));
  const more = all.length - MAX_UNAVAILABLE;
  return all.length > 0 && h("ol", { class: "problems" }, all.slice(0, MAX_UNAVAILABLE).map(item), more > 0 && h("li", null, `and ${count(more, "other import")}`));
}

/** The 50th, 95th or 99th percentile, by its index. */
export const latency = (figures, index) => (figures.latency_micros ? `${millis(figures.latency_micros[index])} ms` : "–");

/** Columns of a table whose rows have figures. */
export const figureColumns = (figures) => [
  { title: "Per minute", kind: "number", sort: (row) => figures(row).per_minute, cell: (row) => rate(figures(row).per_minute) },
  { title: "Open", kind: "number secondary", sort: (row) => figures(row).open_connections, cell: (row) => openConnections(figures(row)) },
  { title: "Failed", kind: "number", sort: (row) => figures(row).failed_share, cell: (row) => failures(figures(row)) },
  ...["p50", "p95", "p99"].map((title, index) => ({ title, kind: "number secondary", sort: (row) => figures(row).latency_micros?.[index] ?? 0, cell: (row) => latency(figures(row), index) })),
  { title: "Data", kind: "number secondary", sort: (row) => figures(row).bytes_per_second, cell: (row) => `${bytes(figures(row).bytes_per_second)}/s` },
];
