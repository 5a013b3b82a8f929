// Input on the lanes: dragging, zooming, tooltips, and the buttons above them.

import { player } from "../control/player.js";
import { describeMessage } from "../model/captions.js";
import { data } from "../model/data.js";
import { clamp } from "../model/numbers.js";
import { run } from "../model/run.js";
import { countText, formatClock, formatDuration } from "../model/words.js";
import { explainPeerMessage, explainRound } from "./detail.js";
import { $, createButton, findElement } from "./dom.js";
import { FILTER_GROUPS, LEFT_MARGIN, lanes, MAX_DETAILED_ROUNDS } from "./lanes.js";
import { tooltip } from "./popups.js";

/** @import { Arrow, Band, Round } from "../model/data.js" */

/** @typedef {{ lines: (string | undefined)[], round?: Round, arrow?: Arrow }} PointerTarget the lines are those of its tooltip */

/** @type {{ x: number, from: number, to: number, hasMoved: boolean } | null} */
let drag = null;

/**
 * @param {number} x
 * @param {number} y
 * @returns {PointerTarget | null}
 */
function describeAt(x, y) {
  const lane = Math.floor((y - lanes.top) / lanes.laneHeight);
  const t = lanes.xToTime(x);
  const fault = lanes.findFault(x, y);
  if (fault) return { lines: [fault.title, `for ${formatDuration(Math.min(run.end, fault.end) - fault.start)}`] };
  const rounds = lanes.findVisibleRounds();
  const event = describeNearestEvent(lane, t, rounds.length <= MAX_DETAILED_ROUNDS ? rounds : []);
  const message = rounds.length <= MAX_DETAILED_ROUNDS ? describeNearestMessage(x, y, rounds) : null;
  if (message || event) return message ?? event;
  const isAtTime = (/** @type {Band | Round} */ { start, end }) => start <= t && t <= end;
  const bands = run.bands.filter((band) => band.lane === lane && isAtTime(band));
  const lines = bands.flatMap(({ text, start, end }) => [text, `for ${formatDuration(Math.min(run.end, end) - start)}`]);
  if (bands.length) return { lines: [run.lanes[lane] ?? "", ...lines] };
  const round = rounds.find(isAtTime);
  if (!round || data.isCustom) return null;
  const summary = `${countText(round.count ?? 0, "message")}, ${formatDuration(round.end - round.start)}`;
  return { round, lines: [`Round ${round.number}`, summary] };
}

/**
 * @param {number} x
 * @param {number} y
 * @param {Round[]} exchanges
 */
function describeNearestMessage(x, y, exchanges) {
  if (!data.isCustom || lanes.hiddenGroups.has("messages")) return null;
  let nearest = null;
  let smallestDistance = 6; // pixels
  for (const round of exchanges) {
    for (const arrow of round.arrows.filter(({ kind }) => kind === "message")) {
      const [[x1, y1], [x2, y2]] = lanes.findEnds(arrow, round.start);
      const share = (y - y1) / (y2 - y1);
      const distance = Math.abs(x1 + (x2 - x1) * share - x) + (1 - share); // of two arrows on one line, the shorter one wins
      if (share < 0.05 || share > 0.95 || distance >= smallestDistance) continue;
      smallestDistance = distance;
      nearest = { round, arrow, lines: describeMessage(arrow, round) };
    }
  }
  return nearest;
}

/**
 * @param {number} lane
 * @param {number} t
 * @param {Round[]} rounds
 */
function describeNearestEvent(lane, t, rounds) {
  let nearest = null;
  let smallestDistance = (8 * (lanes.to - lanes.from)) / lanes.width; // eight pixels
  for (const round of rounds) {
    for (const { t: offset, lane: eventLane, kind, text } of round.events) {
      const distance = Math.abs(round.start + offset - t);
      if (eventLane !== lane || distance >= smallestDistance) continue;
      smallestDistance = distance;
      const when = `${kind}, ${formatDuration(offset)} after its ballot`;
      nearest = { round, lines: [`${run.lanes[lane]}, round ${round.number}`, text, when] };
      if (data.isCustom) nearest.lines = [run.lanes[lane], text, formatClock(round.start + offset)];
    }
  }
  for (const event of run.events) {
    const distance = Math.abs(event.t - t);
    if (event.lane !== lane || distance >= smallestDistance) continue;
    smallestDistance = distance;
    nearest = { lines: [run.lanes[lane], event.text, formatClock(event.t)] };
  }
  return nearest;
}

