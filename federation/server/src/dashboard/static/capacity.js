// Load against capacity, and the losses of a cluster that the other clusters could not absorb.

import { h, page, servicePage } from "./dom.js";
import { count, number, rate } from "./format.js";
import { icon } from "./icons.js";
import { table } from "./table.js";

/** Maximum number of exporters in one line. */
const MAX_LISTED = 4;

const perSecond = (calls) => `${rate(calls)}/s`;
const clusterLink = (cluster) => h("a", { href: page(`clusters/${encodeURIComponent(cluster)}`) }, cluster);

/** A bar for each exporter of a service. All bars have the same scale, which grows under overload. */
export function capacity({ capacity: { load, spill_over_at: threshold }, exporters }) {
  const scale = Math.max(100, ...load.exporters.map(({ utilization }) => utilization ?? 0));
  const position = (percent) => `${((100 * percent) / scale).toFixed(1)}%`;
  const bar = ({ cluster, capacity: declared, utilization, overloaded }) => {
    if (utilization === null) return h("span", { class: "none" }, declared === null ? "declares no capacity" : "no ready endpoints");
    // A drain reduces the capacity that spill-over may use.
    const mark = (threshold * (exporters.find((exporter) => exporter.cluster === cluster).traffic ?? 100)) / 100;
    return h(
      "span",
      { class: `load${overloaded ? " overloaded" : ""}` },
      h("span", { class: "meter", "aria-hidden": "true" }, h("span", { style: { width: position(100) } }), h("i", { style: { width: position(utilization) } }), mark > 0 && h("b", { style: { left: position(mark) }, title: `Spill-over begins at ${Math.round(mark)} %` })),
      h("span", null, overloaded && icon("bad", "overloaded"), `${number(utilization)} %`),
    );
  };
  return h(
    "section",
    null,
    h("h2", null, "Load and capacity"),
    table({
      name: "capacity",
      rows: load.exporters,
      attributes: ({ cluster }) => ({ "data-key": cluster }),
      columns: [
        { title: "Cluster", head: true, sort: ({ cluster }) => cluster, cell: ({ cluster }) => clusterLink(cluster) },
        { title: "Utilization", kind: "utilization", sort: ({ utilization }) => utilization ?? -1, cell: bar },
        { title: "Load", kind: "number", sort: ({ calls }) => calls, cell: ({ calls }) => perSecond(calls) },
        { title: "Capacity", kind: "number secondary", sort: (row) => row.capacity ?? -1, cell: (row) => (row.capacity === null ? "–" : perSecond(row.capacity)) },
      ],
    }),
    load.unserved > 0 && h("p", { class: "note problem" }, `${perSecond(load.unserved)} have no exporter.`),
    h("p", { class: "note none" }, "The load is the measured demand, as the planned routing distributes it. ", threshold === null ? "The service has session affinity, so it does not spill over." : `Spill-over begins at the mark: ${threshold} % of the capacity, or less during a drain.`),
  );
}

/** A simulated load in one line: the unserved calls, and the exporters with the highest utilization. */
export function loadSummary({ fits, unserved, exporters }) {
  const used = exporters.filter(({ calls }) => calls > 0).toSorted((a, b) => (b.utilization ?? -1) - (a.utilization ?? -1) || b.calls - a.calls);
  const exporter = ({ cluster, calls, utilization }) => (utilization === null ? `${cluster} ${perSecond(calls)}` : `${cluster} at ${number(utilization)} % (${perSecond(calls)})`);
  const parts = [unserved > 0 && `${perSecond(unserved)} unserved`, ...used.slice(0, MAX_LISTED).map(exporter), used.length > MAX_LISTED && count(used.length - MAX_LISTED, "other")].filter(Boolean);
  if (parts.length === 0) return h("span", { class: "none" }, "no traffic");
  return h("span", { class: !fits && "problem" }, fits ? icon("well", "absorbed") : icon("weak", "not absorbed"), parts.join(", "));
}

const coverage = ({ services, simulated }) =>
  simulated < services && h("p", { class: "note none" }, `Of ${count(services, "service")} with a capacity and traffic, the ${number(simulated)} with the highest utilization are simulated. The page of each service has its own simulation.`);

/** The services of one cluster that the others could not take over. */
export const clusterLoss = (loss) =>
  loss !== null &&
  h(
    "section",
    null,
    h("h2", null, "If this cluster failed ", h("small", null, "services with a capacity")),
    loss.count === 0
      ? h("p", { class: "none" }, `The other clusters could absorb the load of its ${loss.simulated < loss.services ? "simulated services" : "services that declare a capacity"}.`)
      : table({
          name: "loss",
          rows: loss.shortages,
          attributes: ({ service }) => ({ "data-key": service }),
          columns: [
            { title: "Not absorbed", head: true, sort: ({ service }) => service, cell: ({ service }) => h("a", { href: servicePage(service) }, service) },
            { title: "Load of the other clusters", cell: ({ load }) => loadSummary(load) },
          ],
        }),
    loss.count > loss.shortages.length && h("p", { class: "note none" }, `The first ${number(loss.shortages.length)} of ${number(loss.count)} are shown.`),
    coverage(loss),
  );

/** The clusters whose loss the others could not absorb. */
export function losses(all) {
  const services = (row) => [icon("weak", "not absorbed"), row.services.map((service, index) => [index > 0 && ", ", h("a", { href: servicePage(service) }, service)]), row.count > row.services.length && ` and ${count(row.count - row.services.length, "other")}`];
  return (
    all.services > 0 &&
    h(
      "section",
      null,
      h("h2", null, "If a cluster failed ", h("small", null, "services with a capacity")),
      all.clusters.length === 0
        ? h("p", { class: "none" }, `The other clusters could absorb the loss of any one cluster, for ${count(all.simulated, "service")} with a capacity.`)
        : table({
            name: "losses",
            rows: all.clusters,
            attributes: ({ cluster }) => ({ "data-key": cluster }),
            columns: [
              { title: "Without", head: true, sort: ({ cluster }) => cluster, cell: ({ cluster }) => clusterLink(cluster) },
              { title: "The others could not absorb", sort: (row) => row.count, cell: services },
            ],
          }),
      coverage(all),
    )
  );
}
