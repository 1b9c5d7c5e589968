// The drains of clusters, services and zones.

import { h, page, servicePage } from "./dom.js";
import { number, percent } from "./format.js";
import { icon } from "./icons.js";
import { table } from "./table.js";
import { now, time } from "./time.js";

const covers = ({ scope }) => (scope === "*" ? "whole cluster" : scope.startsWith("zone=") ? scope.replace("=", " ") : h("a", { href: servicePage(scope) }, scope));
const progress = ({ traffic, to, completes }) => (traffic === to ? `${traffic} %` : [`${traffic} → ${to} % `, h("small", null, time(completes))]);
const remaining = ({ connections, closes }) => [connections === null ? "–" : number(connections), closes !== null && [" ", h("small", null, closes > now() ? "closing " : "closed ", time(closes))]];

export const drainTable = (rows) =>
  table({
    name: "drains",
    rows,
    attributes: ({ cluster, scope }) => ({ "data-key": `${cluster} ${scope}` }),
    columns: [
      { title: "Drained", head: true, sort: ({ cluster }) => cluster, cell: (row) => [h("a", { href: page(`clusters/${encodeURIComponent(row.cluster)}`) }, icon("drained"), row.cluster), h("small", null, covers(row))] },
      { title: "Traffic", sort: ({ traffic }) => traffic, cell: progress },
      { title: "Expires", sort: ({ expires }) => expires ?? Number.MAX_SAFE_INTEGER, cell: ({ expires, to }) => (expires !== null ? time(expires) : to === 100 ? "–" : "never") },
      { title: "Aborts at", kind: "secondary", cell: ({ max_error_increase: limit }) => (limit === null ? "–" : `+${percent(limit)} failed`) },
      { title: "Open connections", kind: "secondary", sort: ({ connections }) => connections ?? -1, cell: remaining },
    ],
  });

export const drains = (rows) => rows.length > 0 && h("section", null, h("h2", null, "Drains"), drainTable(rows));
