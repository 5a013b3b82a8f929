// The sides of a split network in the ring: a shade behind the nodes of each, and a label that says if it has a majority.

import { clamp } from "../model/numbers.js";
import { joinWords } from "../model/words.js";
import { findRoleBox, measureOverlap } from "./boxes.js";
import { createShape, movePoint } from "./dom.js";

/** @import { Frame, Side } from "../model/data.js" */
/** @import { Box, Layout } from "./boxes.js" */
/** @import { Point } from "./dom.js" */

/** @typedef {[Point, Point]} Segment */
/** @typedef {Side & { isNarrow: boolean, classes: string }} StyledSide */
/** @typedef {Pick<Frame, "sides" | "leaders" | "links">} Split the largest side is first, so that a small one lies on top */

const SHADE_RADIUS = 1.32; // in radii of a node
const BAND_WIDTH = 0.6; // the same, for a side that is drawn narrow
const MIN_SHADE_GAP = 8; // pixels
const HUES = 4; // of the sides without a majority
const CROWN_WEIGHT = 8; // a crown hides the letters below it, so it counts as several obstacles
const MIN_LABELED_RADIUS = 18; // pixels; in a ring of smaller nodes, only the majority gets a label

/**
 * Return the segments that join the nodes of a side. That of a single node has no length.
 * @param {Side} side
 * @param {Point[]} positions
 * @returns {Segment[]}
 */
function listSegments({ nodes }, positions) {
  return nodes.map((id, index) => [positions[id], positions[nodes[(index + 1) % nodes.length]]]);
}

/**
 * @param {Point} point
 * @param {Segment} segment
 */
function measureDistance([x, y], [from, to]) {
  const dx = to[0] - from[0];
  const dy = to[1] - from[1];
  const share = ((x - from[0]) * dx + (y - from[1]) * dy) / (dx * dx + dy * dy || 1);
  const nearest = movePoint(from, to, clamp(share, 0, 1));
  return Math.hypot(x - nearest[0], y - nearest[1]);
}

/**
 * Return whether the full shades of two sides would cross or touch, and so look like one.
 * @param {Side} side
 * @param {Side} other
 * @param {Layout} layout
 */
function wouldMerge(side, other, { members, positions, radius }) {
  const order = members
    .filter((id) => side.nodes.includes(id) || other.nodes.includes(id))
    .map((id) => side.nodes.includes(id));
  const alternations = order.filter((isOwn, index) => isOwn !== order.at(index - 1)).length; // once around the ring
  const segments = listSegments(other, positions);
  const isNear = (/** @type {number} */ id) =>
    segments.some((segment) => measureDistance(positions[id], segment) < 2 * SHADE_RADIUS * radius + MIN_SHADE_GAP);
  return alternations > 2 || side.nodes.some(isNear);
}

/**
 * Return the sides with their classes. If full shades would merge, each side gets narrow bands and a color of its own.
 * @param {Side[]} all
 * @param {Layout} layout
 * @returns {StyledSide[]}
 */
function styleSides(all, layout) {
  const isNarrow = all.some((side) => all.some((other) => other !== side && wouldMerge(side, other, layout)));
  const minorities = all.filter(({ hasMajority }) => !hasMajority);
  return all.map((side) => {
    const color = side.hasMajority ? "majority" : isNarrow && `hue-${minorities.indexOf(side) % HUES}`;
    return { ...side, isNarrow, classes: joinWords("side", color, isNarrow && "narrow") };
  });
}

/**
 * Return what a label should not cover: each node, its crown and its role, and the middle of each link.
 * A cross is drawn there, and messages stand there when the page pauses.
 * @param {Split} split
 * @param {Layout} layout
 * @returns {Box[]}
 */
function listObstacles({ leaders, links }, layout) {
  const { members, positions, radius } = layout;
  /** @type {Box[]} */
  const boxes = [];
  for (const id of members) {
    const [x, y] = positions[id];
    boxes.push({ center: [x, y], size: [2.3 * radius, 2.3 * radius] });
    /** @type {Box} */
    const crown = { center: [x, y - 1.35 * radius], size: [radius, 0.6 * radius] };
    if (leaders.includes(id)) boxes.push(...Array(CROWN_WEIGHT).fill(crown));
    boxes.push(findRoleBox(id, layout));
    for (const other of members.filter((node) => node > id)) {
      const size = radius * (links[`${id}-${other}`]?.cutFrom.length === 1 ? 2.4 : 0.5); // a one-way cut has an arrow
      boxes.push({ center: movePoint(positions[id], positions[other], 0.5), size: [size, size] });
    }
  }
  return boxes;
}

/**
 * Return boxes along the outline of a side. The label of another side would be misread there.
 * @param {Side} side
 * @param {Layout} layout
 * @returns {Box[]}
 */
function coverSide({ nodes }, { positions, radius }) {
  return nodes.flatMap((id, index) => {
    const next = positions[nodes[(index + 1) % nodes.length]];
    return [0.25, 0.5, 0.75].map((share) => ({
      center: movePoint(positions[id], next, share),
      size: [2 * radius, 2 * radius],
    }));
  });
}

