// Saves the data of a page: the tables as CSV, and everything as JSON.

import { DATA_ROOT } from "./api.js";
import { h } from "./dom.js";

let grafana = null;

/** Sets the URL of Grafana; null if there is none. */
export const setGrafana = (url) => (grafana = url?.replace(/\/$/, "") ?? null);

/** The Grafana dashboard with metrics of a page. */
const GRAFANA_PAGES = { graph: "isthmus-mesh-overview", latency: "isthmus-latency", services: "isthmus-services", clusters: "isthmus-agents" };

/** Links for the footer of a page with this API path. */
export const exportLinks = (request) =>
  h(
    "span",
    { class: "exports", "data-key": "exports" },
    grafana && [h("a", { href: `${grafana}/d/${GRAFANA_PAGES[request.split(/[/?]/)[0]] ?? "isthmus-federation"}`, rel: "noreferrer" }, "Grafana"), " · "],
    "Save as ",
    h("button", { type: "button", class: "link", "data-export": "csv", title: "The tables on this page" }, "CSV"),
    " ",
    h("a", { href: DATA_ROOT + request, download: "isthmus.json", title: "All data of this page" }, "JSON"),
  );

/** Saves all tables of the page, with an empty line between two of them. A `data` element gives the exact value of its cell. */
export function saveCsv() {
  const tables = [...document.querySelectorAll("#page table:not(.u-legend)")];
  const cell = (element) => quote(element.querySelector("data")?.value ?? element.innerText.trim().replaceAll(/\s+/g, " "));
  const lines = tables.map((table) => [...table.rows].map((row) => [...row.cells].map(cell).join(",")).join("\r\n"));
  const url = URL.createObjectURL(new Blob([`${lines.join("\r\n\r\n")}\r\n`], { type: "text/csv" }));
  const link = h("a", { href: url, download: `isthmus-${document.getElementById("page").className.replace("page-", "")}.csv` });
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 1_000);
}

/** Spreadsheets run texts that begin like a formula, and names come from other clusters. */
function quote(text) {
  const safe = /^[=+\-@]/.test(text) && Number.isNaN(Number(text)) ? `'${text}` : text;
  return `"${safe.replaceAll('"', '""')}"`;
}
