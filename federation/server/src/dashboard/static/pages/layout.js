// Geometry of the map: regions are rounded shapes, and clusters are nodes inside them. The same input always gives the same
// layout.

/** Height of a node's cell: normal and compact. */
const CELL_HEIGHT = 54;
const COMPACT_CELL_HEIGHT = 44;
/** Space between regions, and between a region's outline and its nodes. */
const REGION_GAP = 74;
const REGION_PADDING = 30;
/** With more clusters than this the layout is compact. */
const MAX_NORMAL = 16;
/** Longer names are truncated. */
const MAX_LABEL_LENGTH = 18;

export const label = (name) => (name.length > MAX_LABEL_LENGTH ? `${name.slice(0, MAX_LABEL_LENGTH - 1)}…` : name);

/** A stable hash of a name (FNV-1a). */
function hash(name) {
  let value = 2166136261;
  for (const letter of name) value = Math.imul(value ^ letter.codePointAt(0), 16777619);
  return value >>> 0;
}

/** Arranges regions, `[[name, [cluster, …]], …]`, in rows no wider than `width`. */
export function layout(regions, width) {
  const total = regions.reduce((sum, [, clusters]) => sum + clusters.length, 0);
  const compact = total > MAX_NORMAL || width < 480;
  // Wide enough that adjacent names do not touch.
  const longest = Math.min(MAX_LABEL_LENGTH, Math.max(...regions.flatMap(([, clusters]) => clusters.map((name) => name.length))));
  const cell = { width: Math.max(compact ? 60 : 84, longest * (compact ? 6.6 : 7.4) + 10), height: compact ? COMPACT_CELL_HEIGHT : CELL_HEIGHT };
  const boxes = regions.map(([name, clusters]) => {
    const columns = Math.min(Math.max(1, Math.round(Math.sqrt(clusters.length * 1.6))), Math.floor((width - 2 * REGION_PADDING) / cell.width));
    const rows = Math.ceil(clusters.length / columns);
    return { name, clusters, columns, width: columns * cell.width + 2 * REGION_PADDING, height: rows * cell.height + 2 * REGION_PADDING };
  });
  const rows = [];
  for (const box of boxes) {
    const row = rows.at(-1);
    const used = row?.reduce((sum, other) => sum + other.width + REGION_GAP, 0) ?? 0;
    if (row && used + box.width <= width) row.push(box);
    else rows.push([box]);
  }
  let top = 12;
  for (const row of rows) {
    const used = row.reduce((sum, box) => sum + box.width, 0);
    const gap = (width - used) / (row.length + 1);
    const height = Math.max(...row.map((box) => box.height));
    // Every second region is lower, which leaves room for routes.
    const offset = row.length > 2 ? (compact ? 84 : 220) : row.length > 1 ? 26 : 0;
    let left = gap;
    row.forEach((box, index) => {
      box.left = left;
      box.top = top + (height - box.height) / 2 + (index % 2) * offset;
      left += box.width + gap;
    });
    top += height + offset + REGION_GAP * 0.7;
  }
  return { regions: boxes.map((box) => placeNodes(box, cell)), width, height: top - REGION_GAP * 0.7 + 26 };
}

/** Adds the center of the region and the position of each cluster. */
function placeNodes(region, cell) {
  const nodes = new Map(
    region.clusters.map((cluster, index) => {
      const row = Math.floor(index / region.columns);
      const inRow = Math.min(region.columns, region.clusters.length - row * region.columns);
      const column = (index % region.columns) + (region.columns - inRow) / 2;
      const x = region.left + REGION_PADDING + (column + 0.5) * cell.width;
      return [cluster, { x, y: region.top + REGION_PADDING + (row + 0.4) * cell.height }];
    }),
  );
  return { ...region, nodes, x: region.left + region.width / 2, y: region.top + region.height / 2 };
}