/**
 * Return the places where the label of a side could be: between its nodes, or else at the edge of one of them.
 * @param {Side} side
 * @param {Layout} layout
 * @param {Point} size
 */
function listPlaces({ nodes }, { positions, radius }, [width, height]) {
  const points = nodes.map((id) => positions[id]);
  /** @type {Point[]} */
  const places = [];
  for (const [index, point] of points.length > 1 ? points.entries() : []) {
    const next = points[(index + 1) % points.length];
    for (const share of [0.5, 0.6, 0.4, 0.7, 0.3]) places.push(movePoint(point, next, share));
  }
  const beside = 1.15 * radius + width / 2;
  const above = 1.15 * radius + height / 2;
  for (const [x, y] of points) places.push([x - beside, y], [x + beside, y]);
  // These come last, since a node says above itself why it refuses a vote.
  for (const [x, y] of points) places.push([x, y - above], [x - beside / 2, y - above], [x + beside / 2, y - above]);
  return places;
}

/**
 * Return the box of a label that covers the least. The first of equally good places counts.
 * @param {Point[]} places
 * @param {Point} size
 * @param {Box[]} obstacles
 * @param {number} ringWidth
 * @returns {Box}
 */
function chooseBox(places, size, obstacles, ringWidth) {
  const boxes = places.map((center) => ({ center, size }));
  const rate = (/** @type {Box} */ box) => {
    const outside = Math.max(0, size[0] / 2 - box.center[0], box.center[0] + size[0] / 2 - ringWidth);
    return obstacles.reduce((sum, obstacle) => sum + measureOverlap(box, obstacle), 4 * outside * size[1]);
  };
  return boxes.reduce((best, box) => (rate(box) < rate(best) ? box : best));
}

export const sides = {
  shades: createShape("g", {}),
  labels: createShape("g", { class: "side-labels" }),
  drawnKey: "",
  /** @type {Box[]} */
  labelBoxes: [],

  /**
   * @param {Split} split
   * @param {Layout} layout
   * @returns {Box[]} those of the labels
   */
  draw(split, layout) {
    const key = split.sides.length
      ? JSON.stringify([split.sides, split.leaders, split.links, layout.positions, layout.radius])
      : "";
    if (key === this.drawnKey) return this.labelBoxes;
    this.drawnKey = key;
    this.shades.replaceChildren();
    this.labels.replaceChildren();
    this.labelBoxes = [];
    if (!key) return this.labelBoxes;
    const all = styleSides(split.sides, layout);
    const obstacles = listObstacles(split, layout);
    for (const side of all) this.drawShade(side, layout);
    for (const side of all) {
      if (side.isNarrow) this.drawDiscs(side, layout);
      if (!side.hasMajority && layout.radius < MIN_LABELED_RADIUS) continue;
      const otherShades = all.filter((other) => other !== side).flatMap((other) => coverSide(other, layout));
      this.labelBoxes.push(this.drawLabel(side, layout, [...obstacles, ...otherShades, ...this.labelBoxes]));
    }
    return this.labelBoxes;
  },

  /**
   * Draw the shade of a side. A narrow one has a margin, so that it visibly passes over another.
   * @param {StyledSide} side
   * @param {Layout} layout
   */
  drawShade(side, { positions, radius }) {
    const g = createShape("g", { class: side.classes, "data-side": side.nodes.join() }, this.shades);
    const d = `M${side.nodes.map((id) => positions[id].join(" ")).join("L")}Z`;
    const width = radius * (side.isNarrow ? BAND_WIDTH : 2 * SHADE_RADIUS);
    if (side.isNarrow) createShape("path", { class: "casing", d, "stroke-width": width + 4 + 2 * MIN_SHADE_GAP }, g);
    createShape("path", { class: "edge", d, "stroke-width": width + 4 }, g);
    createShape("path", { class: "shade", d, "stroke-width": width }, g);
  },

  /**
   * Shade the nodes of a narrow side. They lie above the bands of all sides.
   * @param {StyledSide} side
   * @param {Layout} layout
   */
  drawDiscs(side, { positions, radius }) {
    const g = createShape("g", { class: side.classes }, this.shades);
    for (const [cx, cy] of side.nodes.map((id) => positions[id]))
      createShape("circle", { cx, cy, r: SHADE_RADIUS * radius }, g);
  },

  /**
   * Draw the label of a side where it covers the least, and return its box.
   * @param {StyledSide} side
   * @param {Layout} layout
   * @param {Box[]} obstacles
   */
  drawLabel(side, layout, obstacles) {
    const fontSize = layout.fontSize - 1;
    const width = fontSize * (0.6 * side.label.length + 1.2);
    const height = fontSize * 1.5;
    const box = chooseBox(listPlaces(side, layout, [width, height]), [width, height], obstacles, layout.svg.clientWidth);
    const g = createShape("g", { class: side.classes, transform: `translate(${box.center.join(" ")})` }, this.labels);
    createShape("rect", { x: -width / 2, y: -height / 2, width, height, rx: height / 2 }, g);
    createShape("text", { y: fontSize * 0.35, "font-size": fontSize }, g, side.label);
    return box;
  },
};
