// The buttons of the player, and its pace.

import { player } from "../control/player.js";
import { presenter } from "../control/presenter.js";
import { data } from "../model/data.js";
import { $, findElement, setText } from "./dom.js";
import { asViewerAction } from "./header.js";

/** @import { Picture } from "../control/player.js" */
/** @import { Round } from "../model/data.js" */

const speedSelect = findElement("speed", HTMLSelectElement);

export const footer = {
  /**
   * The last round that was shown, and how many rounds lie between it and the one before.
   * @type {Round | null}
   */
  countedRound: null,
  stride: 1,

  setUp() {
    $("play").onclick = asViewerAction(() => player.togglePlaying());
    $("back").onclick = asViewerAction(() => player.step(-1));
    $("next").onclick = asViewerAction(() => player.step(1));
    speedSelect.onchange = () => {
      presenter.follow(false);
      player.setSpeed(Number(speedSelect.value));
    };
    player.changed.listen(() => {
      setText($("play"), player.playing ? "❚❚" : "▶");
      if (presenter.isFollowed) speedSelect.value = String(player.speed);
    });
  },

  /**
   * Show how much slower than real time the scene is, and how many rounds were skipped before it.
   * @param {Picture} picture
   */
  draw({ scene, animation, isPresent }) {
    if (scene.kind === "round" && scene.number !== this.countedRound?.number) {
      this.stride = scene.number - (this.countedRound?.number ?? scene.number);
      this.countedRound = scene;
    }
    const parts = [];
    if (animation.slowdown > 1) parts.push(`${animation.slowdown.toLocaleString("en")}× slower`);
    if (player.playing && scene.kind === "round" && this.stride > 1) {
      parts.push(`1 ${data.isCustom ? "exchange" : "round"} in ${this.stride.toLocaleString("en")}`);
    }
    setText($("slow"), isPresent ? "" : parts.join(", "));
  },
};
