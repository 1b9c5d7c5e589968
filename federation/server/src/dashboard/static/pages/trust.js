// Trust domains with their CAs, CA rotations, revocations and federated trust domains.

import { h } from "../dom.js";
import { names } from "../format.js";
import { emptyState, icon } from "../icons.js";
import { day, now, time } from "../time.js";

export const refreshOn = "news";
export const request = () => "trust";
export const command = () => "isthmus trust status";

/** A CA is marked 60 days before its end, or in the last third of a shorter life. In milliseconds. */
const MAX_NOTICE = 60 * 24 * 3_600_000;


/** Labels of the certificates that the API names in `own`. */
const OWN_LABELS = { "authority of the clusterset": "Clusterset CA" };

export function view({ own, roots, domains, federated }) {
  return [
    h("h1", null, "Trust"),
    h("p", { class: "lead" }, roots && `${roots} `, "Certificates of a trust domain are verified only with the CAs of that domain."),
    h("dl", { class: "stats" }, own.map(([name, until]) => h("div", { "data-key": name }, h("dt", null, OWN_LABELS[name] ?? name), h("dd", null, expiry(until * 1000))))),
    domains.length === 0 ? emptyState("No cluster has published its trust bundle yet. Agents publish it when they join.") : h("section", null, h("h2", null, "Trust domains"), h("div", { class: "domains" }, domains.map(domain))),
    h("section", null, h("h2", null, "Federated trust domains"), federated.length === 0 ? emptyState("None. To add one:", "isthmus trust federate DOMAIN --endpoint URL") : h("ol", { class: "events wide" }, federated.map(federatedDomain))),
  ];
}

function expiry(until, from = -Infinity) {
  const left = until - now();
  const notice = Math.min(MAX_NOTICE, (until - from) / 3);
  const state = left < 0 ? "bad" : left < notice ? "weak" : "well";
  return h("span", null, state !== "well" && icon(state, left < 0 ? "expired" : "expires soon"), left < 0 ? "expired " : "expires ", time(until));
}

function domain(data) {
  return h(
    "article",
    { "data-key": data.trust_domain },
    h("h3", null, data.trust_domain, " ", h("small", null, data.clusters.length > 0 ? names(data.clusters) : "no cluster")),
    data.problems.map((text) => h("p", { class: "problem" }, icon("weak", "warning"), text)),
    data.authorities.map(ca),
    data.rotation && rotation(data.rotation),
    data.revoked.length > 0 && h("details", null, h("summary", null, `${data.revoked.length} revoked`), h("ul", null, data.revoked.map((id) => h("li", null, h("code", null, id))))),
  );
}

/** A CA certificate, with the elapsed part of its validity as a bar. */
function ca({ id, key, issuer, from, until }) {
  const [start, end] = [from * 1000, until * 1000];
  const elapsed = Math.min(100, Math.max(0, ((now() - start) / (end - start)) * 100));
  return h(
    "div",
    { class: "ca", "data-key": id },
    h("code", { title: "Id of the CA, as in isthmus trust status" }, id),
    h("span", null, key),
    h("span", { class: "validity", title: `${day(start)} to ${day(end)}`, "aria-hidden": "true" }, h("i", { style: { width: `${elapsed.toFixed(1)}%` } })),
    h("span", { class: "expiry" }, expiry(end, start)),
    issuer && h("span", { class: "issuer" }, `Issuer: ${issuer}`),
  );
}

function rotation({ steps, at: current, given_up: aborted, since, waits_for: pending }) {
  const step = (name, index) => h("li", { class: index < current ? "done" : index === current ? "present" : null, "aria-current": index === current && "step" }, name);
  const disconnected = pending.filter(({ alive }) => !alive).map(({ cluster }) => cluster);
  const waitsFor = pending.length === 0 ? "the cluster that rotates its CA" : names(pending.map(({ cluster }) => cluster));
  return h(
    "div",
    { class: "rotation" },
    h("ol", { class: "steps" }, steps.map(step)),
    h("p", null, aborted ? "Aborting the CA rotation" : "Rotating the CA", `: waiting for ${waitsFor}; last step `, time(since)),
    disconnected.length > 0 && h("p", { class: "problem" }, icon("weak", "warning"), `Disconnected: ${names(disconnected)}. The rotation waits until they reconnect or an operator excludes them.`),
  );
}

const federatedDomain = ({ trust_domain: name, endpoint, profile, fetched, problem }) =>
  h("li", { "data-key": name }, icon(problem ? "weak" : "well"), h("span", null, h("b", null, name), ` ${profile} `, h("code", null, endpoint), problem && ` ${problem}`), fetched === null ? "never fetched" : time(fetched));
