// Live traffic and planned routing between clusters as a map, or of one cluster with its details.

import { h, page, s } from "../dom.js";
import { bytes, count, millis, number, rate, relayOf, role } from "../format.js";
import { clusterState, drainLabel, emptyState, icon, readyBar, stateLabel } from "../icons.js";
import { time } from "../time.js";
import { label, labelPlacer, layout, outline, route } from "./layout.js";

export const refreshOn = "revision";
export const request = ({ cluster = "" }) => `map?${new URLSearchParams(cluster && { cluster })}`;
export const command = ({ cluster }) => (cluster ? `isthmus drain ${cluster} --over 5m` : "isthmus clusters");

/** With more routes than this, lines are thinner and have no numbers. */
const MAX_LABELED_ROUTES = 40;

export function view(data) {
  if (data.clusters.length === 0) {
    return [h("h1", null, "Map"), emptyState("No cluster has joined yet. Create a token for its agent:", "isthmus token create --cluster NAME")];
  }
  const { chosen: selected, between, flows: routes } = data;
  const calls = routes.reduce((sum, route) => sum + route.calls, 0);
  const traffic = calls > 0 ? `${rate(calls)} requests or connections per minute between clusters. Thin lines are planned routes without traffic.` : "No traffic at present. Lines are planned routes.";
  const description = `${traffic}${between === "regions" ? " Select a cluster to see its own routes." : ""}`;
  return [
    h("h1", null, selected && icon(clusterState(data.clusters.find(({ id }) => id === selected.id))), selected ? h("a", { href: page(`clusters/${encodeURIComponent(selected.id)}`) }, selected.id) : "Map"),
    h("p", { class: "lead" }, description, selected && [" ", h("a", { href: page("map") }, "All clusters")]),
    data.clusters.some(({ connectivity }) => role(connectivity)) && h("p", { class: "none" }, "A square marks a cluster without inbound address, and a double ring a relay. Routes through a relay bend at it."),
    h("div", { class: selected ? "with-sidebar" : "full" }, map(data), selected && details(data)),
    !selected && routes.length > 0 && table(routes, between),
  ];
}

