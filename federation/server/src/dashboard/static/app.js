// Routing and rendering: the URL selects a page, the server provides its data, and events trigger a refresh.

import { ApiError, fetchView, signIn } from "./api.js";
import { drawCharts } from "./chart.js";
import { showClusters } from "./clusters.js";
import { h, page } from "./dom.js";
import { exportLinks, saveCsv, setGrafana } from "./export.js";
import { initFind } from "./find.js";
import { setTitle, showHealth } from "./health.js";
import { copyCommand, emptyState, shellCommand } from "./icons.js";
import { initKeys } from "./keys.js";
import { listen } from "./live.js";
import { patch } from "./patch.js";
import { moveTraffic } from "./traffic.js";

/**
 * The pages, in the order of the navigation. Each module is loaded on first use and exports:
 * `request` (API path), `view` (elements), `command` (the matching CLI command) and `refreshOn` (the event field whose change
 * triggers a refresh).
 */
const PAGES = [
  { path: "", title: "Overview", load: () => import("./pages/overview.js") },
  { path: "graph", title: "Graph", load: () => import("./pages/graph.js") },
  { path: "map", title: "Map", load: () => import("./pages/map.js") },
  { path: "latency", title: "Latency", load: () => import("./pages/latency.js") },
  { path: "services", title: "Services", load: () => import("./pages/services.js") },
  { path: "timeline", title: "Timeline", load: () => import("./pages/timeline.js") },
  { path: "trust", title: "Trust", load: () => import("./pages/trust.js") },
  { path: "servers", title: "Servers", load: () => import("./pages/servers.js") },
  { path: "audit", title: "Audit", load: () => import("./pages/audit.js") },
  { path: "transfers", title: "Transfers", load: () => import("./pages/transfers.js") },
];
/** Pages of single objects, by the first part of the path and the number of names that follow. */
const OBJECTS = {
  "services 2": { path: "services", title: "Service", load: () => import("./pages/service.js") },
  "clusters 1": { path: "", title: "Cluster", load: () => import("./pages/cluster.js") },
  "runbooks 1": { path: "", title: "Runbook", load: () => import("./pages/runbook.js") },
};
const MISSING = { path: null, title: "Page not found" };

/** Delay between the last keystroke and a search, in milliseconds. */
const SEARCH_DELAY = 120;
/** Time after which an event replaces a request without a response, in milliseconds. */
const REQUEST_TIMEOUT = 15_000;

const main = document.getElementById("page");
let shown = { path: null, event: null, refreshOn: null };
let request = new AbortController();
/** When the request in progress counts as lost, in the time of `performance.now`. 0 without one. */
let requestDeadline = 0;
let lastEvent = { revision: 0, news: 0, audit: 0 };
/** The catalog change and the health that the cluster bar was rendered for. */
let clustersVersion = null;

function currentPage() {
  const parts = location.pathname.replace(/^\/dashboard\/?|\/$/g, "").split("/").map(decode);
  const names = parts.slice(1);
  const target = names.length > 0 ? OBJECTS[`${parts[0]} ${names.length}`] : PAGES.find(({ path }) => path === parts[0]);
  return { target: target ?? MISSING, rest: names, params: Object.fromEntries(new URLSearchParams(location.search)) };
}

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** Shows the page of the present URL. A newer call cancels this one. */
async function show() {
  request.abort();
  request = new AbortController();
  const { signal } = request;
  const { target, rest, params } = currentPage();
  const event = lastEvent;
  showNavigation(target);
  requestDeadline = target === MISSING ? 0 : performance.now() + REQUEST_TIMEOUT;
  if (target === MISSING) {
    render(target, [h("h1", null, target.title), emptyState("This address does not exist. Choose a page above, or search with f.")]);
    shown = { path: location.pathname, event, refreshOn: null };
    return;
  }
  try {
    const module = await target.load();
    const path = module.request(params, rest);
    const data = await fetchView(path, signal);
    if (signal.aborted) return;
    render(target, module.view(data, params, rest), module.command?.(params, rest), path, rest);
    shown = { path: location.pathname, event, refreshOn: module.refreshOn };
  } catch (error) {
    if (signal.aborted) return;
    // A page that has data keeps it while the server is away. The banner shows that it is old.
    if (shown.path !== location.pathname || error instanceof ApiError) render(target, errorView(error));
    // Retried with the next event.
    shown = { path: location.pathname, event, refreshOn: "revision" };
  }
  requestDeadline = 0;
  refreshPage();
}

