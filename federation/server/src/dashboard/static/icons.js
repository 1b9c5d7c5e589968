// Icons and labels for states. Each icon has its own shape, so that color is not needed to tell them apart.

import { h, s } from "./dom.js";

const SHAPES = {
  well: () => s("circle", { cx: 6, cy: 6, r: 4 }),
  weak: () => s("path", { d: "M6 1.5 11 10.500H1z" }),
  drained: () => [s("circle", { cx: 6, cy: 6, r: 4, class: "hollow" }), s("path", { d: "M6 2a4 4 0 0 0 0 8z" })],
  lost: () => s("path", { d: "M2 2l8 8M10 2l-8 8", class: "cross" }),
  unknown: () => s("circle", { cx: 6, cy: 6, r: 4, class: "hollow" }),
};

/** Labels of the states that the API returns. */
const LABELS = {
  well: "healthy",
  weak: "degraded",
  unknown: "unknown",
  drained: "drained",
  lost: "disconnected",
  down: "down",
  bad: "problem",
  good: "recovered",
  asked: "operator action",
  healthy: "healthy",
  degraded: "degraded",
  critical: "critical",
  warning: "warning",
  info: "event",
};

/** States that share a shape. */
const SHAPE_OF = { down: "lost", bad: "lost", critical: "lost", good: "well", healthy: "well", asked: "drained", info: "drained", degraded: "weak", warning: "weak" };

/** An icon with a label for screen readers and as tooltip. */
export function icon(state, label = LABELS[state]) {
  const shape = SHAPE_OF[state] ?? state;
  return s("svg", { class: `icon ${shape}`, viewBox: "0 0 12 12", role: "img", "aria-label": label }, s("title", null, label), SHAPES[shape]());
}

/** Whether an entry of the timeline is an incident that is over. Its text is still in the present tense. */
export const hasEnded = ({ severity, from, to }) => severity !== "info" && to !== null && to > from;

/** The icon of an entry of the timeline. */
export const entryIcon = (entry) => (hasEnded(entry) ? icon("good", "ended") : icon(entry.severity));

/** The state of a cluster that an icon shows: its own, or that of the problems that it causes. */
export const clusterState = ({ standing, severity }) => (standing === "well" && severity ? severity : standing);

/** The share of its normal traffic that an operator has set for a cluster. */
export const drainLabel = (traffic) => (traffic < 100 ? `Drained to ${traffic} % of its normal traffic.` : "Not drained.");

export const stateLabel = (state) => LABELS[state];

/** The number of ready endpoints, as text and as a bar. */
export function readyBar(ready, total) {
  const enough = ready >= total * 0.7 && ready > 0;
  const share = total > 0 ? ready / total : 0;
  return h(
    "span",
    { class: `ready ${ready === 0 ? "none" : enough ? "enough" : "few"}`, title: `${ready} of ${total} endpoints are ready` },
    h("span", { class: "bar", "aria-hidden": "true" }, h("i", { style: { width: `${Math.round(share * 100)}%` } })),
    `${ready}/${total}`,
  );
}

/** Shown instead of missing data: the reason, and a command for the next step. */
export function emptyState(text, command) {
  return h("p", { class: "empty" }, text, command && [" ", shellCommand(command)]);
}

/** A command line with a button that copies it. */
export function shellCommand(command) {
  return h("span", { class: "command" }, h("code", null, command), h("button", { type: "button", "data-copy": command, "aria-label": `Copy ${command}`, title: "Copy" }, copyIcon()));
}

const copyIcon = () => s("svg", { viewBox: "0 0 12 12", width: 11, height: 11, "aria-hidden": "true" }, s("path", { d: "M4 3.500h6.500v7H4zM2 8.500H1.500v-7H8V2" }));

/** Copies the command of a button to the clipboard. */
export async function copyCommand(button) {
  try {
    await navigator.clipboard.writeText(button.dataset.copy);
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 1_500);
  } catch {
    // Without permission, the text is selected for copying by hand.
    getSelection().selectAllChildren(button.previousElementSibling);
  }
}
