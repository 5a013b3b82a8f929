// Arranges the bars of faults in rows, so that each has its whole label. All positions are in pixels.

/** @import { FaultPeriod } from "./data.js" */

/** @typedef {{ fault: FaultPeriod, left: number, right: number, labelWidth: number }} FaultBar */

/**
 * A bar in a row. It takes the space from `from` to `to`, together with its label, which it lacks if `labelX` is null.
 * @typedef {FaultBar & { row: number, labelX: number | null, from: number, to: number }} PlacedBar
 */

const PADDING = 4;
const LABEL_GAP = 12; // beyond a label beside its bar, or it could be taken for the label of the next bar

/**
 * Return where a label begins: in its bar if it fits, or else after it, before it, or across it.
 * @param {FaultBar} bar
 * @param {number} minX
 * @param {number} maxX
 */
function placeLabel({ left, right, labelWidth }, minX, maxX) {
  const width = labelWidth + 2 * PADDING;
  if (left + width <= right) return left + PADDING;
  if (right + width <= maxX) return right + PADDING;
  if (left - width >= minX) return left - width + PADDING;
  return Math.max(minX, Math.min(left, maxX - width)) + PADDING;
}

/**
 * Put each bar into the first row that has room for it and its label. The longest bars choose first.
 * Those for which `maxRows` rows have no room share one more row, without labels.
 * @param {FaultBar[]} bars
 * @param {number} minX
 * @param {number} maxX
 * @param {number} maxRows
 */
export function placeFaultBars(bars, minX, maxX, maxRows) {
  /** @type {PlacedBar[][]} */
  const rows = Array.from({ length: maxRows + 1 }, () => []);
  for (const bar of [...bars].sort((a, b) => b.right - b.left - (a.right - a.left))) {
    const labelX = placeLabel(bar, minX, maxX);
    const labelEnd = labelX + bar.labelWidth;
    const from = labelX < bar.left ? labelX - LABEL_GAP : bar.left;
    const to = labelEnd > bar.right ? labelEnd + LABEL_GAP : bar.right;
    const row = rows.slice(0, maxRows).findIndex((taken) => taken.every((other) => to <= other.from || other.to <= from));
    if (row >= 0) rows[row].push({ ...bar, row, labelX, from, to });
    else rows[maxRows].push({ ...bar, row: maxRows, labelX: null, from: bar.left, to: bar.right });
  }
  return rows.flat();
}
