// Requests to `votesync live`. The page of a recorded run makes none.

import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { notice } from "./notice.js";
import { player } from "./player.js";
import { welcome } from "./welcome.js";

const NO_EFFECT_MS = 4000; // if an action has changed nothing after this time, the server's reply is shown as the caption

export const server = {
  /**
   * A presenter has the key, and may act on the cluster. The role is unknown until the server has answered, and after its end.
   * @type {"presenter" | "guest" | "unknown"}
   */
  role: "unknown",
  key: "",
  guestsMayWrite: false,
  connectionProblem: "", // between this page and the server
  problem: "", // between the server and the cluster

  get isPresenter() {
    return this.role === "presenter";
  },

  get mayDisturbLinks() {
    return this.isPresenter && Boolean(data.live?.offersFaults);
  },

  /** Take the key from the address, and ask the server what this tab may do. Return its reply, or null. */
  async greet() {
    const key = new URLSearchParams(location.hash.slice(1)).get("key");
    if (key) {
      sessionStorage.setItem("votesync-key", key);
      history.replaceState(null, "", location.pathname); // a projector shows the address
    }
    this.key = sessionStorage.getItem("votesync-key") ?? "";
    const reply = await this.post("hello", {});
    this.role = reply?.can ? "presenter" : "guest";
    return reply;
  },

  /**
   * Return the server's reply. If the request fails, show the reason and return null.
   * @param {string} path
   * @param {object} body
   * @returns {Promise<any>}
   */
  async post(path, body) {
    try {
      const response = await fetch(path, {
        method: "POST",
        headers: { "Content-Type": "application/json", "X-Votesync-Key": this.key },
        body: JSON.stringify(body),
      });
      const reply = await response.json();
      if (response.ok) return reply;
      notice.showRefusal(reply.text);
    } catch {
      notice.showRefusal("The server does not answer. Is `votesync live` still running?");
    }
    return null;
  },

  /**
   * @param {string} command
   * @param {(string | number)[]} [args]
   */
  async runAction(command, args = []) {
    notice.hide();
    welcome.end();
    const awaited = player.awaitEffect();
    player.awaitsElectionAfter = command === "split-vote" ? awaited.after : Infinity;
    const reply = await this.post("act", { verb: command, words: args.map(String) });
    if (!reply) {
      player.stopAwaiting(awaited);
      player.awaitsElectionAfter = Infinity;
      return;
    }
    // The reply describes the cluster as it is now, so it must not stand beside a picture of the past.
    setTimeout(() => {
      if (player.stopAwaiting(awaited) && player.shownTime >= run.end) notice.showAboutPresent(reply.text);
    }, NO_EFFECT_MS);
  },
};