/** The SVG path of a region's outline, enlarged by `margin`. */
export function outline(region, margin = 0) {
  const seed = hash(region.name);
  const [halfWidth, halfHeight] = [region.width / 2 + margin, region.height / 2 + margin];
  const points = Array.from({ length: 14 }, (_, index) => {
    const angle = (index / 14) * 2 * Math.PI;
    const wave = 1 + 0.035 * Math.sin(angle * 3 + (seed % 7)) + 0.03 * Math.sin(angle * 5 + (seed % 11));
    // Between an ellipse and a rectangle, so that nodes in the corners are inside.
    const round = (value) => Math.sign(value) * Math.abs(value) ** 0.55;
    return [region.x + halfWidth * wave * round(Math.cos(angle)), region.y + halfHeight * wave * round(Math.sin(angle))];
  });
  const point = (index) => points[(index + points.length) % points.length];
  const text = ([x, y]) => `${x.toFixed(1)} ${y.toFixed(1)}`;
  const curve = points.map((current, index) => {
    const [previous, next, afterNext] = [point(index - 1), point(index + 1), point(index + 2)];
    const first = [current[0] + (next[0] - previous[0]) / 6, current[1] + (next[1] - previous[1]) / 6];
    const second = [next[0] - (afterNext[0] - current[0]) / 6, next[1] - (afterNext[1] - current[1]) / 6];
    return `C${text(first)} ${text(second)} ${text(next)}`;
  });
  return `M${text(points[0])}${curve.join("")}z`;
}

/**
 * The SVG path between two nodes or two regions, and its point at a part of its length. It bends to the right of its direction, so
 * that the two directions do not overlap.
 */
export function route(from, to) {
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const distance = Math.hypot(dx, dy) || 1;
  const bend = Math.min(46, distance * 0.16);
  const control = { x: (from.x + to.x) / 2 - (dy / distance) * bend, y: (from.y + to.y) / 2 + (dx / distance) * bend };
  // Starts and ends at the edge of the region or node.
  const edge = (a, b) => {
    const [x, y] = [b.x - a.x, b.y - a.y];
    const scale = a.width ? 1 / Math.hypot(x / (a.width / 2 + 8), y / (a.height / 2 + 8)) : 14 / (Math.hypot(x, y) || 1);
    return { x: a.x + x * scale, y: a.y + y * scale };
  };
  const [start, end] = [edge(from, control), edge(to, control)];
  const along = (axis, part) => (1 - part) ** 2 * start[axis] + 2 * part * (1 - part) * control[axis] + part ** 2 * end[axis];
  const pointAt = (part) => ({ x: along("x", part), y: along("y", part) });
  const line = `M${start.x.toFixed(1)} ${start.y.toFixed(1)}Q${control.x.toFixed(1)} ${control.y.toFixed(1)} ${end.x.toFixed(1)} ${end.y.toFixed(1)}`;
  return { line, pointAt };
}

/**
 * Returns a function that finds a free position for the label of a route, near its middle. It returns undefined if there is none; the
 * tooltip and the table still have the figure. Routes between regions pass behind them, so `avoidsRegions` keeps labels outside.
 */
export function labelPlacer(regions, avoidsRegions) {
  const box = (x, y, text, height = 16) => ({ x, y, width: Math.max(30, text.length * 8), height });
  const contents = (region) => [
    box(region.x, region.top + region.height - 13, region.name || "no region"),
    ...[...region.nodes].map(([id, { x, y }]) => box(x, y + 8, label(id), 46)),
  ];
  const used = avoidsRegions ? [...regions] : regions.flatMap(contents);
  const isFree = (a) => used.every((b) => 2 * Math.abs(a.x - b.x) > a.width + b.width || 2 * Math.abs(a.y - b.y) > a.height + b.height);
  return (text, pointAt) => {
    const found = [0.5, 0.4, 0.6, 0.3, 0.7, 0.2, 0.8].map(pointAt).map(({ x, y }) => box(x, y, text)).find(isFree);
    if (found) used.push(found);
    return found;
  };
}
