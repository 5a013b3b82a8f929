// The keys that work everywhere on the page. The legend lists them.

import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { goForward } from "./caption.js";
import { closeDetail } from "./detail.js";
import { $, closestTo } from "./dom.js";
import { openGuide } from "./header.js";
import { lanes } from "./lanes.js";
import { menu, tooltip } from "./popups.js";

const PAN_SHARE = 0.15;

/**
 * Return what a key does to the player, if anything.
 * @param {KeyboardEvent} event
 */
function findPlayerAction(event) {
  const isOnLanes = event.target === lanes.canvas;
  /** @type {Record<string, (() => void) | undefined>} */
  const actions = {
    " ": () => player.togglePlaying(),
    ArrowLeft: () => (isOnLanes ? lanes.pan(-PAN_SHARE) : player.step(-1)),
    ArrowRight: () => (isOnLanes ? lanes.pan(PAN_SHARE) : player.step(1)),
    PageDown: goForward,
    PageUp: () => player.goToStage(-1),
    "+": () => lanes.zoom(0.5),
    "-": () => lanes.zoom(2),
    r: () => player.setView("ring"),
    l: () => player.setView("lanes"),
    v: () => player.nextViolation(),
    End: () => player.goLive(),
    Home: () => player.seek(0),
  };
  return actions[event.key];
}

/** @param {KeyboardEvent} event */
function onKeyDown(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || closestTo(event, "dialog")) return;
  if (event.key === "Escape") {
    if ($("menu").hidden) closeDetail();
    menu.close();
    tooltip.hide();
  }
  const isFromClicker = event.key === "PageDown" || event.key === "PageUp"; // it has to work wherever the focus was left
  if (closestTo(event, isFromClicker ? "#menu" : "input, select, #menu")) return;
  const action = findPlayerAction(event);
  if (action) {
    takeControl();
    action();
  } else if (event.key === "?") {
    openGuide();
  } else if (event.key === "w") {
    $("text").focus();
  } else {
    return;
  }
  event.preventDefault();
}

export function setUpKeyboard() {
  document.addEventListener("keydown", onKeyDown);
  // Space always pauses. It must not also press the button that was clicked last, which Firefox does when the key comes up.
  document.addEventListener("keyup", (event) => {
    if (event.key === " " && !closestTo(event, "input, select, dialog, #menu")) event.preventDefault();
  });
}
