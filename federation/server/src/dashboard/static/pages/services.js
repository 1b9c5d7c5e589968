// The list of services, worst first. The server searches and filters.

import { h, page, servicePage } from "../dom.js";
import { unavailable } from "../figures.js";
import { count, number, percent, rate } from "../format.js";
import { emptyState, icon } from "../icons.js";

export const refreshOn = "revision";
export const request = (params) => `services?${new URLSearchParams(params)}`;
export const command = () => "isthmus services";

export function view(data, params) {
  return [
    h("h1", null, "Services"),
    data.total === 0
      ? emptyState("No service is exported yet. In the cluster of the Service, create a ServiceExport with its name:", "kubectl apply -f service-export.yaml")
      : [toolbar(data, params), data.rows.length === 0 ? emptyState("No matching services.") : table(data.rows, params), pager(data, params)],
  ];
}

function toolbar({ total, down, weak, disagreeing, found }, params) {
  const { q = "", show = "", cluster = "", sort = "" } = params;
  const filters = [
    ["", "All", total],
    ["down", "Down", down],
    ["weak", "Degraded", weak],
    ["disagreeing", "Conflicts", disagreeing],
  ];
  const filter = ([name, text, services]) =>
    h("a", { href: page("services", { q, cluster, sort, show: name }), "aria-current": name === show && "true" }, text, h("small", null, number(services)));
  return h(
    "form",
    { class: "toolbar", "data-search": "services", role: "search" },
    h("input", { type: "search", name: "q", value: q, maxlength: 100, placeholder: "Namespace or name  ( / )", "aria-label": "Search namespace or name", autocomplete: "off", spellcheck: "false" }),
    h("input", { type: "hidden", name: "show", value: show }),
    h("input", { type: "hidden", name: "cluster", value: cluster }),
    h("input", { type: "hidden", name: "sort", value: sort }),
    h("div", { class: "tabs", role: "group", "aria-label": "State" }, filters.map(filter)),
    cluster && h("a", { class: "chip", href: page("services", { q, show }), title: "Remove this filter" }, `exported by ${cluster} ×`),
    h("output", null, count(found, "service")),
  );
}

/** Headings whose link sorts the whole list on the server. */
const SORTS = { Service: "name", Ready: "ready", "Traffic/min": "calls", Failed: "failed" };

function table(rows, params) {
  const columns = [["Service"], ["Exported by"], ["Ready", "secondary"], ["Traffic/min"], ["Failed"], ["Ports", "secondary"], ["VIP", "secondary"]];
  const heading = ([text, kind]) => {
    const sort = SORTS[text];
    const current = sort && params.sort === sort;
    const link = sort && h("a", { href: page("services", { ...params, page: "", sort: current ? "" : sort }), title: current ? "Sort by state" : `Sort by ${text.toLowerCase()}` }, text, current && " ↓");
    return h("th", { scope: "col", class: kind, "aria-sort": current && "other" }, link || text);
  };
  return h("table", { class: "list services" }, h("thead", null, h("tr", null, columns.map(heading))), h("tbody", null, rows.map(row)));
}

function row(service) {
  const [namespace, name] = service.service.split("/");
  const exporter = ({ cluster, ready, total }) =>
    h("span", { class: `exporter${ready === 0 ? " none" : ready < total ? " few" : ""}`, title: `${ready} of ${total} endpoints are ready` }, cluster, ready < total && h("small", null, `${ready}/${total}`));
  const others = service.exported_by - service.exporters.length;
  return h(
    "tr",
    { class: service.condition, "data-key": service.service },
    h("th", { scope: "row" }, h("a", { href: servicePage(service.service), "data-row": true }, icon(service.condition), h("span", { class: "nowrap" }, h("span", { class: "namespace" }, `${namespace}/`), name))),
    h("td", null, service.exporters.map((one, index) => [index > 0 && ", ", exporter(one)]), others > 0 && ` and ${others} more`, service.disagree && h("em", { title: "The exports differ; the oldest takes precedence" }, "conflict")),
    h("td", { class: "number secondary" }, `${service.ready}/${service.total}`),
    h("td", { class: "number" }, service.calls > 0 ? rate(service.calls) : "–"),
    h("td", { class: "number" }, failed(service)),
    h("td", { class: "secondary" }, service.ports),
    h("td", { class: "secondary" }, service.vip ?? "–"),
  );
}

function failed({ unavailable_millis: millis, failed: share, calls }) {
  if (millis > 0) return unavailable(millis);
  if (share > 0) return h("span", { class: "problem" }, percent(share));
  return calls > 0 ? "0 %" : "–";
}

function pager({ first, rows, found, more, page: current }, params) {
  const link = (offset, text) => h("a", { class: "button", href: page("services", { ...params, page: current + offset || "" }) }, text);
  return (
    (current > 0 || more) &&
    h("p", { class: "pager" }, current > 0 && link(-1, "Previous"), `${number(first + 1)} to ${number(first + rows.length)} of ${number(found)}`, more && link(1, "Next"))
  );
}
