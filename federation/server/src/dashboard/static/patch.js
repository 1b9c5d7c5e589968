// Updates a DOM tree to match another one and changes only what differs, so that focus, scroll position and selection survive.

/** Children with a `data-key` are matched by it, wherever they moved. */
export function patch(old, next) {
  if (!isSame(old, next)) {
    old.replaceWith(next);
  } else if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== next.data) old.data = next.data;
  } else {
    patchAttributes(old, next);
    const { value } = next;
    // A chart draws its own content.
    if (next.chart) old.chart = next.chart;
    else patchChildren(old, next);
    if (old.nodeName === "SELECT" && old.form?.dataset.search && old !== document.activeElement) old.value = value;
  }
}

const key = (node) => (node.nodeType === Node.ELEMENT_NODE ? node.getAttribute("data-key") : null);

const isSame = (a, b) => a.nodeType === b.nodeType && a.nodeName === b.nodeName && key(a) === key(b);

function patchAttributes(old, next) {
  // What the user has opened stays open.
  const isKept = (name) => name === "style" || (name === "open" && old.nodeName === "DETAILS");
  for (const { name } of [...old.attributes]) {
    if (!isKept(name) && !next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (!isKept(name) && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  // Set through the style object, because the Content-Security-Policy forbids style attributes.
  if (old.style && old.style.cssText !== next.style.cssText) old.style.cssText = next.style.cssText;
  // A field that has the focus keeps its text.
  if (old.nodeName === "INPUT" && old !== document.activeElement) {
    old.value = next.value;
    old.checked = next.checked;
  }
}

function patchChildren(old, next) {
  const keyed = new Map([...old.children].map((child) => [key(child), child]));
  let current = old.firstChild;
  for (const wanted of [...next.childNodes]) {
    const name = key(wanted);
    const found = name === null ? current : keyed.get(name);
    if (!found || !isSame(found, wanted)) {
      old.insertBefore(wanted, current);
      continue;
    }
    if (found === current) current = current.nextSibling;
    else old.insertBefore(found, current);
    patch(found, wanted);
  }
  while (current) {
    const removed = current;
    current = current.nextSibling;
    removed.remove();
  }
}
