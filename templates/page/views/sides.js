// The sides of a split network in the ring: a shade behind the nodes of each, and a label that says if it has a majority.

import { joinWords } from "../model/words.js";
import { createShape, movePoint } from "./dom.js";

/** @import { Frame, Side } from "../model/data.js" */
/** @import { Point } from "./dom.js" */

/** @typedef {{ center: Point, size: Point }} Box */
/** @typedef {Pick<Frame, "sides" | "leaders" | "links">} Split the largest side is first, so that a small one lies on top */
/** @typedef {{ svg: Element, members: number[], positions: Point[], radius: number, fontSize: number }} Layout */

const SHADE_RADIUS = 1.32; // in radii of a node
const MIN_LABELED_RADIUS = 18; // pixels; in a ring of smaller nodes, only the majority gets a label

/** @param {Side} side */
function classOfSide({ hasMajority }) {
  return joinWords("side", hasMajority === true && "majority");
}

/**
 * Return the area that two boxes share.
 * @param {Box} a
 * @param {Box} b
 */
function measureOverlap(a, b) {
  const share = (/** @type {number} */ axis) =>
    Math.max(0, (a.size[axis] + b.size[axis]) / 2 - Math.abs(a.center[axis] - b.center[axis]));
  return share(0) * share(1);
}

/**
 * Return what a label should not cover: each node, its crown and its role, and the middle of each link.
 * A cross is drawn there, and messages stand there when the page pauses.
 * @param {Split} split
 * @param {Layout} layout
 * @returns {Box[]}
 */
function listObstacles({ leaders, links }, { members, positions, radius, fontSize }) {
  /** @type {Box[]} */
  const boxes = [];
  for (const id of members) {
    const [x, y] = positions[id];
    boxes.push({ center: [x, y], size: [2.3 * radius, 2.3 * radius] });
    if (leaders.includes(id)) boxes.push({ center: [x, y - 1.35 * radius], size: [radius, 0.6 * radius] });
    boxes.push({ center: [x, y + 1.15 * radius + 0.7 * fontSize], size: [7.4 * fontSize, 1.2 * fontSize] });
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

  /**
   * @param {Split} split
   * @param {Layout} layout
   */
  draw(split, layout) {
    const all = split.sides;
    const key = all.length ? JSON.stringify([all, split.leaders, split.links, layout.positions, layout.radius]) : "";
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    this.shades.replaceChildren();
    this.labels.replaceChildren();
    if (!all.length) return;
    const obstacles = listObstacles(split, layout);
    for (const side of all) this.drawShade(side, layout);
    for (const side of all) {
      this.drawDiscs(side, layout);
      if (!side.hasMajority && layout.radius < MIN_LABELED_RADIUS) continue;
      const otherShades = all.filter((other) => other !== side).flatMap((other) => coverSide(other, layout));
      obstacles.push(this.drawLabel(side, layout, [...obstacles, ...otherShades]));
    }
  },

  /**
   * @param {Side} side
   * @param {Layout} layout
   */
  drawShade(side, { positions, radius }) {
    const g = createShape("g", { class: classOfSide(side), "data-side": side.nodes.join() }, this.shades);
    const d = `M${side.nodes.map((id) => positions[id].join(" ")).join("L")}Z`;
    const width = 2 * SHADE_RADIUS * radius;
    createShape("path", { class: "edge", d, "stroke-width": width + 4 }, g);
    createShape("path", { class: "shade", d, "stroke-width": width }, g);
  },

  /**
   * Shade the nodes once more, since the shade of another side may pass over them.
   * @param {Side} side
   * @param {Layout} layout
   */
  drawDiscs(side, { positions, radius }) {
    const g = createShape("g", { class: classOfSide(side) }, this.shades);
    for (const [cx, cy] of side.nodes.map((id) => positions[id]))
      createShape("circle", { cx, cy, r: SHADE_RADIUS * radius }, g);
  },

  /**
   * Draw the label of a side where it covers the least, and return its box.
   * @param {Side} side
   * @param {Layout} layout
   * @param {Box[]} obstacles
   */
  drawLabel(side, layout, obstacles) {
    const fontSize = layout.fontSize - 1;
    const width = fontSize * (0.6 * side.label.length + 1.2);
    const height = fontSize * 1.5;
    const box = chooseBox(listPlaces(side, layout, [width, height]), [width, height], obstacles, layout.svg.clientWidth);
    const g = createShape("g", { class: classOfSide(side), transform: `translate(${box.center.join(" ")})` }, this.labels);
    createShape("rect", { x: -width / 2, y: -height / 2, width, height, rx: height / 2 }, g);
    createShape("text", { y: fontSize * 0.35, "font-size": fontSize }, g, side.label);
    return box;
  },
};
