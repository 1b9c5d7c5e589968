// Line charts over time, drawn by uPlot (vendor/uplot.js). A chart is a placeholder element until it is on the page.

import { h } from "./dom.js";

const HEIGHT = 170;
/** The charts on the page, by placeholder. */
const drawn = new Map();

/**
 * A chart of `series`, a list of `{ label, color, values, fill, dashed }` with one value per time; null leaves a gap. `format`
 * turns a value into text. The axis reaches at least to `least`. `marks` are events, `{ at, text }`, the oldest first. `bands`
 * are outages, `{ from, to }`. With `stepped`, a value holds until the next time.
 */
export function chart({ key, label, times, series, format, least = 0, marks = [], bands = [], stepped = false }) {
  const element = h("div", { class: "chart", "data-key": key, "data-chart": key, role: "img", "aria-label": label });
  element.chart = { times, series, format, least, marks, bands, stepped };
  return element;
}

/** Draws new charts, updates changed ones and forgets those that left the page. */
export function drawCharts() {
  for (const [element, { plot }] of drawn) {
    if (element.isConnected) continue;
    plot.destroy();
    drawn.delete(element);
  }
  for (const element of document.querySelectorAll("[data-chart]")) draw(element);
}

/** Draws all charts again, for example with the colors of another theme. */
export function redrawCharts() {
  for (const [element, { plot }] of drawn) {
    plot.destroy();
    element.replaceChildren();
  }
  drawn.clear();
  drawCharts();
}

function draw(element) {
  const { times, series, format, least } = element.chart;
  const data = [times, ...series.map(({ values }) => values)];
  const names = series.map(({ label }) => label).join();
  const known = drawn.get(element);
  if (known?.names === names) {
    known.plot.setData(data);
    return;
  }
  known?.plot.destroy();
  element.replaceChildren();
  const plot = new uPlot(options(element, series, format, least), data, element);
  drawn.set(element, { plot, names });
  sizes.observe(element);
}

const sizes = new ResizeObserver((entries) => {
  for (const { target } of entries) drawn.get(target)?.plot.setSize({ width: target.clientWidth, height: HEIGHT });
});

function options(element, series, format, least) {
  const color = (name) => resolve(element, name);
  const grid = { stroke: color("--border"), width: 1 };
  const axis = { stroke: color("--muted"), grid, ticks: grid, font: "11px system-ui, sans-serif" };
  const line = ({ label, color: name, fill, dashed }) => ({
    label,
    stroke: color(name),
    fill: fill && color(name).replace(/^rgb\((.*)\)$/, "rgba($1, 0.14)"),
    width: 1.6,
    dash: dashed ? [4, 4] : undefined,
    paths: element.chart.stepped ? uPlot.paths.stepped({ align: 1, alignGaps: 1 }) : undefined,
    points: element.chart.stepped ? { show: false } : { size: 4 },
    value: (_plot, value) => (value === null || value === undefined ? "–" : format(value)),
  });
  return {
    width: Math.max(200, element.clientWidth),
    height: HEIGHT,
    ms: 1,
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(max ?? 0, least, Number.EPSILON) * 1.1] } },
    hooks: { draw: [(plot) => drawBands(plot, element.chart.bands, color("--bad")), (plot) => drawMarks(plot, element.chart.marks, color("--text"))] },
    padding: [18, 24, 0, 0],
    cursor: { y: false },
    axes: [{ ...axis, space: 90 }, { ...axis, size: 66, values: (_plot, values) => values.map((value) => (value === null ? "" : format(value))) }],
    series: [{ value: (_plot, at) => (at ? new Date(at).toLocaleString() : "–") }, ...series.map(line)],
  };
}

function drawBands(plot, bands, color) {
  const { ctx: canvas, bbox: area } = plot;
  const position = (at) => Math.min(area.left + area.width, Math.max(area.left, plot.valToPos(at, "x", true)));
  canvas.save();
  Object.assign(canvas, { fillStyle: color, globalAlpha: 0.16 });
  for (const { from, to } of bands) canvas.fillRect(position(from), area.top, Math.max(devicePixelRatio, position(to) - position(from)), area.height);
  canvas.restore();
}

/** A vertical line for each event. Its text is left out if it would cover the one before. */
function drawMarks(plot, marks, color) {
  const { ctx: canvas, bbox: area } = plot;
  canvas.save();
  Object.assign(canvas, { fillStyle: color, font: `${11 * devicePixelRatio}px system-ui, sans-serif`, textAlign: "right", textBaseline: "bottom" });
  let used = 0;
  for (const { at, text } of marks) {
    const x = plot.valToPos(at, "x", true);
    if (x < area.left || x > area.left + area.width) continue;
    canvas.fillRect(x, 0, devicePixelRatio, area.top + area.height);
    if (x - canvas.measureText(` ${text} `).width > used) canvas.fillText(`${text} `, x, area.top - 2);
    used = x;
  }
  canvas.restore();
}

/** The color of a CSS variable as `rgb(…)`, which a canvas understands. */
function resolve(element, name) {
  const probe = h("i", { style: { color: `var(${name})` } });
  element.append(probe);
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}
