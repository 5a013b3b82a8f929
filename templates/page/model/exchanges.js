// The scenes of custom nodes that log no votes. Their "rounds" are exchanges: messages that follow each other closely.

import { createArrow, data } from "./data.js";
import { indexAfter } from "./numbers.js";
import { run } from "./run.js";

/** @import { Arrow, Moment, Round } from "./data.js" */

const BURST_US = 20000; // equal messages of one node within this time leave together
const LEAD_UP_MESSAGES = 24;
const SILENCE_US = 1e6;
/** @type {Record<string, string>} */
export const STOPPED_SYMBOLS = { dropped: "✕", held: "‖" };

/**
 * Return the arrows to animate. A printed line is an arrow from a node to itself, which gives it time on the screen.
 * @param {Round} exchange
 */
export function listExchangeArrows(exchange) {
  const printed = exchange.events
    .filter(({ kind }) => kind === "printed")
    .map(({ t, lane, kind, text }) => ({ ...createArrow(kind, lane, lane, t, 0), content: text }));
  const arrows = [...exchange.arrows.map((arrow) => ({ ...arrow })), ...printed].sort((a, b) => a.start - b.start);
  /**
   * By node: the equal messages that it has sent since it last received one.
   * @type {Map<number | null, Arrow[]>}
   */
  const bursts = new Map();
  for (const arrow of arrows.filter(({ kind }) => kind === "message")) {
    let burst = bursts.get(arrow.from) ?? [];
    const isAlike = burst[0]?.label === arrow.label && arrow.start - burst[0].start < BURST_US;
    if (!isAlike || burst.some(({ to }) => to === arrow.to)) burst = [];
    burst.push(arrow);
    bursts.set(arrow.from, burst);
    bursts.delete(arrow.to);
    arrow.end = Math.max(arrow.end, arrow.start + 1);
    arrow.start = burst[0].start;
  }
  return arrows;
}

/**
 * Return the time that leads to a violation. If the nodes fell silent long before, it ends there.
 * @param {Moment} violation
 */
export function findLeadUp(violation) {
  /** @type {number[]} */
  const times = [];
  for (let index = indexAfter(run.rounds, violation.start) - 1; index >= 0 && times.length < LEAD_UP_MESSAGES; index--) {
    const exchange = run.rounds[index];
    const sent = exchange.arrows.filter(({ kind }) => kind === "message").map(({ start }) => exchange.start + start);
    times.unshift(...sent.filter((t) => t <= violation.start));
  }
  const last = times.at(-1);
  if (last === undefined) return { start: 0, end: violation.end };
  return { start: times.slice(-LEAD_UP_MESSAGES)[0], end: violation.start - last > SILENCE_US ? last : violation.end };
}

/**
 * Return the nodes that are in their critical sections at a time.
 * @param {number} t
 */
export function findWritersAt(t) {
  const exchange = data.isCustom ? run.rounds[indexAfter(run.rounds, t) - 1] : null;
  if (!exchange) return [];
  const offset = t - exchange.start;
  return exchange.holds.filter(({ start, end }) => start <= offset && offset <= end).map(({ node }) => node);
}
