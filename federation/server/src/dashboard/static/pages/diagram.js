// Draws the service graph, with clients on the left. dagre (vendor/dagre.js) places the nodes, edges and labels.

import { h, s } from "../dom.js";
import { SECURITY, latency, securityOf, severity } from "../figures.js";
import { names, percent, rate } from "../format.js";
import { Graph, layout } from "../vendor/dagre.js";

const NODE = { width: 142, height: 42 };
const LABEL = { width: 98, height: 28, labelpos: "c" };
/** A wide diagram shrinks at most to this factor, and then scrolls. */
const MIN_SCALE = 0.8;
/** The shackle of the padlock: closed or open. */
const SHACKLES = { mtls: "M2 5V3a2.500 2.500 0 0 1 5 0v2", gateway: "M2 5V3a2.500 2.500 0 0 1 5 0v2", plaintext: "M2 5V2a2.500 2.500 0 0 1 5-.500" };

/** The last layout. It depends only on which edges exist, so new figures move nothing. */
let placed = { key: null, graph: null };

function place(edges) {
  const pairs = edges.map(({ from, to }) => [from, to]).sort();
  const key = pairs.join(" ");
  if (placed.key !== key) {
    const graph = new Graph().setGraph({ rankdir: "LR", nodesep: 12, edgesep: 6, ranksep: 44, marginx: 14, marginy: 14 });
    // The prefix keeps names such as "constructor" apart from the properties of dagre's objects.
    for (const [from, to] of pairs.map((pair) => pair.map((id) => `#${id}`))) {
      graph.setNode(from, { ...NODE }).setNode(to, { ...NODE });
      if (from !== to) graph.setEdge(from, to, { ...LABEL });
    }
    layout(graph);
    placed = { key, graph };
  }
  return placed.graph;
}

/** `nodes` is a map by id, and `open` returns the URL for a node. Traffic within a node has no line. */
export function diagram({ nodes, edges, open, selected, namespace }) {
  const graph = place(edges);
  const { width, height } = graph.graph();
  const most = Math.max(...edges.map((edge) => edge.per_minute), 1);
  const lines = edges.filter(({ from, to }) => from !== to).toReversed();
  const line = (edge) => drawEdge(edge, graph.node(`#${edge.from}`), graph.edge(`#${edge.from}`, `#${edge.to}`), graph.node(`#${edge.to}`), most);
  const box = (key) => {
    const node = nodes.get(key.slice(1));
    return drawNode(node, graph.node(key), open(node), node.id === selected ? "selected" : namespace && node.namespace !== namespace ? "outside" : "");
  };
  return h(
    "div",
    { class: "diagram", tabindex: "0", role: "region", "aria-label": "Service graph", "data-key": "diagram" },
    s(
      "svg",
      { viewBox: `0 0 ${width} ${height}`, style: { "max-width": `${width * 1.15}px`, "min-width": `${width * MIN_SCALE}px` } },
      s("defs", null, s("marker", { id: "arrow", viewBox: "0 0 8 8", refX: 7, refY: 4, markerWidth: 8, markerHeight: 8, markerUnits: "userSpaceOnUse", orient: "auto" }, s("path", { d: "M0 0.500 8 4 0 7.500z" }))),
      lines.map(line),
      graph.nodes().map(box),
    ),
  );
}

/** A line is horizontal within each column, and changes its height between them. So it crosses no node and no label. */
function path(from, points, to) {
  const direction = Math.sign(to.x - from.x);
  const columns = [...points.slice(1, -1), to];
  let [x, y] = [from.x + (direction * NODE.width) / 2, from.y];
  let text = `M${x} ${y}`;
  columns.forEach((point, index) => {
    const half = (direction * (index % 2 === 0 ? LABEL.width : NODE.width)) / 2;
    const end = point.x - half - (point === to ? direction * 6 : 0);
    text += `C${(x + end) / 2} ${y} ${(x + end) / 2} ${point.y} ${end} ${point.y}`;
    [x, y] = [point === to ? point.x - half : point.x + half, point.y];
    text += `H${x}`;
  });
  return text;
}

function drawEdge(edge, from, { points, x, y }, to, most) {
  const { per_minute: perMinute, failed_share: failed } = edge;
  const security = securityOf(edge);
  const below = [percent(failed), edge.latency_micros ? latency(edge, 1) : edge.protocols.join(" ")].join(" · ");
  return s(
    "g",
    { class: `edge ${severity(edge)}${edge.crosses_clusters ? " remote" : ""}`, "data-key": `${edge.from} ${edge.to}` },
    s("title", null, `${edge.from} to ${edge.to}: ${rate(perMinute)}/min, ${percent(failed)} failed, p95 ${latency(edge, 1)}, ${SECURITY[security]}`),
    s("path", { class: "line", d: path(from, points, to), "stroke-width": (1 + 2 * Math.sqrt(perMinute / most)).toFixed(1), "marker-end": "url(#arrow)" }),
    padlock(security, x - 44, y - 15),
    s("text", { x: x - 31, y: y - 5 }, `${rate(perMinute)}/min`),
    s("text", { x: x - 44, y: y + 13, class: "detail" }, below),
  );
}

const padlock = (security, x, y) =>
  SHACKLES[security] && s("g", { class: `padlock ${security}`, transform: `translate(${x} ${y})` }, s("path", { d: SHACKLES[security] }), s("rect", { x: 0.5, y: 5, width: 8, height: 5.5, rx: 1 }));

function drawNode(node, { x, y }, href, state) {
  const { id, kind, name, namespace, clusters, inbound } = node;
  const where = clusters.length > 2 ? `${clusters.length} clusters` : clusters.join(", ");
  const [title, ...details] = {
    namespace: [namespace, `${rate(inbound.per_minute)}/min`, percent(inbound.failed_share)],
    external: [name, "external"],
    unknown: ["unknown", where || "no sidecar"],
  }[kind] ?? [name, namespace, where];
  // Versions differ at the end of a name.
  const shorten = (text, length) => (text.length > length ? `${text.slice(0, length - 8)}…${text.slice(-7)}` : text);
  return s(
    "a",
    { class: `box kind-${kind} ${severity(inbound)} ${state}`, href, "data-key": id, "data-row": true, transform: `translate(${x} ${y})` },
    s("title", null, `${id}${clusters.length > 0 ? ` in ${names(clusters)}` : ""}`),
    s("rect", { x: -NODE.width / 2, y: -NODE.height / 2, ...NODE, rx: kind === "service" ? 16 : 3 }),
    s("text", { y: -3, class: "title" }, shorten(title, 17)),
    s("text", { y: 12, class: "detail" }, shorten(details.filter(Boolean).join(" · "), 22)),
  );
}

export function legend() {
  const item = (text, width, shape) => h("span", null, s("svg", { width, height: 12, "aria-hidden": "true" }, shape), ` ${text}`);
  const line = (text, kind) => item(text, 24, s("g", { class: `edge ${kind}` }, s("path", { class: "line", d: "M0 7H24", "stroke-width": 2 })));
  const locks = Object.keys(SHACKLES).map((security) => item(SECURITY[security], 11, padlock(security, 0, 1)));
  return h("p", { class: "legend levels" }, locks, line("between clusters", "remote"), line("some failures", "errors"), line("5 % or more fail", "failing"));
}
