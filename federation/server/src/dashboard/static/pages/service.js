// One service: who can call it, live traffic, and the planned routing of each client cluster.

import { capacity, loadSummary } from "../capacity.js";
import { h, page, servicePage } from "../dom.js";
import { drains } from "../drains.js";
import { count, millis, names, percent } from "../format.js";
import { icon, readyBar, stateLabel } from "../icons.js";
import { table } from "../table.js";
import { time } from "../time.js";
import { calls } from "./cluster.js";
import { history } from "./service-history.js";

export const refreshOn = "revision";
export const request = (params, rest) => `services/${rest.map(encodeURIComponent).join("/")}${params.port ? `?port=${encodeURIComponent(params.port)}` : ""}`;
export const command = (params, rest) => `isthmus explain ${rest.join("/")} --from CLUSTER`;

export function view(data, params) {
  const [namespace, name] = data.service.split("/");
  const heading = [h("p", { class: "breadcrumb" }, h("a", { href: page("services") }, "Services")), h("h1", null, h("span", { class: "namespace" }, `${namespace}/`), name)];
  if (data.is_removed) {
    const notice = h("p", { class: "problem" }, icon("bad", "problem"), "No cluster exports this service any more, so ", h("code", null, data.host), " does not resolve.");
    return [heading, notice, calls("Live traffic", data.calls), history(data, params), data.changes.length > 0 && changes(data.changes)];
  }
  return [
    heading,
    h("p", { class: "lead" }, h("code", null, data.host), data.vip && [" at ", h("code", null, data.vip)], data.headless && " (headless: clients choose an endpoint)", " · ", h("a", { href: page("graph", { by: "service", node: `svc/${data.service}` }) }, "Graph")),
    data.conflicts.length > 0 && h("ol", { class: "problems" }, data.conflicts.map(conflict)),
    data.ignored.length > 0 && h("ol", { class: "problems" }, data.ignored.map((text) => h("li", { "data-key": text }, h("span", null, icon("weak", "does not apply as written"), text)))),
    callers(data.callers),
    drains(data.drains),
    data.capacity !== null && capacity(data),
    calls("Live traffic", data.calls),
    history(data, params),
    h("section", null, h("h2", null, "Planned routing"), ports(data), h("div", { class: "routings" }, data.ways.map(routing))),
    data.rules.length > 0 && h("section", null, h("h2", null, "HTTP routes"), data.rules.map(rules)),
    data.access.length > 0 && h("section", null, h("h2", null, "Authorization"), data.access.map(access)),
    data.failures.length > 0 && failures(data.failures, data.capacity?.without),
    exporters(data.exporters),
    data.exporters.some((exporter) => exporter.endpoints.length > 0) && endpoints(data.exporters),
    data.changes.length > 0 && changes(data.changes),
  ];
}

const callers = (states) =>
  h(
    "section",
    null,
    h("h2", null, "Client clusters"),
    h(
      "ul",
      { class: "callers" },
      Object.entries(states).map(([cluster, { state, reason, since }]) =>
        h("li", { "data-key": cluster, class: state }, h("a", { href: page(`clusters/${encodeURIComponent(cluster)}`) }, icon(state), cluster), reason && h("span", null, `${state}: ${reason}`, since !== null && [", since ", time(since)])),
      ),
    ),
  );

/** `loads`: the load after each loss, if the service has a capacity. It can cover other clusters than `routings`. */
const failures = (routings, loads) =>
  h(
    "section",
    null,
    h("h2", null, "If a cluster failed"),
    table({
      name: "failures",
      rows: [...routings, ...Object.keys(loads ?? {}).filter((cluster) => routings.every(({ without }) => without !== cluster)).map((without) => ({ without, to: {} }))],
      attributes: ({ without }) => ({ "data-key": without }),
      columns: [
        { title: "Without", head: true, sort: ({ without }) => without, cell: ({ without }) => without },
        {
          title: loads ? "Clients would prefer" : "Traffic would go to",
          kind: loads && "secondary",
          cell: ({ to }) => Object.entries(to).map(([cluster, clients], index) => [index > 0 && ", ", cluster === "" ? h("span", { class: "problem" }, `no cluster (${count(clients, "client cluster")})`) : `${cluster} (${count(clients, "client cluster")})`]),
        },
        loads && { title: "Load of the other clusters", cell: ({ without }) => (Object.hasOwn(loads, without) ? loadSummary(loads[without]) : "not simulated") },
      ].filter(Boolean),
    }),
  );

const changes = (rows) =>
  h("section", null, h("h2", null, h("a", { href: page("audit", { endpoints: "true" }) }, "Last changes")), h("ol", { class: "events wide" }, rows.map(({ at, actor, action }) => h("li", { "data-key": `${at} ${action}` }, icon("info", "change"), h("span", null, `${actor}: ${action.replaceAll("_", " ")}`), time(at)))));

const conflict = ({ reason, clusters }) =>
  h("li", { "data-key": reason }, h("span", null, icon("weak", "warning"), `${reason}: ${names(clusters)} differ from the oldest export, which takes precedence`));

function ports({ service, ports: all, port: selected }) {
  const link = ({ port, text }) => h("a", { href: servicePage(service, { port }), "aria-current": port === selected && "true" }, text);
  return all.length > 1 && h("div", { class: "tabs", role: "group", "aria-label": "Port" }, all.map(link));
}

