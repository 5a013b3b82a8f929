// The scenes of custom nodes that log no votes. Their "rounds" are exchanges: messages that follow each other closely.

import { createArrow, data } from "./data.js";
import { indexAfter } from "./numbers.js";
import { run } from "./run.js";
import { nameSubject } from "./words.js";

/** @import { Arrow, Line, Moment, Round, Scene } from "./data.js" */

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

/** Return whether the page can show the messages between the nodes. Without links, votesync does not see them. */
export function seesPeerMessages() {
  if (!data.isCustom) return true;
  return data.live?.offersFaults ?? run.rounds.some(({ arrows }) => arrows.some(({ kind }) => kind === "message"));
}

/** Return whether the lanes would show more than the printed lines that are listed beside the ring. */
export function fillsLanes() {
  return seesPeerMessages() || run.rounds.some(({ arrows, holds }) => arrows.length || holds.length);
}

/**
 * Return the last lines of the file, at most `limit`, once a scene has written `count` of its own.
 * @param {Scene} scene
 * @param {number} count
 * @param {number} limit
 */
export function listWrittenLines(scene, count, limit) {
  /** @type {{ exchange: Round, line: Line }[]} */
  const written = [];
  // A live verdict may arrive before the lines that it is about.
  const t = data.live && scene.kind === "violation" ? Infinity : scene.start;
  const lastIndex = scene.kind === "round" ? run.rounds.indexOf(scene) : indexAfter(run.rounds, t) - 1;
  for (let index = lastIndex; index >= 0 && written.length < limit; index--) {
    const exchange = run.rounds[index];
    for (const line of exchange.lines.slice(0, exchange === scene ? count : Infinity).reverse()) {
      // A live page gets the lines in the order of the file, so the numbers begin again only if the file was overwritten.
      const isOverwritten = data.live && line.number >= (written.at(-1)?.line.number ?? Infinity);
      if (!isOverwritten) written.push({ exchange, line });
    }
  }
  return written.sort((a, b) => a.line.number - b.line.number).slice(-limit);
}

/**
 * Return the node that wrote a line; null until the file shows whether a program counts its nodes from 0 or from 1.
 * @param {Line} line
 */
export function findWriter({ node }) {
  const ids = Object.keys(data.services).map(Number);
  if (!ids.length) return node;
  const hasWritten = (/** @type {number} */ id) => run.rounds.some(({ lines }) => lines.some((line) => line.node === id));
  if (hasWritten(Math.min(...ids))) return node;
  return hasWritten(Math.max(...ids) + 1) ? node - 1 : null;
}

/** @param {Line} line */
export function nameWriter(line) {
  const id = findWriter(line);
  return id !== null && run.nodeIds.includes(id) ? nameSubject([id]) : `Container ${line.node}`;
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
