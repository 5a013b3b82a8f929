// Helpers for canvas elements.

/** @import { Point } from "./dom.js" */

const COLOR_NAMES = ["background", "text", "soft", "line", "ballot", "vote", "write", "fault", "gold", "bad", "off", "focus"];
/**
 * The CSS variables of the current theme, which a canvas cannot use directly.
 * @type {Record<string, string>}
 */
export const colors = {};

export function readColors() {
  const style = getComputedStyle(document.documentElement);
  for (const name of COLOR_NAMES) colors[name] = style.getPropertyValue(`--${name}`).trim();
}

/**
 * Give a canvas the resolution of the screen. Return its size and its context, which both use CSS pixels.
 * @param {HTMLCanvasElement} canvas
 */
export function fitCanvas(canvas) {
  const ratio = devicePixelRatio || 1;
  const width = canvas.clientWidth;
  const height = canvas.clientHeight;
  canvas.width = width * ratio;
  canvas.height = height * ratio;
  const context = canvas.getContext("2d");
  if (!context) throw new Error("This browser cannot draw on a canvas.");
  context.setTransform(ratio, 0, 0, ratio, 0, 0);
  return { width, height, context };
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Partial<CanvasRenderingContext2D>} style
 * @param {Point} from
 * @param {Point} to
 */
export function drawLine(context, style, [x1, y1], [x2, y2]) {
  Object.assign(context, style);
  context.beginPath();
  context.moveTo(x1, y1);
  context.lineTo(x2, y2);
  context.stroke();
}