/** Client clusters with the same routing: the traffic shares as a bar, and the reason for the rank of each target. */
function routing({ from, policy, places: targets }) {
  const active = targets.filter(({ share }) => share > 0);
  const part = ({ cluster, share }, index) =>
    h("span", { class: `part n${index % 6}`, style: { "flex-grow": share }, title: `${cluster}: ${percent(share)}` }, h("b", null, cluster), ` ${percent(share)}`);
  const target = ({ cluster, share, preferred_share: preferred, why, far: latency }, index) =>
    h("tr", { "data-key": cluster, class: share === 0 && "standby" }, h("td", { class: "number" }, share > 0 ? percent(share) : `${index + 1}.`), h("td", null, h("a", { href: page(`clusters/${encodeURIComponent(cluster)}`) }, cluster)), h("td", { class: "latency" }, latency && latencyRange(latency)), h("td", null, why, share !== preferred && h("p", { class: "problem" }, `${percent(preferred)} without spill-over`)));
  return h(
    "article",
    { "data-key": from[0] },
    h("h3", null, "from ", h("b", { title: from.join(", ") }, names(from, 4)), policy && [", policy for ", h("code", null, policy)]),
    targets.length === 0 && h("p", { class: "none" }, "Not exported to these clusters, so the name does not resolve there."),
    targets.length > 0 && active.length === 0 && h("p", { class: "none" }, "No healthy endpoints."),
    active.length > 0 && h("div", { class: "shares" }, active.map(part)),
    targets.length > 0 && h("table", { class: "targets" }, h("tbody", null, targets.map(target))),
  );
}

/** The rules that sidecars in some client clusters follow. The first one that a request matches applies. */
const rules = ({ from, rules: rows }) =>
  h(
    "article",
    { "data-key": from[0] },
    h("h3", null, "from pods with a sidecar in ", h("b", { title: from.join(", ") }, names(from, 4))),
    table({
      name: `rules-${from[0]}`,
      rows,
      columns: [
        { title: "Requests", head: true, cell: ({ conditions }) => conditions },
        { title: "Go to", cell: ({ action }) => action },
        { title: "Clients", kind: "secondary", cell: ({ clients }) => clients },
        { title: "Resource", kind: "secondary", cell: ({ source }) => source },
      ],
    }),
  );

/** The AuthorizationPolicies that the sidecars of the service enforce in some clusters. */
const access = ({ from, rules: rows }) =>
  h(
    "article",
    { "data-key": from[0] },
    h("h3", null, "pods in ", h("b", { title: from.join(", ") }, names(from, 4))),
    table({
      name: `access-${from[0]}`,
      rows,
      columns: [
        { title: "Clients", head: true, cell: ({ clients }) => clients },
        { title: "Action", cell: ({ action }) => action },
        { title: "Requests", cell: ({ conditions }) => conditions },
        { title: "Resource", kind: "secondary", cell: ({ source }) => source },
      ],
    }),
  );

const latencyRange = ([min, max]) => (min === max ? `${millis(min)} ms` : `${millis(min)}–${millis(max)} ms`);

function endpoints(exporters) {
  const rows = exporters.flatMap(({ cluster, endpoints }) => endpoints.map((endpoint) => ({ cluster, ...endpoint })));
  const total = exporters.reduce((sum, exporter) => sum + exporter.total, 0);
  return h(
    "section",
    null,
    h("h2", null, rows.length < total ? `${rows.length} of ${total} endpoints` : "Endpoints"),
    table({
      name: "endpoints",
      rows,
      attributes: ({ cluster, name }) => ({ "data-key": `${cluster}/${name}` }),
      columns: [
        { title: "Cluster", cell: ({ cluster }) => cluster },
        { title: "Endpoint", head: true, cell: ({ name }) => h("code", null, name) },
        { title: "State", cell: ({ state }) => state },
        { title: "Zone", kind: "secondary", cell: ({ zone }) => zone ?? "–" },
        { title: "Sidecar", kind: "secondary", cell: ({ identity }) => identity ?? "–" },
        { title: "Labels", kind: "secondary", cell: ({ labels }) => Object.entries(labels).map((label) => label.join("=")).join(", ") },
      ],
    }),
  );
}

function exporters(all) {
  const columns = [["Cluster"], ["Ready endpoints"], ["Last heartbeat"], ["Exported to"], ["mTLS ends at", "secondary"], ["Exported since", "secondary"]];
  const row = (exporter) => {
    const state = exporter.standing ?? "lost";
    return h(
      "tr",
      { "data-key": exporter.cluster },
      h("th", { scope: "row" }, h("a", { href: page(`clusters/${encodeURIComponent(exporter.cluster)}`), "data-row": true }, icon(state, stateLabel(state)), exporter.cluster, (exporter.traffic ?? 100) < 100 && h("small", null, `drained to ${exporter.traffic} %`))),
      h("td", null, readyBar(exporter.ready, exporter.total)),
      h("td", null, exporter.heard === null ? "–" : time(exporter.heard)),
      h("td", null, exporter.scope === null ? "all" : names(exporter.scope)),
      h("td", { class: "secondary" }, exporter.end_to_end ? "pods" : "gateway"),
      h("td", { class: "secondary" }, time(exporter.first_seen)),
    );
  };
  return h(
    "section",
    null,
    h("h2", null, `Exported by ${count(all.length, "cluster")}`),
    h("table", { class: "list" }, h("thead", null, h("tr", null, columns.map(([text, kind]) => h("th", { scope: "col", class: kind }, text)))), h("tbody", null, all.map(row))),
  );
}
