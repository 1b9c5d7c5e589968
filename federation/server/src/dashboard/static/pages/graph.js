// The service graph of all clusters: filters, the diagram, and its edges as a table.

import { h, page } from "../dom.js";
import { SECURITY, failures, figureColumns, latency, securityOf, unavailableList } from "../figures.js";
import { count, number, rate } from "../format.js";
import { emptyState } from "../icons.js";
import { table } from "../table.js";
import { diagram, legend } from "./diagram.js";

const FILTERS = ["by", "window", "cluster", "namespace", "show", "q", "node"];
const GROUPINGS = { namespace: "Namespaces", service: "Services", workload: "Workloads" };
const RANGES = { "": "Last minute", "15m": "Last 15 minutes", "1h": "Last hour", "24h": "Last 24 hours" };
const EDGES = { "": "All edges", failing: "With failures", plaintext: "Without full mTLS", remote: "Between clusters" };
/** The diagram has the first of the edges, which the server sorts by failures and rate. */
const MAX_DRAWN_EDGES = 60;

const filters = (params) => Object.fromEntries(Object.entries(params).filter(([name]) => FILTERS.includes(name)));

export const refreshOn = "revision";
export const request = (params) => `graph?${new URLSearchParams(filters(params))}`;

export function command({ by = "service", namespace, cluster, window: range }) {
  // A link can contain any text, and operators copy this command to a shell.
  const flag = (name, value = "") => (/^[a-z0-9-]+$/.test(value) ? ` --${name} ${value}` : "");
  return `isthmus top ${by.replace(/s?$/, "s")} --edges${flag("namespace", namespace)}${flag("cluster", cluster)}${flag("range", range)}`;
}

export function view(data, params) {
  const link = (changes) => page("graph", { ...filters(params), ...changes });
  const nodes = new Map(data.nodes.map((node) => [node.id, node]));
  const open = ({ id, kind, namespace }) => link(kind === "namespace" ? { by: "service", namespace, node: "", q: "" } : { by: data.by, node: id, namespace: "", q: "" });
  const drawn = data.edges.filter(({ from, to }) => from !== to).slice(0, MAX_DRAWN_EDGES);
  const hint = data.by === "namespace" ? "Select a namespace to see its services." : "Select a node to see only its clients and servers.";
  const none = data.clusters.length > 0 ? "No traffic matches these filters." : "No traffic within this time range. Sidecars report all their traffic only with the chart value telemetry.enabled.";
  return [
    h("h1", null, "Graph"),
    h("p", { class: "lead" }, `Requests, or connections for TCP, with their failures and p95 latency. ${hint}`),
    toolbar(data, params, link),
    unavailableList(data.unavailable),
    data.truncated && h("p", { class: "problem" }, "A cluster has more edges than the servers keep, so some traffic is missing."),
    nodes.has(params.node) && details(nodes.get(params.node)),
    data.edges.length === 0
      ? emptyState(none)
      : [
          drawn.length === MAX_DRAWN_EDGES && h("p", { class: "none" }, `The diagram has the ${MAX_DRAWN_EDGES} edges with most failures and traffic, and the table ${number(data.edges.length)}. Use a filter to see others.`),
          diagram({ nodes, edges: [...drawn, ...data.edges.slice(0, MAX_DRAWN_EDGES).filter(({ from, to }) => from === to)], open, selected: params.node, namespace: params.namespace }),
          legend(),
          edgeTable(data.edges, (id) => h("a", { href: open(nodes.get(id)) }, id)),
        ],
  ];
}

function toolbar({ by, clusters, namespaces, found }, params, link) {
  const select = (name, label, options) =>
    h("select", { name, "aria-label": label, "data-key": name }, options.map(([value, text]) => h("option", { value, selected: value === (params[name] ?? "") }, text)));
  // A selected name stays in the list after its traffic has ended.
  const named = (name, values) => select(name, name, [...new Set(["", ...values, params[name] ?? ""])].map((value) => [value, value || `All ${name}s`]));
  const tab = ([value, text]) => h("a", { href: link({ by: value, node: "" }), "aria-current": value === by && "true" }, text);
  return h(
    "form",
    { class: "toolbar", "data-search": "graph", role: "search" },
    h("div", { class: "tabs", role: "group", "aria-label": "Nodes" }, Object.entries(GROUPINGS).map(tab)),
    h("input", { type: "search", name: "q", value: params.q ?? "", maxlength: 100, placeholder: "Name  ( / )", "aria-label": "Search by name", autocomplete: "off", spellcheck: "false" }),
    ["by", "node"].map((name) => h("input", { type: "hidden", name, value: params[name] ?? "" })),
    named("cluster", clusters),
    named("namespace", namespaces),
    select("show", "Edges", Object.entries(EDGES)),
    select("window", "Time range", Object.entries(RANGES)),
    params.node && h("a", { class: "chip", href: link({ node: "" }), title: "Remove this filter" }, `${params.node} ×`),
    h("output", null, count(found, "edge")),
  );
}

function details({ inbound, outbound, clusters }) {
  const stat = (title, value) => h("div", { "data-key": title }, h("dt", null, title), h("dd", null, h("b", null, value)));
  const side = (title, figures) => figures.protocols.length > 0 && [stat(title, `${rate(figures.per_minute)}/min`), stat(`${title} failed`, failures(figures)), stat(`${title} p95`, latency(figures, 1))];
  return h("dl", { class: "stats" }, side("Inbound", inbound), side("Outbound", outbound), clusters.length > 0 && stat("Clusters", clusters.join(", ")));
}

const edgeTable = (rows, nodeLink) =>
  table({
    name: "edges",
    kind: "edges",
    rows,
    attributes: ({ from, to }) => ({ "data-key": `${from} ${to}` }),
    columns: [
      { title: "Client", sort: ({ from }) => from, cell: ({ from }) => nodeLink(from) },
      { title: "Server", sort: ({ to }) => to, cell: ({ to }) => nodeLink(to) },
      ...figureColumns((edge) => edge),
      { title: "Protocol", kind: "secondary", sort: ({ protocols }) => protocols.join(), cell: ({ protocols }) => protocols.join(", ") },
      { title: "Security", kind: "secondary", sort: securityOf, cell: (edge) => SECURITY[securityOf(edge)] },
    ],
  });
