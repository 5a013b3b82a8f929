// Input on the ring: clicks, keys, and a line that is dragged across links. They open the menus of nodes and links.

import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { server } from "../control/server.js";
import { describeMessage, describeNode } from "../model/captions.js";
import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { nameSubject } from "../model/words.js";
import { closestTo, createShape, moveFocusByKey, setEnds } from "./dom.js";
import { sendTypedText } from "./message-form.js";
import { menu, tooltip } from "./popups.js";
import { ring } from "./ring.js";

/** @import { Point } from "./dom.js" */
/** @import { Choice } from "./popups.js" */

/** @typedef {{ from: Point, to: Point, element: SVGElement, clicked: string | undefined }} CutLine */

const MIN_CUT_LENGTH = 24; // pixels; a shorter line counts as a click
/** @type {Record<string, Record<string, string>>} */
const NODE_ACTIONS = {
  down: { start: "Start it" },
  paused: { unpause: "Resume it", kill: "Kill it" },
  running: {
    kill: "Kill it",
    stop: "Stop it gracefully",
    pause: "Freeze it",
    skew: "Set its clock 10 s ahead",
    partition: "Cut it off",
  },
};

/** @type {CutLine | null} */
let cutLine = null;

/** @param {string} command */
function isOffered(command) {
  if (command === "skew") return !data.live?.isForeign;
  return command !== "partition" || data.live?.offersFaults;
}

/**
 * Turn { command: label } into the choices of a menu.
 * @param {Record<string, string>} actions
 * @param {(string | number)[]} args
 * @returns {Choice[]}
 */
function toChoices(actions, args) {
  const offered = Object.entries(actions).filter(([command]) => isOffered(command));
  return offered.map(([command, label]) => ({ label, action: () => server.runAction(command, args) }));
}

/**
 * @param {HTMLElement | SVGElement} element
 * @param {number} x
 * @param {number} y
 */
function openNodeMenu(element, x, y) {
  const id = Number(element.dataset.node);
  if (!server.isPresenter) {
    if (player.picture) tooltip.show(describeNode(id, player.picture.snapshot), x, y);
    return;
  }
  const present = run.presentState();
  const process = present.nodes[id]?.process ?? "down";
  const choices = toChoices(NODE_ACTIONS[process] ?? NODE_ACTIONS.running, [id]);
  if (process === "running") {
    if (data.live?.takesMessages) choices.unshift({ label: "Send it a message", action: () => sendTypedText(id, false) });
    if (!data.live?.isForeign) choices.push(...toChoices({ timeout: "Make it time out now" }, [id]));
    // A leader that is cut off steps down within a second, which is too soon for two clicks.
    const cutOff = { label: "Cut it off, and send it a message", action: () => sendTypedText(id, true) };
    if (present.leaders[0] === id && isOffered("partition")) choices.push(cutOff);
  }
  menu.open(nameSubject([id]), choices, x, y, element);
}

/**
 * Open the menu for some links, whose names are like "0-1".
 * @param {string[]} names
 * @param {number} x
 * @param {number} y
 * @param {HTMLElement | SVGElement | null} [opener]
 */
function openLinksMenu(names, x, y, opener = null) {
  const title = names.length > 1 ? `${names.length} links:` : "The link";
  const them = names.length > 1 ? "them" : "it";
  /** @type {Record<string, string>} */
  const actions = { cut: `Cut ${them}`, delay: `Slow ${them} down by 100 ms` };
  if (names.some((name) => name in run.presentState().links)) actions["heal-links"] = "Heal all links";
  menu.open(`${title} ${names.join(", ").replaceAll("-", "–")}`, toChoices(actions, names), x, y, opener);
}

/**
 * Return on which side of the line from a to b a point lies: -1, 0 or 1.
 * @param {Point} a
 * @param {Point} b
 * @param {Point} point
 */
function sideOf([ax, ay], [bx, by], [x, y]) {
  return Math.sign((bx - ax) * (y - ay) - (by - ay) * (x - ax));
}

/**
 * Return the names of the links that a line crosses, or of the link that was clicked.
 * @param {CutLine} line
 */
function findSelectedLinks({ from, to, clicked }) {
  if (Math.hypot(to[0] - from[0], to[1] - from[1]) <= MIN_CUT_LENGTH) return clicked ? [clicked] : [];
  const crossed = [...ring.links].filter(([, link]) => {
    const a = ring.positions[link.a];
    const b = ring.positions[link.b];
    return sideOf(from, to, a) !== sideOf(from, to, b) && sideOf(a, b, from) !== sideOf(a, b, to);
  });
  return crossed.map(([name]) => name);
}

/**
 * @param {PointerEvent} event
 * @returns {Point}
 */
function positionInRing(event) {
  const box = ring.svg.getBoundingClientRect();
  return [event.clientX - box.left, event.clientY - box.top];
}

/** @param {PointerEvent} event */
function onPointerDown(event) {
  tooltip.hide();
  const arrow = ring.dots.find(({ g }) => g === closestTo(event, ".flight > g"))?.arrow;
  if (arrow && player.scene) {
    takeControl();
    player.setPlaying(false);
    tooltip.show(describeMessage(arrow, player.scene), event.clientX, event.clientY);
    return;
  }
  if (!server.mayDisturbLinks || closestTo(event, ".node")) return;
  const position = positionInRing(event);
  const element = createShape("line", { class: "cut-line" }, ring.svg);
  cutLine = { from: position, to: position, element, clicked: closestTo(event, ".link")?.dataset.link };
  ring.svg.setPointerCapture(event.pointerId);
}

/** @param {PointerEvent} event */
function onPointerMove(event) {
  if (!cutLine) return;
  cutLine.to = positionInRing(event);
  setEnds(cutLine.element, cutLine.from, cutLine.to);
}

/** @param {PointerEvent} event */
function onPointerUp(event) {
  if (!cutLine) return;
  const names = findSelectedLinks(cutLine);
  cutLine.element.remove();
  cutLine = null;
  if (names.length) openLinksMenu(names, event.clientX, event.clientY);
}

/**
 * Tab stops only at the nodes, since five of them have ten links. Up and Down reach the links too.
 * @param {KeyboardEvent} event
 */
function onKeyDown(event) {
  const shapes = [...ring.nodes.values(), ...(server.mayDisturbLinks ? ring.links.values() : [])];
  moveFocusByKey(
    event,
    shapes.map(({ g }) => g),
  );
  const element = closestTo(event, ".node, .link");
  if (event.key !== "Enter" || !element) return;
  event.preventDefault();
  const box = element.getBoundingClientRect();
  const x = box.left + box.width / 2;
  const y = box.top + box.height / 2;
  if (element.dataset.link) openLinksMenu([element.dataset.link], x, y, element);
  else openNodeMenu(element, x, y);
}

export function setUpRingInput() {
  ring.svg.addEventListener("pointerdown", onPointerDown);
  ring.svg.addEventListener("pointermove", onPointerMove);
  ring.svg.addEventListener("pointerup", onPointerUp);
  ring.svg.addEventListener("keydown", onKeyDown);
  ring.svg.addEventListener("click", (event) => {
    const node = closestTo(event, ".node");
    if (node) openNodeMenu(node, event.clientX, event.clientY);
  });
}
