// One cluster: its agent, gateways, exports, calls, hosts, and what a drain or its loss would do.

import { mayDrain } from "../api.js";
import { clusterLoss, loadSummary } from "../capacity.js";
import { h, page, servicePage } from "../dom.js";
import { drainTable } from "../drains.js";
import { openConnections, unavailable, unit } from "../figures.js";
import { bytes, count, millis, names, number, percent, rate } from "../format.js";
import { clusterState, drainLabel, emptyState, icon, readyBar, stateLabel } from "../icons.js";
import { problemList } from "../problems.js";
import { table } from "../table.js";
import { time } from "../time.js";
import { drainForm, undrainForm } from "../traffic.js";

export const refreshOn = "revision";
export const request = (params, [cluster]) => `clusters/${encodeURIComponent(cluster)}${params.drain ? "?drain=true" : ""}`;
export const command = (_params, [cluster]) => `isthmus drain ${cluster} --over 5m`;

export function view(data, params) {
  const { id } = data;
  const path = `clusters/${encodeURIComponent(id)}`;
  return [
    h("h1", null, icon(clusterState(data)), id),
    h("p", { class: "lead" }, [data.region, data.zone].filter(Boolean).join(" · ") || "no region", " · ", h("a", { href: page("map", { cluster: id }) }, "Routes on the map"), " · ", h("a", { href: page("graph", { cluster: id }) }, "Graph")),
    data.problems.length > 0 && problemList(data.problems),
    h("div", { class: "columns" }, agent(data), gateways(data)),
    h("section", { class: "panel" }, h("h2", null, "Drain"), (data.traffic < 100 || data.drains.length === 0) && h("p", null, drainLabel(data.traffic)), data.drains.length > 0 && drainTable(data.drains), drainPreview(data, params, path)),
    clusterLoss(data.loss),
    hosts(data.hosts),
    imports(data),
    calls("Outbound traffic", data.outgoing),
    calls("Inbound traffic", data.incoming),
    exports(data),
    replicas(data),
    proxies(data),
    links(data),
  ];
}

const fact = (name, value) => h("div", { "data-key": name }, h("dt", null, name), h("dd", null, value === "" ? "–" : (value ?? "–")));

const agent = (data) =>
  h(
    "section",
    null,
    h("h2", null, "Agent"),
    h(
      "dl",
      { class: "facts" },
      fact("Connection", data.disconnected === null ? "connected" : h("span", { class: "problem" }, "disconnected since ", time(data.disconnected))),
      fact("Last heartbeat", time(data.heard)),
      fact("Version", data.version),
      fact("Trust domain", h("a", { href: page("trust") }, data.trust_domain)),
      fact("CA expires", data.ca_expires === null ? null : time(data.ca_expires * 1000)),
      fact("Network", data.network),
    ),
  );

const gateways = ({ gateways: all, addresses, connectivity }) =>
  h(
    "section",
    null,
    h("h2", null, "Gateways"),
    all.length === 0
      ? emptyState("No gateway is connected to the agent.")
      : h(
          "ul",
          { class: "gateways" },
          all.map(({ name, version, connected, problems }) =>
            h("li", { "data-key": name }, icon(connected ? "well" : "lost", connected ? "connected" : "stopped"), h("b", null, name), ` ${connected ? version : "stopped"}`, problems.map((text) => h("p", { class: "problem" }, text))),
          ),
        ),
    h("p", { class: "none" }, connectivity?.no_inbound ? "The cluster has no inbound address: its gateways connect to other clusters" : ["Other clusters connect to ", addresses.length === 0 ? "no address" : codes(addresses)]),
    connectivity?.private_gateways.length > 0 && h("p", { class: "none" }, "Clusters of its network connect to ", codes(connectivity.private_gateways.map(({ address }) => address))),
    connectivity?.relays.length > 0 && h("p", { class: "none" }, `Its relays: ${connectivity.relays.join(", ")}`),
    connectivity?.is_relay && h("p", { class: "none" }, "It relays for the clusters that name it"),
  );

const codes = (texts) => texts.map((text, index) => [index > 0 && ", ", h("code", null, text)]);

