// A text that takes the place of the caption for a few seconds, such as the reason why an action was refused.

import { run } from "../model/run.js";
import { player } from "./player.js";

/** @import { Picture } from "./player.js" */

export const notice = {
  text: "",
  timer: 0,
  /**
   * What the picture showed when the notice appeared, if the notice is only true as long as that lasts.
   * @type {{ summary: string, moment: number | undefined } | null}
   */
  shownWith: null,

  /**
   * @param {string} text
   * @param {number} [durationMs]
   */
  show(text, durationMs = 5000) {
    clearTimeout(this.timer);
    this.text = text;
    this.shownWith = null;
    this.timer = setTimeout(() => this.hide(), durationMs);
    player.requestFrame();
  },

  /**
   * Show a text about the cluster as it is now. The page goes to the present if it shows something else.
   * @param {string} text
   * @param {number} [durationMs]
   */
  showAboutPresent(text, durationMs = 5000) {
    const { summary } = run.presentState();
    if (player.picture?.snapshot.summary !== summary) player.goLive();
    this.show(text, durationMs);
    this.shownWith = { summary, moment: run.moments.at(-1)?.start };
  },

  hide() {
    this.text = "";
    this.shownWith = null;
    player.requestFrame();
  },

  /**
   * Remove a notice about the cluster if the picture has another leader, or shows a later event.
   * @param {Picture} picture
   */
  expire({ scene, snapshot }) {
    if (!this.shownWith) return;
    const isLaterMoment = scene.kind !== "round" && scene.start > (this.shownWith.moment ?? -1);
    if (isLaterMoment || snapshot.summary !== this.shownWith.summary) this.hide();
  },
};
