// The overview: problems, key figures, clusters and what happened last.

import { losses } from "../capacity.js";
import { h, page } from "../dom.js";
import { drains } from "../drains.js";
import { failures, latency } from "../figures.js";
import { number, percent, rate } from "../format.js";
import { clusterState, emptyState, entryIcon, hasEnded, icon, readyBar } from "../icons.js";
import { problemList } from "../problems.js";
import { table } from "../table.js";
import { duration, time } from "../time.js";

export const refreshOn = "revision";
export const request = () => "overview";
export const command = () => "isthmus status";

/** Number of problems that are shown without expanding the list. */
const MAX_PROBLEMS = 8;

export function view(data) {
  const { problems } = data;
  const more = problems.length - MAX_PROBLEMS;
  return [
    h("h1", null, problems.length > 0 ? `${data.clusterset} needs attention` : "All healthy"),
    problems.length > 0 && problemList(problems.slice(0, MAX_PROBLEMS)),
    more > 0 && h("details", { class: "collapsible" }, h("summary", null, `${more} more`), problemList(problems.slice(MAX_PROBLEMS))),
    stats(data),
    data.clusters.length === 0
      ? emptyState("No cluster has joined yet. Create a token for its agent:", "isthmus token create --cluster NAME")
      : h("div", { class: "with-sidebar" }, h("div", { class: "stack" }, drains(data.drains), losses(data.losses), clusters(data.clusters, data.unavailable)), latest(data.entries)),
  ];
}

function stats(data) {
  const { calls } = data;
  // Only sidecars with telemetry report full mTLS.
  const { mtls = 0, gateway = 0, plaintext = 0 } = data.security;
  const connected = data.clusters.filter((cluster) => cluster.standing !== "lost").length;
  const reachable = data.servers - data.servers_silent;
  const stat = (name, value, note, path) =>
    h("div", { "data-key": name }, h("dt", null, name), h("dd", null, h("a", { href: path }, value), note && h("small", null, note)));
  const leader = data.leader === null ? "no leader" : `leader: server ${data.leader}, term ${data.term}`;
  const down = data.services_down > 0 && `${number(data.services_down)} down`;
  const degraded = data.services_weak > 0 && `${number(data.services_weak)} degraded`;
  return h(
    "dl",
    { class: "stats" },
    stat("Clusters", `${connected} of ${data.clusters.length}`, "connected", page("map")),
    stat("Services", number(data.services), data.services > 0 && ([down, degraded].filter(Boolean).join(", ") || "all healthy"), page("services")),
    stat("Exports", number(data.exports), null, page("services")),
    stat("Traffic", `${rate(calls.per_minute)}/min`, calls.latency_micros && `p95 ${latency(calls, 1)}`, page("graph")),
    stat("Failed", failedOrUnavailable(calls, data.unavailable), data.unavailable.length > 0 && "within the last minute", page("graph", { show: "failing" })),
    mtls > 0 && stat("Full mTLS", percent(Math.floor(1000 * (mtls / (mtls + gateway + plaintext)))), null, page("graph", { show: "plaintext" })),
    stat("Servers", `${reachable} of ${data.servers}`, leader, page("servers")),
  );
}

const failedOrUnavailable = (calls, imports) => (imports.length > 0 ? h("span", { class: "failing", title: "Imports that were unavailable within the last minute" }, `${number(imports.length)} down`) : failures(calls));

const clusters = (rows, unavailable) =>
  h(
    "section",
    null,
    h("h2", null, "Clusters"),
    table({
      name: "clusters",
      rows,
      attributes: ({ id, standing }) => ({ "data-key": id, class: standing }),
      columns: [
        { title: "Cluster", head: true, sort: ({ id }) => id, cell: (cluster) => h("a", { href: page(`clusters/${encodeURIComponent(cluster.id)}`), "data-row": true }, icon(clusterState(cluster)), cluster.id, drain(cluster)) },
        { title: "Region", kind: "secondary", sort: ({ region }) => region, cell: ({ region, zone }) => [region, zone].filter(Boolean).join(" · ") || "–" },
        { title: "Heartbeat", kind: "secondary", sort: ({ heard }) => -heard, cell: ({ heard }) => time(heard) },
        { title: "Endpoints", sort: ({ ready, total }) => (total > 0 ? ready / total : 1), cell: ({ ready, total }) => (total > 0 ? readyBar(ready, total) : "–") },
        { title: "Exports", kind: "secondary number", sort: ({ exports }) => exports, cell: ({ id, exports }) => h("a", { href: page("services", { cluster: id }) }, number(exports)) },
        { title: "Sent/min", kind: "number", sort: ({ calls }) => calls.per_minute, cell: ({ id, calls }) => h("a", { href: page("graph", { cluster: id }) }, rate(calls.per_minute)) },
        { title: "Failed", kind: "number", sort: ({ calls }) => calls.failed_share, cell: ({ id, calls }) => failedOrUnavailable(calls, unavailable.filter(({ client }) => client === id)) },
        { title: "Gateways", kind: "secondary number", sort: (row) => row.running_gateways, cell: ({ running_gateways: running }) => (running === null ? "–" : h("span", { class: running === 0 && "failing" }, `${running} running`)) },
        { title: "Version", kind: "secondary", sort: ({ version }) => version, cell: ({ version }) => version ?? "–" },
      ],
    }),
  );

const drain = ({ traffic, traffic_to: target }) => (traffic < 100 || target !== null) && h("small", null, `drained to ${traffic}${target === null ? "" : ` → ${target}`} %`);

function latest(entries) {
  const text = (event) => (hasEnded(event) ? h("span", { class: "ended" }, h("b", null, `Ended after ${duration(event.to - event.from)}: `), event.text) : h("span", null, event.text, event.to === null && h("em", null, " ongoing")));
  const entry = (event) => h("li", { "data-key": `${event.from} ${event.text}` }, entryIcon(event), text(event), time(event.from));
  return h(
    "section",
    null,
    h("h2", null, h("a", { href: page("timeline") }, "Latest events")),
    entries.length === 0 ? emptyState("No incidents, drains or server changes.") : h("ol", { class: "events" }, entries.map(entry)),
  );
}