/** A drain is confirmed below a table that shows where the traffic would go. */
function drainPreview({ id, traffic, drain, exported, hosts: served }, params, path) {
  if (exported === 0 && served.length === 0) return h("p", { class: "none" }, "The cluster exports no service.");
  if (!params.drain || traffic === 0) return [traffic < 100 && undrainForm(id), traffic > 0 && h("p", null, h("a", { class: "button", href: page(path, { drain: "true" }) }, mayDrain(id) ? "Drain…" : "Preview a drain"))];
  const lost = drain.filter(({ to, stranded, simulated }) => (simulated ? stranded.length > 0 : to.length === 0)).length;
  const isComplete = drain.length === exported && drain.every(({ simulated }) => simulated);
  const overloaded = drain.filter(({ load }) => load?.exporters.some((exporter) => exporter.overloaded)).length;
  const targets = ({ to }) => (to.length === 0 ? h("span", { class: "problem" }, "no other cluster serves it") : shares(to));
  const strandedClients = ({ to, stranded }) => to.length > 0 && stranded.length > 0 && h("span", { class: "problem" }, `; clients in ${names(stranded)} would have no target`);
  return [
    h("p", null, lost > 0 ? h("span", { class: "problem" }, icon("bad", "problem"), `A drain would make ${count(lost, "service")} unavailable.`) : isComplete ? "No client would lose its last target." : "Other clusters serve all of its services.", " ", overloaded > 0 && h("span", { class: "problem" }, `It would overload ${count(overloaded, "service")}. `), h("a", { href: page(path) }, "Hide")),
    table({
      name: "drain",
      rows: drain,
      attributes: ({ service }) => ({ "data-key": service }),
      columns: [
        { title: "Service", head: true, sort: ({ service }) => service, cell: ({ service }) => h("a", { href: servicePage(service) }, service) },
        { title: "Its clients would use", sort: ({ to }) => to.length, cell: (row) => [targets(row), strandedClients(row)] },
        { title: "Load after the drain", kind: "secondary", cell: ({ load, simulated }) => (load !== null ? loadSummary(load) : simulated ? "–" : "not simulated") },
      ],
    }),
    drainForm(id),
  ];
}

const shares = (clusters) => clusters.map(([cluster, share]) => `${cluster} ${percent(share)}`).join(", ");

const HOST_ICONS = { healthy: "well", drained: "drained", "not granted": "unknown" };

/** The global hosts that the cluster publishes or may serve. */
const hosts = (rows) =>
  rows.length > 0 &&
  h(
    "section",
    null,
    h("h2", null, count(rows.length, "global host")),
    table({
      name: "hosts",
      rows,
      attributes: ({ host }) => ({ "data-key": host }),
      columns: [
        { title: "Host", head: true, sort: ({ host }) => host, cell: ({ host, state }) => [icon(HOST_ICONS[state] ?? "weak", state), host] },
        { title: "State", sort: ({ state }) => state, cell: ({ state }) => state },
        { title: "Addresses", kind: "secondary", cell: ({ addresses }) => (addresses.length === 0 ? "–" : codes(addresses)) },
        { title: "Grant", kind: "secondary", cell: ({ grant }) => (grant === null ? "–" : `priority ${grant.priority}${grant.weight === null ? "" : `, weight ${grant.weight}`}`) },
        { title: "Its DNS answers", cell: ({ answers }) => shares(answers) || "–" },
      ],
    }),
  );

const imports = ({ imported, unhealthy: rows }) =>
  h(
    "section",
    null,
    h("h2", null, `Imports ${count(imported, "service")}`),
    rows.length === 0 && h("p", { class: "none" }, imported === 0 ? "No cluster exports a service to it." : "No problem is known."),
    rows.length > 0 && table({
      name: "unhealthy",
      rows,
      attributes: ({ service, health }) => ({ "data-key": service, class: health.state }),
      columns: [
        { title: "Service", head: true, sort: ({ service }) => service, cell: ({ service, health }) => h("a", { href: servicePage(service), "data-row": true }, icon(health.state), service) },
        { title: "State", sort: ({ health }) => health.state, cell: ({ health }) => health.state },
        { title: "Reason", cell: ({ health }) => health.reason },
        { title: "Since", kind: "secondary", sort: ({ health }) => health.since ?? 0, cell: ({ health }) => (health.since === null ? "–" : time(health.since)) },
      ],
    }),
  );

/** The rate of the rows is rounded to a whole number. */
const perMinute = (row) => (row.per_minute > 0 ? [rate(row.per_minute), " ", h("small", null, unit({ ...row, requests_per_minute: Math.ceil(row.requests_per_minute) }))] : "–");

function failedCalls({ unavailable: outage, failed, per_minute: all }) {
  if (outage) return unavailable(outage.millis);
  if (failed > 0) return h("span", { class: "problem" }, percent(failed));
  return all > 0 ? "0 %" : "–";
}

