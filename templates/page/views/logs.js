// Each node's log as a row of rounds, colored by term.

import { indexesOf, termAt } from "../model/states.js";
import { $, createShape, findElement, setAttributes } from "./dom.js";

/** @import { Marks } from "../control/lesson.js" */
/** @import { Picture } from "../control/player.js" */
/** @import { Snapshot } from "../model/animation.js" */
/** @import { Attributes } from "./dom.js" */

/** @typedef {{ round: number | null, left: number, width: number }} Column */

const TERM_COLORS = 8;
// Sizes in pixels, before the style sheet's `--scale` enlarges them on a large screen:
const LOG_LEFT = 24; // for the number of the node
const LOG_TOP = 18; // for the numbers of the rounds
const CELL_WIDTH = 26;
const MIN_CELL_WIDTH = 17; // the fields are left out if they would make the cells narrower than this
const GAP_SHARE = 0.6; // the width of the sign for omitted rounds, in cells
const FIELD_DIGIT_WIDTH = 9.6;
const DIGIT_SHARE = 0.64; // the width of a digit in a wide font, in font sizes
const MIN_FIELD_WIDTH = 40; // for the heading "match", and a gap
const LEGEND_HEIGHT = 62; // pixels below the logs, whatever the legend has at the moment
// The fields to the right of each log: whom the node voted for, and the newest leader's indexes for it.
const FIELDS = ["vote", "match", "next"];

/**
 * Return the rounds in ascending order, with a null for each gap between them.
 * @param {Set<number>} rounds
 */
function withGaps(rounds) {
  /** @type {(number | null)[]} */
  const columns = [];
  for (const round of [...rounds].sort((a, b) => a - b)) {
    if ((columns.at(-1) ?? round) < round - 1) columns.push(null);
    columns.push(round);
  }
  return columns;
}

/**
 * Return the width of columns, in cells.
 * @param {(number | null)[]} rounds
 */
function measureColumns(rounds) {
  return rounds.reduce((/** @type {number} */ sum, round) => sum + (round === null ? GAP_SHARE : 1), 0);
}

/**
 * Return the rounds to draw: the end of every log, and as many rounds before each end as fit. null stands for omitted rounds.
 * @param {number[]} ends in descending order
 * @param {number} maxCells
 */
function chooseRounds(ends, maxCells) {
  if ((ends[0] ?? 0) <= maxCells) return Array.from({ length: Math.floor(maxCells) }, (_, index) => index + 1);
  const chosen = new Set(ends);
  for (let depth = 1; depth < maxCells; depth++) {
    for (const end of ends) {
      const round = end - depth;
      if (round > 0 && measureColumns(withGaps(new Set([...chosen, round]))) <= maxCells) chosen.add(round);
    }
  }
  return withGaps(chosen);
}

/**
 * Return the columns of the logs. They are narrower than usual if the ends of the logs would not fit otherwise.
 * @param {number[]} ends in descending order
 * @param {number} space
 * @returns {Column[]}
 */
function layOutColumns(ends, space) {
  const rounds = chooseRounds(ends, Math.max(1, space / CELL_WIDTH));
  const cellWidth = Math.min(CELL_WIDTH, Math.max(1, space) / measureColumns(rounds));
  return rounds.map((round, index) => ({
    round,
    left: LOG_LEFT + cellWidth * measureColumns(rounds.slice(0, index)),
    width: cellWidth * measureColumns([round]),
  }));
}

/** @param {number} rowHeight */
function chooseFontSize(rowHeight) {
  return Math.min(15, rowHeight * 0.7);
}

/**
 * Return the values of FIELDS for a node.
 * @param {number} id
 * @param {Snapshot} snapshot
 */
function listFields(id, snapshot) {
  const indexes = indexesOf(snapshot.leaders[0], id, snapshot);
  return [snapshot.nodes[id].votedFor, indexes?.match ?? null, indexes?.next ?? null];
}