function map({ clusters, between, flows: routes, chosen: selected }) {
  const byRegion = Map.groupBy(clusters, ({ region }) => region ?? "");
  const available = document.getElementById("page").clientWidth - 32;
  const width = Math.max(300, Math.min(1180, selected && available > 900 ? available - 340 : available));
  const { regions, height } = layout([...byRegion].map(([name, members]) => [name, members.map(({ id }) => id)]), width);
  const positions = between === "regions" ? new Map(regions.map((region) => [region.name, region])) : new Map(regions.flatMap((region) => [...region.nodes]));
  const dense = routes.length > MAX_LABELED_ROUTES;
  const most = Math.max(1, ...routes.map(({ calls }) => calls));
  const placeLabel = labelPlacer(regions, between === "regions");
  const drawRoute = ({ from, to, services, micros, answers: reachable, is_slow: slow, calls, failed, path, bytes_per_second: throughput }) => {
    const relay = positions.has(relayOf(path)) && relayOf(path);
    const legs = (relay ? [[from, relay], [relay, to]] : [[from, to]]).map((ends) => route(...ends.map((id) => positions.get(id))));
    const line = legs.map((leg) => leg.line).join("");
    const roundTrip = reachable ? micros !== null && `${millis(micros)} ms${slow ? ", slow" : ""}` : "✕ cut";
    const caption = [calls > 0 && `${rate(calls)}/min`, roundTrip, relay && `${label(from)} → ${label(to)}`].filter(Boolean).join(" · ");
    const labelAt = !dense && caption && placeLabel(caption, legs[0].pointAt);
    const inbound = selected && from !== selected.id;
    const latency = !reachable ? "; gateways unreachable" : micros === null ? "" : `; ${millis(micros)} ms round trip`;
    const failures = failed > 0 ? `, ${rate(failed)} of them fail` : "";
    const text = `${from || "no region"} to ${to || "no region"}: ${rate(calls)} requests or connections per minute${failures}; ${count(services, "planned service")}${path ? `; ${path}` : ""}${latency}${throughput === null ? "" : `; ${bytes(throughput)}/s`}`;
    return s(
      "g",
      { class: `route${inbound ? " inbound" : ""}${reachable ? "" : " unreachable"}${slow ? " slow" : ""}${calls > 0 ? "" : " planned"}${failed * 20 > calls ? " failing" : ""}`, "data-key": `${from} ${to}` },
      s("title", null, text),
      s("path", { class: "line", d: line, "stroke-width": (1 + ((dense ? 4 : 6) * Math.sqrt(calls)) / Math.sqrt(most)).toFixed(1), "marker-end": "url(#arrow)" }),
      calls > 0 && s("path", { class: "direction", d: line }),
      labelAt && s("text", { x: labelAt.x.toFixed(1), y: (labelAt.y + 3.5).toFixed(1) }, caption),
    );
  };
  const lines = routes.filter(({ from, to }) => from !== to && positions.has(from) && positions.has(to)).map(drawRoute);
  const inside = new Map(routes.filter(({ from, to }) => from === to).map(({ from, calls }) => [from, calls]));
  const areas = regions.map((region) => drawRegion(region, inside.get(region.name) ?? 0));
  const clustersById = new Map(clusters.map((cluster) => [cluster.id, cluster]));
  return s(
    "svg",
    { class: `map${dense ? " dense" : ""}`, viewBox: `0 0 ${width} ${height.toFixed(0)}`, width, height: height.toFixed(0), role: "group", "aria-label": "Map of the clusters" },
    s("defs", null, s("marker", { id: "arrow", viewBox: "0 0 8 8", refX: 6, refY: 4, markerWidth: 9, markerHeight: 9, markerUnits: "userSpaceOnUse", orient: "auto" }, s("path", { d: "M0 0.500 8 4 0 7.500z" }))),
    // Routes between regions pass behind the regions in their way.
    between === "regions" ? [lines, areas] : [areas, lines],
    regions.flatMap((region) => [...region.nodes].map(([id, position]) => drawNode(clustersById.get(id), position, selected?.id === id))),
  );
}

/** A region, with the number of calls between its clusters if they have no lines. */
const drawRegion = (region, calls) =>
  s(
    "g",
    { class: "region", "data-key": `region ${region.name}` },
    [22, 11].map((margin) => s("path", { class: "contour", d: outline(region, margin) })),
    s("path", { class: "outline", d: outline(region) }),
    s("text", { class: "region-name", x: region.x.toFixed(1), y: (region.top + region.height - 9).toFixed(1) }, `${region.name || "no region"}${calls > 0 ? ` · ${rate(calls)}/min inside` : ""}`),
  );

function drawNode(cluster, { x, y }, selected) {
  const facts = [stateLabel(clusterState(cluster)), role(cluster.connectivity), count(cluster.exports, "export")];
  const text = `${cluster.id}: ${facts.filter(Boolean).join(", ")}. ${drainLabel(cluster.traffic)}`;
  const ring = (r) => s("circle", { class: "ring", cx: x.toFixed(1), cy: y.toFixed(1), r });
  const state = icon(clusterState(cluster), "");
  for (const [name, value] of Object.entries({ x: x - 8, y: y - 8, width: 16, height: 16 })) state.setAttribute(name, value.toFixed(1));
  return s(
    "a",
    { class: `node ${cluster.standing}${selected ? " selected" : ""}`, href: page("map", { cluster: cluster.id }), "aria-label": text, "data-key": `node ${cluster.id}`, "data-row": true },
    s("title", null, text),
    cluster.connectivity?.is_relay && ring(15),
    cluster.connectivity?.no_inbound ? s("rect", { class: "ring", x: (x - 12).toFixed(1), y: (y - 12).toFixed(1), width: 24, height: 24, rx: 3 }) : ring(12),
    state,
    s("text", { x: x.toFixed(1), y: (y + 25).toFixed(1) }, label(cluster.id)),
  );
}

