// The bytes that cross clusters and regions, by service and pair of clusters.

import { h, page, servicePage } from "../dom.js";
import { bytes, names, number } from "../format.js";
import { emptyState } from "../icons.js";
import { periodFlags, periodForm, periodOf, periodQuery } from "../period.js";
import { table } from "../table.js";
import { bothTimes, duration } from "../time.js";

export const refreshOn = "revision";
export const request = (params) => `transfers?${new URLSearchParams(periodQuery(periodOf(params, "day")))}`;
export const command = (params) => `isthmus transfers ${periodFlags(periodOf(params, "day"))} --csv`;

const total = (row) => row.sent_bytes + row.received_bytes;
const crossesRegions = (row) => row.server_cluster !== "" && row.client_region !== row.server_region;

export function view({ from, to, transfers, unrecorded_millis: unrecorded }, params) {
  const { show = "" } = params;
  const rows = show === "regions" ? transfers.filter(crossesRegions) : transfers;
  const tab = (name, text) => h("a", { href: page("transfers", { ...params, show: name }), "aria-current": name === show && "true", "data-key": text }, text);
  const stat = (title, all) => h("div", { "data-key": title }, h("dt", null, title), h("dd", null, h("b", null, bytes(all.reduce((sum, row) => sum + total(row), 0)))));
  const gaps = Object.entries(unrecorded).map(([cluster, millis]) => `${duration(millis)} of ${cluster}`);
  return [
    h("h1", null, "Transfers"),
    h("p", { class: "lead" }, "The bytes of the applications that crossed clusters between ", bothTimes(from), " and ", bothTimes(to), ", without the overhead of TLS and TCP."),
    periodForm("transfers", params, "day"),
    h("dl", { class: "stats" }, stat("Between clusters", transfers), stat("Between regions", transfers.filter(crossesRegions))),
    gaps.length > 0 && h("p", { class: "none" }, `This server has no reports for ${names(gaps)}. The sums lack that time.`),
    h("div", { class: "tabs", role: "group", "aria-label": "Pairs" }, tab("", "All pairs"), tab("regions", "Between regions")),
    rows.length === 0 ? emptyState("No traffic between clusters was recorded in this period.") : transferTable(rows),
  ];
}

function transferTable(rows) {
  const name = (title, field, kind) => ({ title, kind, sort: (row) => row[field], cell: (row) => row[field] || "–" });
  const amount = (title, value, format, kind = "number secondary") => ({ title, kind, sort: value, cell: (row) => h("data", { value: value(row) }, format(value(row))) });
  return table({
    name: "transfers",
    kind: "transfers",
    rows,
    attributes: (row) => ({ "data-key": `${row.service} ${row.client_cluster} ${row.server_cluster}` }),
    columns: [
      { title: "Service", head: true, sort: ({ service }) => service, cell: ({ service }) => (service ? h("a", { href: servicePage(service), "data-row": true }, service) : "all others") },
      name("Client cluster", "client_cluster"),
      name("Client region", "client_region", "secondary"),
      name("Server cluster", "server_cluster"),
      name("Server region", "server_region", "secondary"),
      amount("Connections", (row) => row.connections, number),
      amount("Sent", (row) => row.sent_bytes, bytes),
      amount("Received", (row) => row.received_bytes, bytes),
      amount("Total", total, bytes, "number"),
    ],
  });
}