/**
 * Give a class to the cells of a row that come before a round, and another to that round's cell if `isMarked`.
 * @param {SVGElement} row
 * @param {number} round
 * @param {boolean} isMarked
 */
function markCells(row, round, isMarked) {
  for (const cell of row.querySelectorAll(".cell")) {
    const number = Number(cell.getAttribute("data-round"));
    cell.classList.toggle("earlier", number < round);
    cell.classList.toggle("marked", isMarked && number === round);
  }
}

export const logs = {
  svg: findElement("logs", SVGSVGElement),
  drawnKey: "",
  width: 0,

  /**
   * @param {Picture} picture
   * @param {Marks} marks
   */
  draw({ scene, snapshot }, marks) {
    const namedRounds = scene.kind === "round" ? [scene.number] : snapshot.namedRounds;
    const nodes = snapshot.members.map((id) => snapshot.nodes[id]);
    const style = getComputedStyle(this.svg);
    const scale = Number(style.getPropertyValue("--scale"));
    const width = this.svg.clientWidth / scale;
    const rowHeight = this.chooseRowHeight(nodes.length, style, scale);
    const facts = nodes.map(({ process, last, terms }) => [process, last, terms]);
    const fields = snapshot.members.map((id) => listFields(id, snapshot));
    const key = JSON.stringify([
      width,
      rowHeight,
      snapshot.members,
      snapshot.leaders,
      snapshot.decided,
      snapshot.decidedTerms,
      facts,
      fields,
      marks.nodes,
      marks.cells,
      namedRounds,
    ]);
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    this.svg.replaceChildren();
    const height = Math.ceil(LOG_TOP + rowHeight * nodes.length);
    setAttributes(this.svg, { height: height * scale, viewBox: `0 0 ${width} ${height}` });
    const lastRounds = nodes.map(({ last }) => last ?? 0);
    // What a lesson marks or the caption names is drawn like the end of a log, so that it is never omitted.
    const subjects = [marks.cells?.round ?? 0, ...namedRounds].map((round) => Math.min(round, Math.max(...lastRounds)));
    const ends = [...new Set([...lastRounds, ...subjects])].filter((round) => round > 0).sort((a, b) => b - a);
    // Older versions do not log the fields, and a lesson about the rounds needs their space.
    const wantsFields = nodes.some(({ followers }) => followers) && style.getPropertyValue("--fields") !== "0";
    const fieldWidth = Math.max(MIN_FIELD_WIDTH, String(Math.max(...lastRounds) + 1).length * FIELD_DIGIT_WIDTH + 4);
    const widthBesideFields = width - FIELDS.length * fieldWidth;
    const hasFields = wantsFields && LOG_LEFT + MIN_CELL_WIDTH * measureColumns(withGaps(new Set(ends))) <= widthBesideFields;
    this.width = hasFields ? widthBesideFields : width;
    if (hasFields) this.drawFields(this.svg, FIELDS, fieldWidth, { class: "number", y: 8 });
    const columns = layOutColumns(ends, this.width - LOG_LEFT);
    if (nodes.some(({ last }) => last !== null)) this.drawNumbers(columns, ends);
    snapshot.members.forEach((id, row) => {
      const y = LOG_TOP + row * rowHeight;
      const g = createShape(
        "g",
        { class: `row ${snapshot.nodes[id].process}`, "data-log": id, transform: `translate(0 ${y})` },
        this.svg,
      );
      setAttributes(g, { "font-size": chooseFontSize(rowHeight) });
      if (marks.nodes.includes(id)) createShape("rect", { class: "mark", y: -1, width, height: rowHeight, rx: 4 }, g);
      this.drawRow(g, id, snapshot, columns, rowHeight);
      if (marks.cells) markCells(g, marks.cells.round, marks.cells.nodes.includes(id));
      if (hasFields) this.drawFields(g, fields[row], fieldWidth, { y: rowHeight / 2 - 1 });
    });
  },

  /**
   * Return the height with which the rows fill their panel, within the style sheet's `--row` and `--max-row`.
   * @param {number} count
   * @param {CSSStyleDeclaration} style
   * @param {number} scale
   */
  chooseRowHeight(count, style, scale) {
    const lowest = Number(style.getPropertyValue("--row")) / Math.max(1, (count / 6) ** 0.6); // less from seven nodes on
    const free = $("raft").getBoundingClientRect().bottom - this.svg.getBoundingClientRect().top - LEGEND_HEIGHT;
    const filling = Math.floor((free / scale - LOG_TOP) / count);
    return Math.max(lowest, Math.min(filling, Number(style.getPropertyValue("--max-row"))));
  },

  /**
   * @param {Element} parent
   * @param {(string | number | null)[]} values
   * @param {number} fieldWidth
   * @param {Attributes} attributes
   */
  drawFields(parent, values, fieldWidth, attributes) {
    values.forEach((value, index) => {
      const x = this.width + (index + 0.5) * fieldWidth;
      createShape("text", { ...attributes, "data-field": FIELDS[index], x }, parent, value ?? "–");
    });
  },

  /**
   * Draw as many round numbers as fit: first those at which logs end, and then the others from the right.
   * @param {Column[]} columns
   * @param {number[]} ends in descending order
   */
  drawNumbers(columns, ends) {
    const isEnd = (/** @type {Column} */ { round }) => Number(ends.includes(round ?? 0));
    /** @type {{ x: number, halfWidth: number }[]} */
    const drawn = [];
    for (const { round, left, width } of [...columns].reverse().sort((a, b) => isEnd(b) - isEnd(a))) {
      if (round === null || round > (ends[0] ?? 0)) continue;
      const halfWidth = String(round).length * 3.6;
      const x = Math.min(left + width / 2 - 1, this.width - halfWidth);
      if (x < halfWidth || drawn.some((other) => Math.abs(other.x - x) < other.halfWidth + halfWidth + 5)) continue;
      createShape("text", { class: "number", x, y: 8 }, this.svg, round);
      drawn.push({ x, halfWidth });
    }
  },

  /**
   * @param {SVGElement} g
   * @param {number} id
   * @param {Snapshot} snapshot
   * @param {Column[]} columns
   * @param {number} height
   */
  drawRow(g, id, snapshot, columns, height) {
    const node = snapshot.nodes[id];
    const y = height / 2 - 1;
    createShape("text", { class: snapshot.leaders.includes(id) ? "owner leads" : "owner", x: 9, y }, g, id);
    const { last } = node;
    if (last === null) {
      createShape("text", { class: "unknown", x: LOG_LEFT, y }, g, "unknown");
      return;
    }
    const fontSize = chooseFontSize(height);
    columns.forEach(({ round, left, width }, index) => {
      const x = left + width / 2 - 1;
      if (round === null) {
        const sign = { class: "gap", x, y, "font-size": Math.min(fontSize, width) };
        if (last > (columns[index - 1].round ?? 0)) createShape("text", sign, g, "…");
        return;
      }
      if (round > last) return;
      const term = termAt(node.terms, round);
      const isDecided = round <= snapshot.decided && term !== null && term === termAt(snapshot.decidedTerms, round);
      const color = term === null ? "" : `term-${term % TERM_COLORS}`;
      const cell = createShape("g", { class: `cell ${color} ${isDecided ? "decided" : ""}`, "data-round": round }, g);
      const status = isDecided ? "decided" : "not known to be decided";
      createShape("title", {}, cell, `Round ${round} of node ${id}: term ${term ?? "unknown"}, ${status}`);
      createShape("rect", { x: left + 0.5, y: 0.5, width: Math.max(width - 3, width / 2), height: height - 3, rx: 3 }, cell);
      const text = String(term ?? "?");
      createShape("text", { x, y, "font-size": Math.min(fontSize, (width * 0.85) / (DIGIT_SHARE * text.length)) }, cell, text);
    });
  },
};
