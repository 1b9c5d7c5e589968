// Keyboard shortcuts. They only trigger links, buttons and fields that exist on the page.

import { redrawCharts } from "./chart.js";
import { h } from "./dom.js";

const SHORTCUTS = [
  ["1 … 9, 0", "Go to a page"],
  ["j  k", "Next or previous row"],
  ["Enter", "Open the selected row"],
  ["/", "Search on this page"],
  ["f", "Find anything"],
  ["t", "Switch theme"],
  ["?", "Show this list"],
];

export function initKeys() {
  const dialog = document.getElementById("keys");
  const row = ([key, action]) => h("tr", null, h("td", null, h("kbd", null, key)), h("td", null, action));
  const close = h("form", { method: "dialog" }, h("button", null, "Close"));
  dialog.append(h("h2", null, "Keyboard shortcuts"), h("table", null, h("tbody", null, SHORTCUTS.map(row))), close);
  document.getElementById("help").addEventListener("click", () => dialog.showModal());
  document.getElementById("theme").addEventListener("click", switchTheme);
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || dialog.open) return;
    if (event.target.matches("input, textarea, select")) {
      if (event.key === "Escape") event.target.blur();
      return;
    }
    if (handleKey(event.key, dialog)) event.preventDefault();
  });
}

/** Returns whether the key is a shortcut. */
function handleKey(key, dialog) {
  if (/^\d$/.test(key)) return click(document.querySelector(`#pages a:nth-child(${key === "0" ? 10 : key})`));
  switch (key) {
    case "/":
      return focus(document.querySelector("#page input[type=search]"));
    case "f":
      return focus(document.querySelector("#find input"));
    case "j":
    case "k":
      return focusRow(key === "j" ? 1 : -1);
    case "t":
      switchTheme();
      return true;
    case "?":
      dialog.showModal();
      return true;
    default:
      return false;
  }
}

function click(link) {
  link?.click();
  return Boolean(link);
}

function focus(element) {
  element?.focus();
  element?.scrollIntoView({ block: "nearest" });
  return Boolean(element);
}

/** Moves the focus between rows, which are links with `data-row`. */
function focusRow(offset) {
  const rows = [...document.querySelectorAll("#page a[data-row]")];
  const index = rows.indexOf(document.activeElement);
  return focus(rows[index < 0 ? 0 : Math.min(rows.length - 1, Math.max(0, index + offset))]);
}

function switchTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  redrawCharts();
  try {
    localStorage.setItem("theme", root.dataset.theme);
  } catch {
    // Without storage the choice lasts until the page is closed.
  }
}
