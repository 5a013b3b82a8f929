// The icons of messages, and the symbols of moments. Each icon is drawn around 0,0.

import { STOPPED_SYMBOLS } from "../model/exchanges.js";
import { joinWords } from "../model/words.js";
import { createShape } from "./dom.js";

const CHECK = "M-5.5 0.5l4 4.5 7-9";
const CROSS = "M-4.5-4.5l9 9M4.5-4.5l-9 9";
export const CROWN = "M-19 0l-4-18 12 8 11-15 11 15 12-8-4 18z";
const QUESTION_MARK = "M-3.5-3.5a3.5 3.5 0 1 1 5 3.2c-1.5 .8-1.5 1.5-1.5 3M0 6.5v.2";
const DIAMOND = "M0-16L16 0 0 16-16 0z";
const HEART = "M0 8C-13-1-7-11 0-4.5C7-11 13-1 0 8z";
const LABEL_COLORS = [1, 3, 2, 6, 7, 0, 5, 4]; // those of the terms

/** @type {Record<string, string>} */
export const MOMENT_SYMBOLS = {
  election: "♛",
  down: "✕",
  up: "↑",
  paused: "❄",
  tie: "?",
  stuck: "…",
  log: "•",
  fault: "⚡",
  heal: "♥",
  note: "•",
  violation: "✗",
};

/**
 * The kinds of messages that have the icon of another kind.
 * @type {Record<string, string>}
 */
const SAME_ICON = { late: "vote", pass: "grant", ack: "written" };

/** @type {Record<string, (g: SVGElement) => void>} */
const ICONS = {
  ballot: (g) => {
    createShape("rect", { x: -9, y: -11.5, width: 18, height: 23, rx: 3 }, g);
    createShape("path", { class: "glyph", d: "M-4.5-4.5h9M-4.5 0.5h9M-4.5 5.5h5" }, g);
  },
  vote: (g) => drawDisc(g, CHECK),
  refusal: (g) => drawDisc(g, CROSS),
  grant: (g) => {
    const pen = createShape("g", { transform: "rotate(40)" }, g);
    createShape("rect", { x: -5, y: -16, width: 10, height: 21, rx: 2.5 }, pen);
    createShape("path", { d: "M-5 7.5h10l-5 9z", stroke: "none" }, pen);
  },
  written: (g) => createShape("circle", { r: 7 }, g),
  asks: (g) => drawDiamond(g, QUESTION_MARK),
  elects: (g) => drawDiamond(g, CHECK),
  denies: (g) => drawDiamond(g, CROSS),
  heartbeat: (g) => createShape("path", { d: HEART }, g),
  leads: (g) => createShape("path", { d: CROWN, transform: "scale(.62) translate(0 8)" }, g),
  send: (g) => {
    createShape("rect", { x: -11, y: -8, width: 22, height: 16, rx: 2.5 }, g);
    createShape("path", { class: "glyph", d: "M-8-4.5l8 6 8-6" }, g);
  },
};

/** @type {Map<string, number>} */
const colorsByWord = new Map();

/**
 * @param {SVGElement} g
 * @param {string} glyph
 */
function drawDisc(g, glyph) {
  createShape("circle", { r: 12.5 }, g);
  createShape("path", { class: "glyph", d: glyph }, g);
}

/**
 * Draw the shape that all messages of an election have, in contrast to the discs of a round.
 * @param {SVGElement} g
 * @param {string} glyph
 */
function drawDiamond(g, glyph) {
  createShape("path", { class: "diamond", d: DIAMOND }, g);
  createShape("path", { class: "glyph", d: glyph }, g);
}

/**
 * Add the sign of a node that has voted for a candidate.
 * @param {Element} parent
 * @param {number} candidate
 */
export function drawChoice(parent, candidate) {
  const g = createShape("g", { class: "choice" }, parent);
  createShape("path", { class: "diamond", d: DIAMOND }, g);
  createShape("text", { y: 6.5 }, g, candidate);
}

/**
 * Return the class with the color of a label. Labels that begin with the same word have the same one.
 * @param {string} label
 */
export function classOfLabel(label) {
  const word = /\p{L}*/u.exec(label)?.[0] ?? "";
  if (!colorsByWord.has(word)) colorsByWord.set(word, LABEL_COLORS[colorsByWord.size % LABEL_COLORS.length]);
  return `term-${colorsByWord.get(word)}`;
}

/**
 * Return the classes that give a message its colors.
 * @param {string} kind
 * @param {string} fate
 */
export function classOfMessage(kind, fate) {
  return joinWords(kind === "leads" ? "leads-message" : kind, fate);
}

/**
 * Add the icon of a message to an element. That of a custom node's message has its label.
 * @param {Element} parent
 * @param {string} kind
 * @param {string} [label]
 * @param {string} [fate]
 */
export function drawIcon(parent, kind, label = "", fate = "") {
  const g = createShape("g", { class: classOfMessage(kind, fate) }, parent);
  if (kind !== "message") {
    ICONS[SAME_ICON[kind] ?? kind](g);
    if (fate === "dropped" && kind !== "heartbeat") createShape("path", { class: "strike", d: "M-14 14L14-14" }, g);
    return;
  }
  const text = joinWords(STOPPED_SYMBOLS[fate], label, fate === "duplicated" && "×2");
  const width = 16 + 9.5 * text.length;
  createShape("rect", { class: classOfLabel(label), x: -width / 2, y: -14, width, height: 28, rx: 14 }, g);
  createShape("text", { y: 6 }, g, text);
}

/**
 * Draw the cross on a link that is cut. If it is cut in one direction only, an arrow from the left runs into the cross.
 * @param {Element} parent
 * @param {boolean} isOneWay
 */
export function drawCut(parent, isOneWay) {
  const cross = "M-8-8L8 8M-8 8L8-8";
  const d = isOneWay ? `${cross}M-52 0H-16M-27-9L-16 0L-27 9` : cross;
  for (const name of ["cut-outline", "cut-sign"]) createShape("path", { class: name, d }, parent);
}
