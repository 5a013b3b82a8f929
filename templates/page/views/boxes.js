// The space that the parts of the ring take, for labels that have to find a free place.

/** @import { Point } from "./dom.js" */

/** @typedef {{ center: Point, size: Point }} Box */
/** @typedef {{ svg: Element, members: number[], positions: Point[], radius: number, fontSize: number }} Layout */

/**
 * Return the area that two boxes share.
 * @param {Box} a
 * @param {Box} b
 */
export function measureOverlap(a, b) {
  const share = (/** @type {number} */ axis) =>
    Math.max(0, (a.size[axis] + b.size[axis]) / 2 - Math.abs(a.center[axis] - b.center[axis]));
  return share(0) * share(1);
}

/**
 * Return the box of the longest role below a node.
 * @param {number} id
 * @param {Layout} layout
 * @returns {Box}
 */
export function findRoleBox(id, { positions, radius, fontSize }) {
  const [x, y] = positions[id];
  return { center: [x, y + 1.15 * radius + 0.7 * fontSize], size: [7.4 * fontSize, 1.2 * fontSize] };
}
