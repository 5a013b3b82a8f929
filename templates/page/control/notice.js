// A text that takes the place of the caption for a few seconds, such as the reason why an action was refused.

import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { player } from "./player.js";

/** @import { Picture } from "./player.js" */

const DURATION_MS = 5000;
const REFUSAL_MS = 8000;

export const notice = {
  text: "",
  timer: 0,
  isRefusal: false,
  lastMoment: -1, // the start of the newest one when the notice appeared
  summary: "", // of the state of the cluster, if the notice is true only as long as that lasts

  /**
   * @param {string} text
   * @param {number} [durationMs]
   */
  show(text, durationMs = DURATION_MS) {
    clearTimeout(this.timer);
    this.text = text;
    this.lastMoment = run.moments.at(-1)?.start ?? -1;
    this.summary = "";
    this.isRefusal = false;
    this.timer = setTimeout(() => this.hide(), durationMs);
    player.requestFrame();
  },

  /**
   * Show a text about the cluster as it is now. The page goes to the present if it shows something else.
   * @param {string} text
   * @param {number} [durationMs]
   */
  showAboutPresent(text, durationMs = DURATION_MS) {
    const { summary } = run.presentState();
    if (player.picture?.snapshot.summary !== summary) player.goLive();
    this.show(text, durationMs);
    this.summary = summary;
  },

  /**
   * Say why a click has had no effect. That stays true, whatever the page plays meanwhile.
   * @param {string} reason
   */
  showRefusal(reason) {
    this.show(`That did not work. ${reason}`, REFUSAL_MS);
    this.isRefusal = true;
  },

  hide() {
    this.text = "";
    player.requestFrame();
  },

  /**
   * Remove the notice if the picture shows a later event, or another state than the one that it is about.
   * @param {Picture} picture
   */
  expire({ scene, snapshot }) {
    if (!this.text || this.isRefusal) return;
    const isLaterMoment = data.live && scene.kind !== "round" && scene.start > this.lastMoment;
    if (isLaterMoment || (this.summary && snapshot.summary !== this.summary)) this.hide();
  },
};
