// The lanes view: a lane per node and client, with time from left to right.
// Zoomed out, it shows how much each node wrote; zoomed in, every message.

import { player } from "../control/player.js";
import { data, eventTypes } from "../model/data.js";
import { findLeadUp, STOPPED_SYMBOLS } from "../model/exchanges.js";
import { placeFaultBars } from "../model/fault-rows.js";
import { clamp, indexAfter } from "../model/numbers.js";
import { run } from "../model/run.js";
import { joinWords } from "../model/words.js";
import { colors, drawLine, fitCanvas } from "./canvas.js";
import { findElement } from "./dom.js";
import { MOMENT_SYMBOLS } from "./icons.js";

/** @import { Arrow, Hold, Moment, Round, Scene } from "../model/data.js" */
/** @import { PlacedBar } from "../model/fault-rows.js" */
/** @import { Point } from "./dom.js" */

/**
 * A text on the canvas. One with a `backdrop` stays readable on top of arrows.
 * @typedef {{ text: string, x: number, y: number, color: string, align?: "left" | "center" | "right", isBold?: boolean, backdrop?: boolean }} Label
 */

// The arrows and the clients' events that each filter button hides. An event of a node names its button as its topic.
const RAFT_GROUPS = {
  ballots: ["ballot"],
  votes: ["vote", "late", "refusal"],
  permission: ["grant", "pass"],
  reports: ["written"],
  elections: ["asks", "elects", "leads", "denies"],
  clients: ["send", "ack", "ok", "fail", "unknown"],
};
/** @type {Record<string, string[]>} */
const CUSTOM_GROUPS = { messages: ["message"], "printed lines": ["printed"] };
if (!data.live) CUSTOM_GROUPS.clients = RAFT_GROUPS.clients;
export const FILTER_GROUPS = data.isCustom ? CUSTOM_GROUPS : RAFT_GROUPS;

const GROUP_BY_KIND = new Map(Object.entries(FILTER_GROUPS).flatMap(([group, kinds]) => kinds.map((kind) => [kind, group])));
/** @type {Record<string, string>} */
const GROUP_COLORS = { ballots: "ballot", messages: "ballot", votes: "vote", permission: "write", elections: "gold" };
const NEGATIVE_ANSWERS = ["refusal", "denies", "fail", "unknown"];

/** @param {string} kind */
function findGroup(kind) {
  return GROUP_BY_KIND.get(kind) ?? eventTypes[kind]?.topic ?? "";
}

/** @param {string} kind */
function findColor(kind) {
  if (eventTypes[kind]?.severity === "bad" || NEGATIVE_ANSWERS.includes(kind)) return colors.bad;
  return colors[GROUP_COLORS[findGroup(kind)] ?? "soft"];
}

/** @type {Record<string, number[]>} */
const DASHES = {
  vote: [5, 3],
  late: [1.5, 3],
  refusal: [2, 2],
  denies: [2, 2],
  written: [7, 3],
  elects: [5, 3],
  leads: [1.5, 3],
  ack: [5, 3],
};
export const MAX_DETAILED_ROUNDS = 160; // more rounds than this are not drawn one by one
const MOMENT_PADDING_US = 1.5e6; // a fault has no messages, so the lanes show what happened around it
const LANES_FONT = "12px system-ui, sans-serif";
const LABEL_HEIGHT = 13;
// Of two labels that would overlap, the one of the earlier kind is drawn.
const LABEL_KINDS = /** @type {const} */ (["frame", "violation", "process", "current", "term", "symbol", "detail"]);
const MAX_FAULT_SHARE = 0.4; // of the height, for the rows of the faults
// The margins, in pixels:
export const LEFT_MARGIN = 78;
const RIGHT_MARGIN = 12;
const RULER_HEIGHT = 26;
const FAULT_ROW_HEIGHT = 18;
const BOTTOM_MARGIN = 24;

/**
 * Format a time of the ruler, with the precision of its step.
 * @param {number} t
 * @param {number} step
 */
function formatTick(t, step) {
  const digits = clamp(6 - Math.floor(Math.log10(step)), 0, 6);
  return `${(t / 1e6).toFixed(digits)} s`;
}

