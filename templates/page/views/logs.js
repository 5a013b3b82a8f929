// Each node's log as a row of rounds, colored by term.

import { indexesOf, termAt } from "../model/states.js";
import { $, createShape, findElement, setAttributes } from "./dom.js";

/** @import { Marks } from "../control/lesson.js" */
/** @import { Snapshot } from "../model/animation.js" */
/** @import { Attributes } from "./dom.js" */

const TERM_COLORS = 8;
// Sizes in pixels, before the style sheet's `--scale` enlarges them on a large screen:
const LOG_LEFT = 24; // for the number of the node
const LOG_TOP = 18; // for the numbers of the rounds
const CELL_WIDTH = 26;
const DIGIT_WIDTH = 8;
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
 * Return the rounds to draw: the end of every log, and as many rounds before each end as fit. null stands for omitted rounds.
 * @param {number[]} lastRounds
 * @param {number} maxColumns
 */
function chooseColumns(lastRounds, maxColumns) {
  if (Math.max(0, ...lastRounds) <= maxColumns) return Array.from({ length: maxColumns }, (_, index) => index + 1);
  const ends = [...new Set(lastRounds)].filter((last) => last > 0).sort((a, b) => b - a);
  /** @type {Set<number>} */
  const chosen = new Set();
  for (let depth = 0; depth < maxColumns; depth++) {
    for (const end of ends) {
      const round = end - depth;
      if (round > 0 && withGaps(new Set([...chosen, round])).length <= maxColumns) chosen.add(round);
    }
  }
  return withGaps(chosen);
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
   * @param {Snapshot} snapshot
   * @param {Marks} marks
   */
  draw(snapshot, marks) {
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
    ]);
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    this.svg.replaceChildren();
    const height = Math.ceil(LOG_TOP + rowHeight * nodes.length);
    setAttributes(this.svg, { height: height * scale, viewBox: `0 0 ${width} ${height}` });
    const lastRounds = nodes.map(({ last }) => last ?? 0);
    // Older versions do not log the fields, and a lesson about the rounds needs their space.
    const hasFields = nodes.some(({ followers }) => followers) && style.getPropertyValue("--fields") !== "0";
    const fieldWidth = hasFields ? Math.max(MIN_FIELD_WIDTH, String(Math.max(...lastRounds) + 1).length * DIGIT_WIDTH + 4) : 0;
    this.width = width - FIELDS.length * fieldWidth;
    if (hasFields) this.drawFields(this.svg, FIELDS, fieldWidth, { class: "number", y: 8 });
    const markedRound = Math.min(marks.cells?.round ?? 0, Math.max(...lastRounds));
    const columns = chooseColumns([...lastRounds, markedRound], Math.max(1, Math.floor((this.width - LOG_LEFT) / CELL_WIDTH)));
    if (nodes.some(({ last }) => last !== null)) this.drawNumbers(columns, Math.max(...lastRounds));
    snapshot.members.forEach((id, row) => {
      const y = LOG_TOP + row * rowHeight;
      const g = createShape(
        "g",
        { class: `row ${snapshot.nodes[id].process}`, "data-log": id, transform: `translate(0 ${y})` },
        this.svg,
      );
      setAttributes(g, { "font-size": Math.min(15, rowHeight * 0.7) });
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
   * Draw as many round numbers as fit, starting from the right.
   * @param {(number | null)[]} columns
   * @param {number} highest
   */
  drawNumbers(columns, highest) {
    let freeUntil = this.width + 5;
    for (let column = columns.length - 1; column >= 0; column--) {
      const round = columns[column];
      if (round === null || round > highest) continue;
      const halfWidth = String(round).length * 3.6;
      const x = Math.min(LOG_LEFT + (column + 0.5) * CELL_WIDTH - 1, this.width - halfWidth);
      if (x + halfWidth + 5 > freeUntil || x < halfWidth) continue;
      createShape("text", { class: "number", x, y: 8 }, this.svg, round);
      freeUntil = x - halfWidth;
    }
  },

  /**
   * @param {SVGElement} g
   * @param {number} id
   * @param {Snapshot} snapshot
   * @param {(number | null)[]} columns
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
    columns.forEach((round, column) => {
      const x = LOG_LEFT + column * CELL_WIDTH;
      if (round === null) {
        if (last > (columns[column - 1] ?? 0)) createShape("text", { class: "gap", x: x + CELL_WIDTH / 2 - 1, y }, g, "…");
        return;
      }
      if (round > last) return;
      const term = termAt(node.terms, round);
      const isDecided = round <= snapshot.decided && term !== null && term === termAt(snapshot.decidedTerms, round);
      const color = term === null ? "" : `term-${term % TERM_COLORS}`;
      const cell = createShape("g", { class: `cell ${color} ${isDecided ? "decided" : ""}`, "data-round": round }, g);
      const status = isDecided ? "decided" : "not known to be decided";
      createShape("title", {}, cell, `Round ${round} of node ${id}: term ${term ?? "unknown"}, ${status}`);
      createShape("rect", { x: x + 0.5, y: 0.5, width: CELL_WIDTH - 3, height: height - 3, rx: 3 }, cell);
      const text = createShape("text", { x: x + CELL_WIDTH / 2 - 1, y }, cell, term ?? "?");
      if (term !== null && term > 99) setAttributes(text, { "font-size": 9 });
    });
  },
};
