// The list beside the ring of custom nodes: what has happened in the exchange so far.

import { player } from "../control/player.js";
import { takeControl } from "../control/presenter.js";
import { describeArrow } from "../model/captions.js";
import { listExchangeArrows, seesPeerMessages } from "../model/exchanges.js";
import { run } from "../model/run.js";
import { nameSubject } from "../model/words.js";
import { explainPeerMessage } from "./detail.js";
import { $, createButton, createElement, moveFocusByKey } from "./dom.js";
import { classOfLabel } from "./icons.js";

/** @import { Arrow, Hold, Scene } from "../model/data.js" */

/** @typedef {Arrow | Hold} ExchangeStep */

const MAX_EARLIER_LINES = 40;

/**
 * Return the lines that were printed before a scene. They stay in the list if it has no messages.
 * @param {Scene} scene
 */
function listEarlierLines(scene) {
  if (seesPeerMessages()) return [];
  const earlier = run.rounds.filter((exchange) => exchange !== scene && exchange.start <= scene.start);
  return earlier.slice(-MAX_EARLIER_LINES).flatMap(listExchangeArrows).slice(-MAX_EARLIER_LINES);
}

/**
 * @param {ExchangeStep} step
 * @param {Scene} scene
 */
function createStepItem(step, scene) {
  if ("node" in step)
    return createElement("li", `${nameSubject([step.node])} enters the critical section`, { class: "enters" });
  if (step.kind === "printed")
    return createElement("li", [createElement("strong", nameSubject([step.from])), ` ${step.content}`], { class: "printed" });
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
  drawnStart: -1,

  /** The list is one stop for Tab, like that of the file. */
  setUp() {
    new ResizeObserver(() => this.element.scrollTo(0, this.element.scrollHeight)).observe(this.element);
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
    if (scene.start === this.drawnStart && steps.length === this.drawn.length && steps.at(-1) === this.drawn.at(-1)) return;
    this.drawn = steps;
    this.drawnStart = scene.start;
    if (this.element.matches(":focus-within")) this.element.focus();
    this.element.replaceChildren(...[...listEarlierLines(scene), ...steps].map((step) => createStepItem(step, scene)));
    this.element.scrollTop = this.element.scrollHeight;
  },
};