export const lanes = {
  canvas: findElement("view", HTMLCanvasElement),
  ...fitCanvas(findElement("view", HTMLCanvasElement)),
  from: 0, // the time that is visible
  to: 1,
  followsPlayer: false,
  /** @type {Scene | null} */
  drawnScene: null,
  /** @type {Set<string>} */
  hiddenGroups: new Set(),
  /**
   * The labels of this frame, which are drawn last.
   * @type {(Label & { rank: number })[]}
   */
  labels: [],
  /** @type {PlacedBar[]} */
  faultBars: [],
  faultRows: 0, // it only grows, so that the lanes stay in place while the visible time changes
  drawn: { rounds: 0, arrows: 0 }, // the numbers of rounds and arrows in the last frame, for tests

  resize() {
    Object.assign(this, fitCanvas(this.canvas));
    this.faultRows = 0;
  },

  /** @returns {number} */
  get plotWidth() {
    return this.width - LEFT_MARGIN - RIGHT_MARGIN;
  },

  /**
   * Where the lanes begin, below the ruler and the rows of the faults.
   * @returns {number}
   */
  get top() {
    return RULER_HEIGHT + FAULT_ROW_HEIGHT * this.faultRows;
  },

  /** @returns {number} */
  get laneHeight() {
    return Math.max(18, (this.height - this.top - BOTTOM_MARGIN) / run.lanes.length);
  },

  /** @param {number} t */
  timeToX(t) {
    return LEFT_MARGIN + ((t - this.from) / (this.to - this.from)) * this.plotWidth;
  },

  /** @param {number} x */
  xToTime(x) {
    return this.from + ((x - LEFT_MARGIN) / this.plotWidth) * (this.to - this.from);
  },

  /** @param {number} lane */
  laneToY(lane) {
    return this.top + (lane + 0.5) * this.laneHeight;
  },

  // --- the visible time ---
  /**
   * @param {number} from
   * @param {number} to
   */
  showRange(from, to) {
    const span = clamp(to - from, 20, run.end);
    this.followsPlayer = false;
    this.from = clamp((from + to - span) / 2, 0, run.end - span);
    this.to = this.from + span;
    player.requestFrame();
  },

  /**
   * @param {number} factor
   * @param {number} [x]
   */
  zoom(factor, x) {
    const t = x === undefined ? (this.from + this.to) / 2 : this.xToTime(x);
    const from = t - (t - this.from) * factor;
    this.showRange(from, from + (this.to - this.from) * factor);
  },

  /**
   * Move by a share of the visible time.
   * @param {number} share
   */
  pan(share) {
    const offset = share * (this.to - this.from);
    this.showRange(this.from + offset, this.to + offset);
  },

  /** @param {Scene} scene */
  showScene(scene) {
    if (data.isCustom && scene.kind === "violation") {
      const { start, end } = findLeadUp(scene);
      const padding = Math.max(600, (end - start) * 0.2);
      this.showRange(start - padding / 2, end + padding);
      return;
    }
    const minimum = scene.kind === "round" || scene.arrows.length ? 600 : MOMENT_PADDING_US;
    const padding = Math.max(minimum, (scene.end - scene.start) * 0.4);
    this.showRange(scene.start - padding, scene.end + padding);
    this.followsPlayer = true;
  },

  findVisibleRounds() {
    // Rounds overlap, since the next one is voted on while one is written. So the search ends only after 20 misses in a row.
    const visible = [];
    let misses = 0;
    for (let index = indexAfter(run.rounds, this.to) - 1; index >= 0 && misses < 20; index--) {
      const round = run.rounds[index];
      if (round.end >= this.from) {
        visible.push(round);
        misses = 0;
      } else {
        misses++;
      }
    }
    return visible.reverse();
  },

  // --- drawing ---
  /**
   * @param {string} color
   * @param {number} opacity
   * @param {number} x
   * @param {number} y
   * @param {number} width
   * @param {number} height
   */
  fillRect(color, opacity, x, y, width, height) {
    const { context } = this;
    context.fillStyle = color;
    context.globalAlpha = opacity;
    context.fillRect(x, y, width, height);
    context.globalAlpha = 1;
  },

  /**
   * Add a label to this frame, unless it belongs to a time that is out of sight.
   * @param {(typeof LABEL_KINDS)[number]} kind
   * @param {Label} label
   */
  addLabel(kind, label) {
    const isInSight = LEFT_MARGIN <= label.x && label.x <= this.width + 4;
    if (kind === "frame" || isInSight) this.labels.push({ ...label, rank: LABEL_KINDS.indexOf(kind) });
  },

  /** Draw each label whole and within the canvas, or not at all if it would overlap a more important one. */
  drawLabels() {
    const { context } = this;
    /** @type {{ left: number, right: number, y: number }[]} */
    const boxes = [];
    context.textAlign = "left";
    for (const { text, x, y, color, align, isBold, backdrop } of this.labels.sort((a, b) => a.rank - b.rank)) {
      context.font = isBold ? `bold ${LANES_FONT}` : LANES_FONT;
      const { width } = context.measureText(text);
      const shift = { left: 0, center: width / 2, right: width }[align ?? "left"];
      const left = Math.max(0, Math.min(x - shift, this.width - width));
      const right = left + width + 3;
      if (boxes.some((box) => left < box.right && box.left < right && Math.abs(box.y - y) < LABEL_HEIGHT)) continue;
      boxes.push({ left, right, y });
      if (backdrop) this.fillRect(colors.background, 0.8, left - 1, y - 7, width + 2, 14);
      context.fillStyle = color;
      context.fillText(text, left, y);
    }
  },

  /**
   * @param {Scene} scene
   * @param {number} t
   */
  draw(scene, t) {
    if (player.playing && this.followsPlayer && this.drawnScene !== scene) this.showScene(scene);
    this.drawnScene = scene;
    const { context, width, height } = this;
    const rounds = this.findVisibleRounds();
    context.clearRect(0, 0, width, height);
    context.font = LANES_FONT;
    context.textBaseline = "middle";
    this.drawn = { rounds: rounds.length, arrows: 0 };
    this.labels = [];
    this.drawRuler();
    this.drawFaults();
    this.drawBands();
    this.drawViolations();
    for (const lane of run.lanes.keys()) {
      const y = this.laneToY(lane);
      drawLine(context, { strokeStyle: colors.line, lineWidth: 1.5 }, [LEFT_MARGIN, y], [width, y]);
    }
    const isWide = (/** @type {Round} */ round) => this.timeToX(round.end) - this.timeToX(round.start) > 6;
    const isDetailed = rounds.length <= 12 || (rounds.length <= MAX_DETAILED_ROUNDS && rounds.some(isWide));
    if (isDetailed) {
      for (const round of rounds) this.drawRound(round, round === scene);
      for (const exchange of data.isCustom ? rounds : []) this.drawExchangeLabels(exchange);
    } else {
      this.drawOverview(rounds);
    }
    for (const moment of run.moments) {
      if (moment.end >= this.from && moment.start <= this.to) this.drawMoment(moment, isDetailed);
    }
    this.fillRect(colors.background, 1, 0, this.top - 8, LEFT_MARGIN - 6, height - this.top);
    for (const [lane, name] of run.lanes.entries())
      this.addLabel("frame", { text: name, x: 4, y: this.laneToY(lane), color: colors.text });
    this.drawLabels();
    const cursorX = this.timeToX(t);
    if (cursorX >= LEFT_MARGIN)
      this.fillRect(colors.text, 0.6, cursorX - 1, this.top - 8, 2, height - this.top - BOTTOM_MARGIN + 12);
  },

  drawRuler() {
    const maxTicks = Math.max(2, (this.width - LEFT_MARGIN) / 110);
    const minStep = (this.to - this.from) / maxTicks;
    const magnitude = 10 ** Math.floor(Math.log10(minStep));
    const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= minStep) ?? 10);
    for (let t = Math.ceil((this.from - data.zero) / step) * step; t <= this.to - data.zero; t += step) {
      this.addLabel("frame", {
        text: formatTick(t, step),
        x: this.timeToX(data.zero + t),
        y: 9,
        color: colors.soft,
        align: "center",
      });
    }
  },

  /**
   * Return the left edge and the width of a span of time, or null if it is out of sight.
   * @param {{ start: number, end: number }} span
   */
  findExtent({ start, end }) {
    if (start > this.to || end < this.from) return null;
    const left = Math.max(LEFT_MARGIN, this.timeToX(start));
    return { left, width: Math.max(2, Math.min(this.width, this.timeToX(Math.min(end, run.end))) - left) };
  },

  /** Draw each fault once, above the lanes, with its label in or beside its bar. */
  drawFaults() {
    const bars = run.faults.flatMap((fault) => {
      const extent = this.findExtent(fault);
      if (!extent) return [];
      const labelWidth = this.context.measureText(fault.title).width;
      return [{ fault, left: extent.left, right: extent.left + extent.width, labelWidth }];
    });
    const maxRows = Math.max(1, Math.floor((this.height * MAX_FAULT_SHARE) / FAULT_ROW_HEIGHT) - 1);
    this.faultBars = placeFaultBars(bars, LEFT_MARGIN, this.width, maxRows);
    for (const { fault, left, right, row, labelX } of this.faultBars) {
      this.faultRows = Math.max(this.faultRows, row + 1);
      const top = RULER_HEIGHT - 8 + FAULT_ROW_HEIGHT * row;
      this.fillRect(colors.fault, 0.25, left, top, Math.max(2, right - left - 1), FAULT_ROW_HEIGHT - 2);
      if (labelX === null) continue;
      this.addLabel("frame", { text: fault.title, x: labelX, y: top + FAULT_ROW_HEIGHT / 2, color: colors.text });
    }
  },

  /**
   * Return the fault whose bar or label is at a position.
   * @param {number} x
   * @param {number} y
   */
  findFault(x, y) {
    const row = Math.floor((y - RULER_HEIGHT + 8) / FAULT_ROW_HEIGHT);
    return this.faultBars.find((bar) => bar.row === row && bar.from <= x && x <= bar.to)?.fault;
  },

  /** Shade each lane while its node has a fault, or is down or paused. */
  drawBands() {
    for (const band of run.bands) {
      const extent = this.findExtent(band);
      if (!extent) continue;
      const height = this.laneHeight * 0.8;
      const top = this.laneToY(band.lane) - height / 2;
      const [color, opacity] = band.isProcessState ? [colors.off, 0.35] : [colors.fault, 0.07];
      this.fillRect(color, opacity, extent.left, top, extent.width, height);
      if (band.isProcessState)
        this.addLabel("process", { text: band.label, x: extent.left + 4, y: top + 8, color: colors.text, backdrop: true });
    }
  },

  drawViolations() {
    const height = this.height - BOTTOM_MARGIN - 18;
    run.violations.forEach(({ rule, start, end }, index) => {
      if (start > this.to || end < this.from) return;
      const left = this.timeToX(start);
      const width = Math.max(4, this.timeToX(end) - left);
      this.fillRect(colors.bad, 0.18, left, 18, width, height);
      this.fillRect(colors.bad, 1, left, 18, 2, height);
      const x = Math.max(LEFT_MARGIN, left + 6);
      this.addLabel("violation", { text: `✗ ${rule}`, x, y: this.top + 4 + 14 * (index % 3), color: colors.bad, isBold: true });
    });
  },

  /**
   * Draw a histogram of how often each node wrote, relative to the highest number of rounds in a column.
   * @param {Round[]} rounds
   */
  drawOverview(rounds) {
    const columnWidth = 5;
    const columnCount = Math.ceil((this.width - LEFT_MARGIN) / columnWidth);
    const writeCounts = run.lanes.map(() => new Float64Array(columnCount));
    const roundCounts = new Float64Array(columnCount);
    for (const [index, round] of rounds.entries()) {
      const weight = index ? round.number - rounds[index - 1].number : 1; // it also represents the rounds that were left out
      const column = Math.floor((this.timeToX(round.start) - LEFT_MARGIN) / columnWidth);
      if (column < 0 || column >= columnCount) continue;
      roundCounts[column] += weight;
      for (const lane of round.writerLanes) writeCounts[lane][column] += weight;
    }
    const maximum = Math.max(1, ...roundCounts);
    for (const [lane, counts] of writeCounts.entries()) {
      counts.forEach((count, column) => {
        if (!count) return;
        const height = Math.max(2, this.laneHeight * 0.45 * Math.min(1, count / maximum));
        this.fillRect(
          colors.write,
          0.65,
          LEFT_MARGIN + column * columnWidth,
          this.laneToY(lane) - height / 2,
          columnWidth - 1,
          height,
        );
      });
    }
    let subject = `Rounds ${rounds[0].number} to ${rounds.at(-1)?.number}: how much each node wrote.`;
    if (data.isCustom) subject = "How often each node was in the critical section.";
    const text = `${subject} Zoom in for the messages.`;
    this.addLabel("frame", { text, x: this.width - RIGHT_MARGIN, y: this.height - 10, color: colors.soft, align: "right" });
  },

  /**
   * @param {Round} round
   * @param {boolean} isCurrent
   */
  drawRound(round, isCurrent) {
    const left = this.timeToX(round.start);
    const width = this.timeToX(round.end) - left;
    if (isCurrent)
      this.fillRect(
        colors.focus,
        0.1,
        left - 3,
        this.top - 6,
        Math.max(5, width + 6),
        this.height - this.top - BOTTOM_MARGIN + 8,
      );
    if (!data.isCustom && (width > 26 || isCurrent)) {
      const middle = clamp(left + width / 2, LEFT_MARGIN + 14, this.width - 20);
      const color = isCurrent ? colors.focus : colors.soft;
      this.addLabel(isCurrent ? "current" : "detail", {
        text: `r${round.number}`,
        x: middle,
        y: this.height - 10,
        color,
        align: "center",
      });
    }
    if (!this.hiddenGroups.has("permission")) {
      for (const hold of round.holds) this.drawHold(hold, round.start);
    }
    for (const arrow of round.arrows) this.drawArrow(arrow, round.start);
    for (const { t, lane, kind } of round.events) this.drawEvent(kind, round.start + t, lane, 3.5);
  },

  /** @param {Round} exchange */
  drawExchangeLabels({ arrows, events, start }) {
    const shown = this.hiddenGroups.has("messages") ? [] : arrows.filter(({ kind }) => kind === "message");
    for (const arrow of [...shown.filter(({ fate }) => fate), ...shown.filter(({ fate }) => !fate)]) {
      const [[x1, y1], [x2, y2]] = this.findEnds(arrow, start);
      const isStopped = arrow.fate in STOPPED_SYMBOLS;
      const text = joinWords(STOPPED_SYMBOLS[arrow.fate], arrow.label, arrow.fate && `(${arrow.fate})`);
      const share = isStopped ? 1 : 1 - Math.min(0.5, (0.4 * this.laneHeight) / Math.abs(y2 - y1)); // near its head
      const color = arrow.fate ? colors.fault : colors.ballot;
      this.addLabel("detail", { text, x: x1 + (x2 - x1) * share + 4, y: y1 + (y2 - y1) * share, color, backdrop: true });
    }
    for (const { t, lane, kind, text } of this.hiddenGroups.has("printed lines") ? [] : events) {
      if (kind !== "printed") continue;
      const x = this.timeToX(start + t);
      this.addLabel("detail", { text: text.slice(0, 40), x, y: this.laneToY(lane) + 14, color: colors.soft, backdrop: true });
    }
  },

  /**
   * Return the two ends of an arrow. A message that a fault stops ends halfway to the next lane.
   * @param {Arrow} arrow
   * @param {number} origin
   * @returns {[Point, Point]}
   */
  findEnds(arrow, origin) {
    const from = this.laneToY(arrow.lane);
    const to = this.laneToY(arrow.toLane);
    const halfway = from + (Math.sign(to - from) * this.laneHeight) / 2;
    return [
      [this.timeToX(origin + arrow.start), arrow.fate === "released" ? halfway : from],
      [this.timeToX(origin + arrow.end), arrow.fate in STOPPED_SYMBOLS ? halfway : to],
    ];
  },

  /**
   * @param {Hold} hold
   * @param {number} origin
   */
  drawHold(hold, origin) {
    const left = this.timeToX(origin + hold.start);
    const width = Math.max(data.isCustom ? 6 : 1.5, this.timeToX(origin + hold.end) - left);
    this.fillRect(colors.write, hold.isExact ? 0.6 : 0.3, left, this.laneToY(hold.lane) - 6, width, 12);
  },

  /**
   * @param {Moment} moment
   * @param {boolean} isDetailed
   */
  drawMoment(moment, isDetailed) {
    if (isDetailed) {
      for (const arrow of moment.arrows) this.drawArrow(arrow, moment.start);
    }
    if (moment.kind === "election") {
      const lane = moment.lanes[0];
      this.drawEvent("leader", moment.end, lane, 6);
      const x = Math.min(this.width, this.timeToX(moment.end) + 4);
      const y = this.laneToY(lane) + Math.max(LABEL_HEIGHT, this.laneHeight * 0.3); // a band has its label above the line
      this.addLabel("term", { text: `term ${moment.term}`, x, y, color: colors.gold, backdrop: true });
      return;
    }
    const color = moment.kind === "heal" || moment.kind === "up" ? colors.vote : colors.fault;
    const text = MOMENT_SYMBOLS[moment.kind] ?? "•";
    const kind = moment.kind === "note" || moment.kind === "log" ? "detail" : "symbol";
    const x = this.timeToX(moment.start);
    for (const lane of moment.lanes) this.addLabel(kind, { text, x, y: this.laneToY(lane), color, align: "center" });
  },

  /**
   * @param {Arrow} arrow
   * @param {number} origin
   */
  drawArrow(arrow, origin) {
    if (this.hiddenGroups.has(findGroup(arrow.kind))) return;
    const { context } = this;
    const [[x1, y1], [x2, y2]] = this.findEnds(arrow, origin);
    const color = arrow.fate ? colors.fault : findColor(arrow.kind);
    const lineWidth = arrow.kind === "grant" || arrow.kind === "pass" ? 2.2 : 1.3;
    context.setLineDash(DASHES[arrow.kind] ?? []);
    drawLine(context, { strokeStyle: color, lineWidth }, [x1, y1], [x2, y2]);
    context.setLineDash([]);
    this.drawn.arrows++;

    const angle = Math.atan2(y2 - y1, x2 - x1);
    context.fillStyle = color;
    context.beginPath();
    context.moveTo(x2, y2);
    for (const spread of [-0.4, 0.4]) context.lineTo(x2 - 7 * Math.cos(angle + spread), y2 - 7 * Math.sin(angle + spread));
    context.fill();
  },

  /**
   * Draw a square for a ballot, a diamond for a decision, a star for a new leader, and a circle for all other events.
   * @param {string} kind
   * @param {number} t
   * @param {number} lane
   * @param {number} radius
   */
  drawEvent(kind, t, lane, radius) {
    if (this.hiddenGroups.has(findGroup(kind))) return;
    const { context } = this;
    const x = this.timeToX(t);
    const y = this.laneToY(lane);
    context.fillStyle = findColor(kind);
    context.beginPath();
    if (kind === "ballot") {
      context.rect(x - radius, y - radius, 2 * radius, 2 * radius);
    } else if (kind === "decided") {
      context.moveTo(x, y - radius - 2);
      context.lineTo(x + radius + 2, y);
      context.lineTo(x, y + radius + 2);
      context.lineTo(x - radius - 2, y);
    } else if (kind === "leader") {
      for (let corner = 0; corner < 10; corner++) {
        const distance = corner % 2 ? radius * 0.6 : radius * 1.6;
        const angle = (corner * Math.PI) / 5 - Math.PI / 2;
        context.lineTo(x + distance * Math.cos(angle), y + distance * Math.sin(angle));
      }
    } else {
      context.arc(x, y, radius * 0.8, 0, 2 * Math.PI);
    }
    context.fill();
  },
};