function details({ chosen: cluster, clusters, flows: routes }) {
  const fact = (name, value) => h("div", { "data-key": name }, h("dt", null, name), h("dd", null, value ?? "–"));
  const peers = (title, peerRoutes, peer) =>
    h(
      "section",
      { "data-key": title },
      h("h2", null, title),
      peerRoutes.length === 0
        ? h("p", { class: "none" }, "none")
        : h("ol", { class: "peers" }, peerRoutes.map((flow) => h("li", { "data-key": peer(flow) }, h("a", { href: page("map", { cluster: peer(flow) }) }, peer(flow)), h("span", null, `${rate(flow.calls)}/min · `, count(flow.services, "service"), flow.path && ` · ${flow.path}`, flow.answers ? flow.micros !== null && ` · ${millis(flow.micros)} ms` : " · cut", flow.bytes_per_second !== null && ` · ${bytes(flow.bytes_per_second)}/s`)))),
    );
  const { traffic, connectivity } = clusters.find(({ id }) => id === cluster.id);
  const byCalls = (a, b) => b.calls - a.calls || b.services - a.services;
  return h(
    "aside",
    { class: "details" },
    h("p", null, drainLabel(traffic), " ", h("a", { href: page(`clusters/${encodeURIComponent(cluster.id)}`) }, "Page of the cluster")),
    h(
      "dl",
      { class: "facts" },
      fact("Last heartbeat", time(cluster.heard)),
      fact("Ready endpoints", readyBar(cluster.ready, cluster.total)),
      fact("Exports", h("a", { href: page("services", { cluster: cluster.id }) }, "Show services")),
      fact("Gateways", cluster.gateways.map((gateway) => h("code", null, gateway))),
      role(connectivity) && fact("Connectivity", role(connectivity)),
      connectivity?.relays.length > 0 && fact("Relays", connectivity.relays.join(", ")),
      fact("Zone", cluster.zone),
      fact("Network", cluster.network),
      fact("Trust domain", h("a", { href: page("trust") }, cluster.trust_domain)),
      fact("Agent version", cluster.version),
    ),
    peers("Outbound", routes.filter(({ from }) => from === cluster.id).sort(byCalls), ({ to }) => to),
    peers("Inbound", routes.filter(({ to }) => to === cluster.id).sort(byCalls), ({ from }) => from),
  );
}

/** The content of the map as text, for screen readers. */
function table(routes, between) {
  const level = between === "regions" ? "region" : "cluster";
  const hasLinks = between === "clusters";
  const linkCells = ({ path, micros, answers: reachable, bytes_per_second: throughput }) => [
    h("td", null, path ?? "direct"),
    h("td", { class: "number" }, !reachable ? "cut" : micros === null ? "–" : `${millis(micros)} ms`),
    h("td", { class: "number" }, throughput === null ? "–" : `${bytes(throughput)}/s`),
  ];
  return h(
    "details",
    { class: "collapsible" },
    h("summary", null, "Show as table"),
    h(
      "table",
      { class: "list" },
      h("thead", null, h("tr", null, h("th", { scope: "col" }, `Client ${level}`), h("th", { scope: "col" }, `Serving ${level}`), h("th", { scope: "col" }, "Requests or connections per minute"), h("th", { scope: "col" }, "Planned services"), hasLinks && ["Path", "Round trip", "Throughput"].map((title) => h("th", { scope: "col" }, title)))),
      h("tbody", null, routes.map(({ from, to, services, calls, ...link }) => h("tr", { "data-key": `${from} ${to}` }, h("td", null, from || "–"), h("td", null, to || "–"), h("td", { class: "number" }, rate(calls)), h("td", { class: "number" }, number(services)), hasLinks && linkCells(link)))),
    ),
  );
}