/** Live calls, most frequent first. */
export function calls(title, rows, none = "None within the last minute.") {
  const latency = (index) => (row) => (row.latency === null ? "–" : `${millis(row.latency[index])} ms`);
  return h(
    "section",
    null,
    h("h2", null, title),
    rows.length === 0
      ? h("p", { class: "none" }, none)
      : table({
          name: title.split(" ").at(-1),
          rows,
          attributes: ({ from, service, to }) => ({ "data-key": `${from} ${service} ${to}` }),
          columns: [
            { title: "From", sort: ({ from }) => from, cell: ({ from }) => from },
            { title: "Clients", kind: "secondary", sort: ({ workloads }) => workloads[0], cell: ({ workloads }) => (workloads.length > 0 ? names(workloads, 2) : "–") },
            { title: "Service", sort: ({ service }) => service, cell: ({ service }) => h("a", { href: servicePage(service) }, service) },
            { title: "Served by", kind: "secondary", sort: ({ to }) => to, cell: ({ to }) => to ?? "–" },
            { title: "Per minute", kind: "number", sort: (row) => row.per_minute, cell: perMinute },
            { title: "Open", kind: "number secondary", sort: (row) => row.open_connections, cell: openConnections },
            { title: "Failed", kind: "number", sort: (row) => (row.unavailable ? Number.MAX_VALUE : row.failed), cell: failedCalls },
            { title: "p50", kind: "number secondary", sort: (row) => row.latency?.[0] ?? 0, cell: latency(0) },
            { title: "p95", kind: "number secondary", sort: (row) => row.latency?.[1] ?? 0, cell: latency(1) },
            { title: "p99", kind: "number secondary", sort: (row) => row.latency?.[2] ?? 0, cell: latency(2) },
            { title: "Data", kind: "number secondary", sort: (row) => row.bytes_per_second, cell: (row) => `${bytes(row.bytes_per_second)}/s` },
          ],
        }),
  );
}

const exports = ({ id, exports: rows, exported }) =>
  h(
    "section",
    null,
    h("h2", null, h("a", { href: page("services", { cluster: id }) }, `Exports ${count(exported, "service")}`)),
    rows.length > 0 &&
      table({
        name: "exports",
        rows,
        attributes: ({ service }) => ({ "data-key": service }),
        columns: [
          { title: "Service", head: true, sort: ({ service }) => service, cell: ({ service, condition, traffic }) => h("a", { href: servicePage(service), "data-row": true }, icon(condition), service, traffic < 100 && h("small", null, `drained to ${traffic} %`)) },
          { title: "Ready", sort: ({ ready }) => ready, cell: ({ ready, total }) => readyBar(ready, total) },
          { title: "Health", sort: ({ condition }) => condition, cell: ({ condition }) => stateLabel(condition) },
        ],
      }),
    exported > rows.length && h("p", { class: "none" }, `The first ${number(rows.length)} are shown.`),
  );

/** The leader, and the replicas of the agent that are connected to it. */
const replicas = ({ agents }) =>
  Object.keys(agents).length > 0 &&
  h(
    "section",
    null,
    h("h2", null, count(Object.keys(agents).length, "agent replica")),
    table({
      name: "replicas",
      rows: Object.entries(agents).map(([name, agent]) => ({ name, ...agent })),
      attributes: ({ name }) => ({ "data-key": name }),
      columns: [
        { title: "Pod", head: true, sort: ({ name }) => name, cell: ({ name }) => name },
        { title: "Role", sort: ({ is_leader }) => Number(is_leader), cell: ({ is_leader }) => (is_leader ? "leader" : "follower") },
        { title: "Envoys", sort: ({ envoys }) => envoys, cell: ({ envoys }) => number(envoys) },
        { title: "Version", kind: "secondary", sort: ({ version }) => version, cell: ({ version }) => version },
      ],
    }),
  );

/** Sidecars and other Envoys. Those with a problem come first. */
const proxies = ({ proxies: rows, envoys }) =>
  rows.length > 0 &&
  h(
    "section",
    null,
    h("h2", null, count(envoys, "Envoy")),
    table({
      name: "proxies",
      rows: rows.toSorted((a, b) => (a.problem === null) - (b.problem === null)),
      attributes: ({ name }) => ({ "data-key": name }),
      columns: [
        { title: "Pod", head: true, sort: ({ name }) => name, cell: ({ name }) => name },
        { title: "Configuration", sort: ({ problem }) => problem, cell: ({ problem }) => (problem === null ? "current" : h("span", { class: "problem" }, "rejected: ", problem)) },
        { title: "Connected since", kind: "secondary", sort: ({ since }) => since, cell: ({ since }) => time(since) },
      ],
    }),
    envoys > rows.length && h("p", { class: "none" }, `${number(rows.length)} of them are shown.`),
  );

const links = ({ id, links: rows }) =>
  rows.length > 0 &&
  h(
    "section",
    null,
    h("h2", null, "Links to other clusters"),
    table({
      name: "links",
      rows,
      attributes: ({ to }) => ({ "data-key": to }),
      columns: [
        { title: "Cluster", head: true, sort: ({ to }) => to, cell: ({ to, answers: reachable }) => h("a", { href: page("latency", { from: id, to }) }, icon(reachable ? "well" : "lost", reachable ? "reachable" : "unreachable"), to) },
        { title: "Path", sort: ({ path }) => path ?? "", cell: ({ path }) => path ?? "direct" },
        { title: "Round trip", kind: "number", sort: ({ micros }) => micros ?? 0, cell: ({ micros, answers: reachable }) => (!reachable ? h("span", { class: "problem" }, "unreachable") : micros === null ? "–" : `${millis(micros)} ms`) },
      ],
    }),
  );
