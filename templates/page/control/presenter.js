// Lets guests follow what the presenter looks at.

import { run } from "../model/run.js";
import { player } from "./player.js";
import { server } from "./server.js";
import { welcome } from "./welcome.js";

/**
 * @typedef {object} SharedView
 * @property {number} tab
 * @property {string} kind of the scene
 * @property {number} start of the scene
 * @property {number} ms
 * @property {boolean} playing
 * @property {number} speed
 * @property {string} view
 */

const FOLLOWER_DELAY_MS = 800; // a guest waits this long after a scene, so that the presenter's choice of the next comes first
const ANNOUNCE_DELAY_MS = 150;

export const presenter = {
  isSharing: false, // this tab is the presenter's, and there may be guests
  isFollowed: false, // this tab is a guest's, and follows
  tab: Math.random(),
  /** @type {SharedView | null} */
  view: null,
  isAnnouncing: false,

  /** Send the current view to the guests. If the presenter has several tabs, the one that was used last is followed. */
  announce() {
    const leads = !this.view || this.view.tab === this.tab || navigator.userActivation?.isActive;
    if (!this.isSharing || !leads || this.isAnnouncing || welcome.isShown) return;
    this.isAnnouncing = true;
    setTimeout(() => {
      this.isAnnouncing = false;
      const { scene, ms, playing, speed, view } = player;
      if (scene) server.post("view", { tab: this.tab, kind: scene.kind, start: scene.start, ms, playing, speed, view });
    }, ANNOUNCE_DELAY_MS);
  },

  /** @param {SharedView} view */
  setView(view) {
    const isOld = !this.view && view.playing; // sent before this page was opened, and the presenter has played on since
    this.view = view;
    if (this.isFollowed) welcome.end();
    if (!isOld) this.apply();
  },

  apply() {
    const { view } = this;
    player.endDelayMs = this.isFollowed && view ? FOLLOWER_DELAY_MS : 0;
    if (!this.isFollowed || !view || !run.scenes.length) return;
    const scene = run.findScene(view);
    if (scene !== player.scene || !view.playing || Math.abs(view.ms - player.ms) > 500) player.show(scene, view.ms);
    player.setView(view.view);
    player.setSpeed(view.speed);
    player.setPlaying(view.playing);
  },

  /** @param {boolean} isFollowed */
  follow(isFollowed) {
    this.isFollowed = isFollowed;
    this.apply();
    player.requestFrame();
  },
};

/** Call this when viewers choose what to look at: they leave the quiet start, and no longer follow the presenter. */
export function takeControl() {
  welcome.end();
  if (presenter.isFollowed) presenter.follow(false);
}
