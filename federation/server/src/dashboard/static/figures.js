// Rate, failures and latency, in the same form on all pages.

import { h } from "./dom.js";
import { bytes, millis, percent, rate } from "./format.js";

export const SECURITY = { mtls: "mTLS", gateway: "mTLS between clusters", plaintext: "no mTLS", unknown: "mTLS unknown" };

/** The key of `SECURITY` for an edge. Plaintext inside a cluster must not read as plaintext between clusters. */
export const securityOf = ({ security, security_between_clusters: remote }) => (security === "plaintext" && ["gateway", "mtls"].includes(remote) ? "gateway" : security);

/** From this share of failures, in thousandths, traffic is shown as failing. The servers report a problem from the same share. */
const FAILING = 50;

/** The CSS class of some traffic. */
export const severity = ({ failed_share: failed }) => (failed >= FAILING ? "failing" : failed > 0 ? "errors" : "");

export const failures = (figures) => (figures.per_minute > 0 ? h("span", { class: severity(figures) }, percent(figures.failed_share)) : "–");

/** The 50th, 95th or 99th percentile, by its index. */
export const latency = (figures, index) => (figures.latency_micros ? `${millis(figures.latency_micros[index])} ms` : "–");

/** Columns of a table whose rows have figures. */
export const figureColumns = (figures) => [
  { title: "Per minute", kind: "number", sort: (row) => figures(row).per_minute, cell: (row) => rate(figures(row).per_minute) },
  { title: "Failed", kind: "number", sort: (row) => figures(row).failed_share, cell: (row) => failures(figures(row)) },
  ...["p50", "p95", "p99"].map((title, index) => ({ title, kind: "number secondary", sort: (row) => figures(row).latency_micros?.[index] ?? 0, cell: (row) => latency(figures(row), index) })),
  { title: "Data", kind: "number secondary", sort: (row) => figures(row).bytes_per_second, cell: (row) => `${bytes(figures(row).bytes_per_second)}/s` },
];
