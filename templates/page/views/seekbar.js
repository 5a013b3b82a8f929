// The seek bar: the whole run, with the rate of rounds and a symbol for each moment that a viewer can jump to.

import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { clamp } from "../model/numbers.js";
import { run } from "../model/run.js";
import { capitalize, formatClock } from "../model/words.js";
import { colors, drawLine, fitCanvas } from "./canvas.js";
import { $, findElement, setAttributes } from "./dom.js";
import { MOMENT_SYMBOLS } from "./icons.js";
import { tooltip } from "./popups.js";

/** @import { Moment, Scene } from "../model/data.js" */

const SYMBOL_PRIORITY = ["fault", "down", "election", "violation"]; // ascending; it decides where symbols would overlap
const BAR_MARGIN = 10; // pixels
const BAR_COLUMN_WIDTH = 6;

export const seekBar = {
  element: $("bar"),
  ...fitCanvas(findElement("bar-canvas", HTMLCanvasElement)),
  /**
   * Cached until the scenes or the size change.
   * @type {{ columns: Float64Array, maximum: number, scenes: Scene[] } | null}
   */
  histogram: null,

  setUp() {
    new ResizeObserver(() => this.resize()).observe(this.element);
    this.element.addEventListener("pointerdown", (event) => {
      this.element.setPointerCapture(event.pointerId);
      takeControl();
      player.seek(this.findMomentNear(event.offsetX)?.start ?? this.xToTime(event.offsetX));
    });
    this.element.addEventListener("pointermove", (event) => this.onPointerMove(event));
    this.element.addEventListener("pointerleave", () => tooltip.hide());
  },

  /** @param {PointerEvent} event */
  onPointerMove(event) {
    const t = this.xToTime(event.offsetX);
    if (this.element.hasPointerCapture(event.pointerId)) {
      player.seek(t);
      return;
    }
    const moment = this.findMomentNear(event.offsetX);
    const lines = moment ? [capitalize(moment.text), formatClock(moment.start)] : [formatClock(t)];
    tooltip.show(lines, event.clientX, event.clientY - 70);
  },

  /** @param {number} t */
  timeToX(t) {
    return BAR_MARGIN + ((this.width - 2 * BAR_MARGIN) * t) / run.end;
  },

  /** @param {number} x */
  xToTime(x) {
    return clamp(((x - BAR_MARGIN) / (this.width - 2 * BAR_MARGIN)) * run.end, 0, run.end);
  },

  resize() {
    Object.assign(this, fitCanvas(this.context.canvas));
    this.histogram = null;
    player.requestFrame();
  },

  /** Count the rounds in each column. Gaps in their numbers are rounds that were not sent to this page. */
  countRounds() {
    const columns = new Float64Array(Math.max(1, Math.ceil((this.width - 2 * BAR_MARGIN) / BAR_COLUMN_WIDTH)));
    let previous = null;
    for (const round of run.rounds) {
      const column = Math.floor((this.timeToX(round.start) - BAR_MARGIN) / BAR_COLUMN_WIDTH);
      const count = previous === null ? 1 : Math.min(1000, round.number - previous);
      columns[clamp(column, 0, columns.length - 1)] += count;
      previous = round.number;
    }
    return { columns, maximum: Math.max(1, ...columns), scenes: run.scenes };
  },

  /** @param {number} t */
  draw(t) {
    const { context } = this;
    const baseline = this.height - 10;
    context.clearRect(0, 0, this.width, this.height);
    this.drawHistogram(baseline);
    this.drawTrack(baseline);
    this.drawSymbols();
    context.fillStyle = colors.text;
    context.beginPath();
    context.arc(this.timeToX(t), baseline, 8, 0, 2 * Math.PI);
    context.fill();
    setAttributes(this.element, {
      "aria-valuemax": Math.round(run.end / 1e6),
      "aria-valuenow": Math.round(t / 1e6),
      "aria-valuetext": `${(t / 1e6).toFixed(1)} of ${(run.end / 1e6).toFixed(1)} seconds`,
    });
  },

  /** @param {number} baseline */
  drawHistogram(baseline) {
    const { context } = this;
    if (this.histogram?.scenes !== run.scenes) this.histogram = this.countRounds();
    const { columns, maximum } = this.histogram;
    context.fillStyle = colors.ballot;
    context.globalAlpha = 0.32;
    columns.forEach((count, column) => {
      if (!count) return;
      const height = 3 + 15 * Math.sqrt(count / maximum);
      context.fillRect(BAR_MARGIN + column * BAR_COLUMN_WIDTH, baseline - 4 - height, BAR_COLUMN_WIDTH - 1.5, height);
    });
    context.globalAlpha = 1;
  },

  /**
   * Draw the line of the bar, and on it the times with faults.
   * @param {number} baseline
   */
  drawTrack(baseline) {
    this.drawSegment(0, run.end, baseline, { lineWidth: 3, strokeStyle: colors.line });
    for (const band of run.bands) {
      const color = band.isProcessState ? colors.off : colors.fault;
      this.drawSegment(band.start, Math.min(run.end, band.end), baseline, { lineWidth: 5, strokeStyle: color });
    }
  },

  /**
   * @param {number} start
   * @param {number} end
   * @param {number} y
   * @param {Partial<CanvasRenderingContext2D>} style
   */
  drawSegment(start, end, y, style) {
    const left = this.timeToX(start);
    drawLine(this.context, { ...style, lineCap: "round" }, [left, y], [Math.max(left + 0.1, this.timeToX(end)), y]);
  },

  drawSymbols() {
    const { context } = this;
    context.font = "14px system-ui, 'DejaVu Sans', sans-serif";
    context.textAlign = "center";
    context.textBaseline = "middle";
    /** @type {Record<string, string>} */
    const symbolColors = { election: colors.gold, up: colors.vote, heal: colors.vote, violation: colors.bad };
    const priority = (/** @type {Moment} */ moment) => SYMBOL_PRIORITY.indexOf(moment.kind);
    /** @type {{ x: number, width: number }[]} */
    const drawn = [];
    for (const moment of [...run.moments, ...run.violations].sort((a, b) => priority(b) - priority(a))) {
      const x = this.timeToX(moment.start);
      const symbol = MOMENT_SYMBOLS[moment.kind];
      if (!symbol) continue;
      const width = Math.max(11, context.measureText(symbol).width);
      if (drawn.some((other) => Math.abs(x - other.x) < (width + other.width) / 2)) continue;
      drawn.push({ x, width });
      context.fillStyle = symbolColors[moment.kind] ?? colors.fault;
      context.fillText(symbol, x, 9);
    }
  },

  /**
   * Return the moment whose symbol is at or near a position, or null.
   * @param {number} x
   */
  findMomentNear(x) {
    let nearest = null;
    let smallestDistance = 8;
    for (const moment of [...run.moments, ...run.violations]) {
      const distance = Math.abs(this.timeToX(moment.start) - x);
      if (MOMENT_SYMBOLS[moment.kind] && distance < smallestDistance) {
        nearest = moment;
        smallestDistance = distance;
      }
    }
    return nearest;
  },
};