/** @param {PointerEvent} event */
function onPointerMove(event) {
  if (drag) {
    const pixels = drag.x - event.offsetX;
    const offset = (pixels / lanes.plotWidth) * (drag.to - drag.from);
    drag.hasMoved ||= Math.abs(pixels) > 4;
    if (drag.hasMoved) lanes.showRange(drag.from + offset, drag.to + offset);
    return;
  }
  const target = event.offsetX > LEFT_MARGIN ? describeAt(event.offsetX, event.offsetY) : null;
  if (target) tooltip.show(target.lines, event.clientX, event.clientY);
  else tooltip.hide();
}

/** @param {PointerEvent} event */
function onPointerUp(event) {
  const isClick = drag && !drag.hasMoved;
  drag = null;
  const target = isClick ? describeAt(event.offsetX, event.offsetY) : null;
  if (target?.round && target.arrow) explainPeerMessage(target.arrow, target.round);
  else if (target?.round) explainRound(target.round);
}

/** @param {WheelEvent} event */
function onWheel(event) {
  event.preventDefault();
  const isHorizontal = event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY);
  if (isHorizontal) lanes.pan(Math.sign(event.deltaX || event.deltaY) * 0.1);
  else lanes.zoom(Math.exp(clamp(event.deltaY / 300, -1, 1)), event.offsetX);
}

/** @param {HTMLInputElement} input */
function jumpToTypedRound(input) {
  const round = run.findFileRound(Number(input.value));
  if (round) {
    explainRound(round);
    return;
  }
  let problem = "There are no rounds.";
  if (data.isCustom) {
    problem = "This page does not have that round of the file.";
  } else if (run.rounds.length) {
    problem = `No such round. This page has rounds ${run.rounds[0].number} to ${run.rounds.at(-1)?.number}.`;
  }
  input.setCustomValidity(problem);
  input.reportValidity();
}

/**
 * @param {string} group
 * @param {HTMLElement} button
 */
function toggleGroup(group, button) {
  const wasHidden = lanes.hiddenGroups.delete(group);
  if (!wasHidden) lanes.hiddenGroups.add(group);
  button.setAttribute("aria-pressed", String(wasHidden));
  player.requestFrame();
}

export function setUpLanesInput() {
  lanes.canvas.addEventListener("pointerdown", (event) => {
    drag = { x: event.offsetX, from: lanes.from, to: lanes.to, hasMoved: false };
    lanes.canvas.setPointerCapture(event.pointerId);
  });
  lanes.canvas.addEventListener("pointermove", onPointerMove);
  lanes.canvas.addEventListener("pointerup", onPointerUp);
  lanes.canvas.addEventListener("pointerleave", () => tooltip.hide());
  lanes.canvas.addEventListener("wheel", onWheel, { passive: false });
  $("in").onclick = () => lanes.zoom(0.4);
  $("out").onclick = () => lanes.zoom(2.5);
  $("fit").onclick = () => lanes.showRange(0, run.end);
  const roundInput = findElement("number", HTMLInputElement);
  roundInput.oninput = () => roundInput.setCustomValidity("");
  $("jump").onsubmit = (event) => {
    event.preventDefault();
    jumpToTypedRound(roundInput);
  };
  for (const group of Object.keys(FILTER_GROUPS)) {
    $("groups").append(createButton(group, (button) => toggleGroup(group, button), { "aria-pressed": "true" }));
  }
  player.jumped.listen((scene) => {
    if (player.view === "lanes") lanes.showScene(scene);
  });
}
