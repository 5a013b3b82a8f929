// Messages that are typed on the page, from their sending to their outcome.

import { data } from "../model/data.js";
import { notice } from "./notice.js";
import { player } from "./player.js";
import { presenter } from "./presenter.js";
import { server } from "./server.js";
import { welcome } from "./welcome.js";

/** @import { AwaitedEffect } from "./player.js" */

/** @typedef {{ text: string, node: number | null }} Draft */
/** @typedef {Draft & { id: string, state: string, round: number | null, reason: string }} PageMessage */

const STORAGE_KEY = "votesync-messages";

/** @returns {string[]} the ids that this tab had in `own` before it was reloaded */
function readOwnIds() {
  return data.live ? JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "[]") : [];
}

export const messages = {
  /** @type {PageMessage[]} */
  all: [],
  /**
   * This tab's messages by id, until they are shown as written or their outcome is closed. They outlast a reload.
   * @type {Map<string, AwaitedEffect | null>}
   */
  own: new Map(readOwnIds().map((id) => [id, null])),
  /**
   * Those to which the server has not answered yet.
   * @type {Draft[]}
   */
  unsent: [],
  /**
   * The last message of this tab that was written.
   * @type {{ round: number, text: string } | null}
   */
  lastWritten: null,

  /** The messages whose outcome this tab shows. Other viewers do not see it. */
  get unconfirmed() {
    return this.all.filter(({ id, reason }) => reason && this.own.has(id));
  },

  /** @param {string} id */
  dismiss(id) {
    this.own.delete(id);
    this.update(this.all);
  },

  /** @returns {Draft[]} */
  get waiting() {
    return [...this.all.filter(({ state }) => state === "waiting"), ...this.unsent];
  },

  /**
   * Send a message to a node, or to any node. Return whether the server has accepted it.
   * @param {string} text
   * @param {number | null} node
   * @param {boolean} [cutsOff]
   */
  async send(text, node, cutsOff = false) {
    welcome.end();
    const draft = { text, node, cutsOff };
    this.unsent.push(draft);
    player.requestFrame();
    const awaited = cutsOff ? player.awaitEffect() : null;
    const reply = await server.post("messages", draft);
    this.unsent = this.unsent.filter((other) => other !== draft);
    if (reply) this.own.set(reply.id, awaited);
    else player.stopAwaiting(awaited);
    this.update(this.all);
    return Boolean(reply);
  },

  /** @param {PageMessage[]} all */
  update(all) {
    this.all = all;
    for (const { id, state, round, text, reason } of all) {
      if (state === "waiting" || !this.own.has(id)) continue;
      player.stopAwaiting(this.own.get(id) ?? null);
      this.own.set(id, null);
      if (state !== "written" || reason) continue;
      this.own.delete(id);
      if (round && !data.isCustom) this.showWritten(round, text);
      else notice.show(`“${text}” is written.`, 8000); // what a custom node calls a round is not known to the page
    }
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify([...this.own.keys()]));
    player.requestFrame();
  },

  /**
   * Highlight a message that this tab has sent, and play its round.
   * @param {number} round
   * @param {string} text
   */
  showWritten(round, text) {
    this.lastWritten = { round, text };
    const isPresenterPaused = presenter.isFollowed && presenter.view && !presenter.view.playing;
    if (isPresenterPaused) {
      notice.show(`The message is written, in round ${round}.`);
      return;
    }
    player.wantedRound = round;
    player.refresh();
  },
};
