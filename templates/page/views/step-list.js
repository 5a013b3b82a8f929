// The list beside the ring of custom nodes: what has happened in the exchange so far.

import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { describeArrow } from "../model/captions.js";
import { nameSubject } from "../model/words.js";
import { explainPeerMessage } from "./detail.js";
import { $, createButton, createElement, moveFocusByKey } from "./dom.js";
import { classOfLabel } from "./icons.js";

/** @import { Timed } from "../model/animation.js" */
/** @import { Arrow, Hold, Scene } from "../model/data.js" */

/** @typedef {Timed<Arrow> | Timed<Hold>} ExchangeStep */

/**
 * @param {ExchangeStep} step
 * @param {Scene} scene
 */
function createStepItem(step, scene) {
  if ("node" in step)
    return createElement("li", `${nameSubject([step.node])} enters the critical section`, { class: "enters" });
  if (step.kind !== "message") return createElement("li", describeArrow(step));
  const content = [
    createElement("span", `${step.from} → ${step.to}`),
    createElement("b", step.label, { class: classOfLabel(step.label) }),
    createElement("i", step.fateText || step.content),
  ];
  return createElement("li", [createButton(content, () => explainPeerMessage(step, scene), { tabindex: -1 })]);
}

export const stepList = {
  element: $("steps"),
  /** @type {ExchangeStep[]} */
  drawn: [],

  /** The list is one stop for Tab, like that of the file. */
  setUp() {
    this.element.addEventListener("keydown", (event) => {
      moveFocusByKey(event, [...this.element.querySelectorAll("button")]);
      if (!event.defaultPrevented) return;
      takeControl();
      player.setPlaying(false);
      document.activeElement?.scrollIntoView({ block: "nearest" });
    });
  },

  /**
   * @param {Scene} scene
   * @param {ExchangeStep[]} steps
   */
  draw(scene, steps) {
    if (steps.length === this.drawn.length && steps.at(-1) === this.drawn.at(-1)) return;
    this.drawn = steps;
    if (this.element.matches(":focus-within")) this.element.focus();
    this.element.replaceChildren(...steps.map((step) => createStepItem(step, scene)));
    this.element.scrollTop = this.element.scrollHeight;
  },
};