function render(target, view, command, path, names = []) {
  const pageChanged = shown.path !== location.pathname;
  setTitle(target.path === "" && names.length === 0 ? "Isthmus" : `${names.length > 0 ? names.join("/") : target.title} · Isthmus`);
  patch(main, h("main", { id: "page", tabindex: "-1", class: `page-${target.title.toLowerCase()}`, "aria-busy": "false" }, view));
  patch(document.getElementById("foot"), h("footer", { id: "foot", class: "foot" }, command && h("span", null, "Command line: ", shellCommand(command)), path && exportLinks(path)));
  drawCharts();
  if (pageChanged && shown.path !== null) {
    scrollTo(0, 0);
    main.focus({ preventScroll: true });
  }
}

function errorView(error) {
  const status = error instanceof ApiError ? error.status : null;
  switch (status) {
    case 401:
      return [h("h1", null, "Sign in"), emptyState(`Not signed in: ${error.message}. Create a sign-in link:`, "isthmus dashboard")];
    case 404:
      return [h("h1", null, "Not found"), emptyState("The catalog does not contain this service or cluster. To see why:", "isthmus explain SERVICE --from CLUSTER")];
    case 400:
      return [h("h1", null, "Invalid URL"), emptyState("The parameters in this URL are invalid. Choose a page above.")];
    case 503:
      return [h("h1", null, "Server busy"), emptyState("This server has too many viewers. The page tries again by itself.")];
    default:
      return [h("h1", null, "Server unavailable"), emptyState("The server does not respond. Open the dashboard of another server, or check this one:", "curl http://SERVER:7402/readyz")];
  }
}

function showNavigation(current) {
  const link = ({ path, title }, index) =>
    h("a", { href: page(path), "aria-current": path === current.path && "page", title: `${title} (${(index + 1) % 10})` }, title);
  patch(document.getElementById("pages"), h("nav", { id: "pages", class: "pages", "aria-label": "Pages" }, PAGES.map(link)));
  // On a narrow screen the link may be outside the visible part.
  document.querySelector("#pages [aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
}

/** Refreshes what the event made outdated. */
function handleEvent(event) {
  lastEvent = event;
  showHealth(event.health);
  if (document.hidden) return;
  // While there are problems, each evaluation can blame other clusters.
  const version = `${event.news} ${event.health?.problems > 0 && event.health.at}`;
  if (version !== clustersVersion) refreshClusters(version);
  refreshPage();
}

/** Waits for a request in progress. Canceling it would show nothing while the server responds slower than events arrive. */
function refreshPage() {
  if (performance.now() < requestDeadline || document.hidden) return;
  const event = lastEvent;
  const healthChanged = shown.event?.health?.text !== event.health?.text || shown.event?.health?.problems !== event.health?.problems;
  if (shown.refreshOn && (healthChanged || shown.event[shown.refreshOn] !== event[shown.refreshOn])) show();
}

async function refreshClusters(version) {
  try {
    clustersVersion = version;
    const summary = await fetchView("summary");
    showClusters(summary);
    showHealth(summary.health);
    setGrafana(summary.grafana);
  } catch {
    // The page itself reports a missing session or an unavailable server.
  }
}

function navigate(url, replace = false) {
  history[replace ? "replaceState" : "pushState"](null, "", url);
  show();
}

document.addEventListener("click", (event) => {
  const action = event.target.closest("[data-copy], [data-export=csv]");
  if (action) return action.dataset.export ? saveCsv() : copyCommand(action);
  const link = event.target.closest("a[href^='/dashboard/']");
  if (!link || link.hasAttribute("download") || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  navigate(link.getAttribute("href"));
});

let searchTimer;
document.addEventListener("input", (event) => {
  const form = event.target.closest("form[data-search]");
  if (!form) return;
  clearTimeout(searchTimer);
  // A refresh during the delay resets each field that has lost the focus.
  const url = page(form.dataset.search, Object.fromEntries(new FormData(form)));
  searchTimer = setTimeout(() => navigate(url, true), SEARCH_DELAY);
});
document.addEventListener("submit", async (event) => {
  if (event.target.method === "dialog" || event.target.id === "find") return;
  event.preventDefault();
  if (event.target.dataset.traffic) {
    await moveTraffic(event.target, event.submitter);
    show();
  }
});
addEventListener("popstate", show);
document.addEventListener("visibilitychange", () => handleEvent(lastEvent));

initKeys();
initFind();
try {
  await signIn();
} catch (error) {
  render(PAGES[0], errorView(error));
  throw error;
}
refreshClusters(null);
show();
listen(handleEvent);
