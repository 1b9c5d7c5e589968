// The list of problems, as isthmus status shows them.

import { h, page } from "./dom.js";
import { icon, shellCommand } from "./icons.js";

/** Each problem with its page, the next command and its runbook. */
export function problemList(problems) {
  const problem = ({ grave: critical, code, text, details, page: path, command, runbook }) =>
    h(
      "li",
      { "data-key": `${code} ${text}`, class: critical ? "critical" : "warning" },
      h("a", { href: `/dashboard/${path}`, "data-row": true }, icon(critical ? "bad" : "weak", critical ? "critical" : "warning"), h("span", null, text)),
      details.map((detail) => h("div", null, detail)),
      h("p", null, shellCommand(command), h("span", null, code), runbook && h("a", { href: page(`runbooks/${runbook}`) }, "Runbook")),
    );
  return h("ol", { class: "problems" }, problems.map(problem));
}
