// The quiet start of a live page: it shows the present, and plays no rounds until the viewer acts or something happens.

import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { player } from "./player.js";

const SEEN_KEY = "votesync-welcomed";

export const welcome = {
  isShown: false,

  /** Begin quietly, unless this tab has been past the start and is only loaded again. */
  begin() {
    if (!data.live || data.isCustom || sessionStorage.getItem(SEEN_KEY)) return;
    this.isShown = true;
    player.roundFilter = () => false;
  },

  end() {
    if (!this.isShown) return;
    this.isShown = false;
    sessionStorage.setItem(SEEN_KEY, "yes");
    player.roundFilter = null;
    player.changed.emit();
    player.requestFrame();
  },

  /**
   * End the quiet start if there is something to see, such as a node that was killed in a terminal. The logs of the time before
   * the page was opened may still be arriving; that past is not played.
   */
  refresh() {
    if (!this.isShown || !data.live) return;
    const openedAt = (data.live.openedAt - run.began) * 1e6;
    if (run.violations.length || run.moments.some(({ start }) => start > openedAt)) this.end();
    else if (player.playing) player.start();
  },
};
