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

export const messages = {
  /** @type {PageMessage[]} */
  all: [],
  /**
   * This tab's messages whose outcome it has not shown yet, by id.
   * @type {Map<string, AwaitedEffect | null>}
   */
  own: new Map(),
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
  /**
   * The ids of this tab's messages that were not confirmed, until their outcome is closed.
   * @type {Set<string>}
   */
  unconfirmedIds: new Set(),

  /** The messages whose outcome this tab shows. Other viewers do not see it. */
  get unconfirmed() {
    return this.all.filter(({ id }) => this.unconfirmedIds.has(id));
  },

  /** @param {string} id */
  dismiss(id) {
    this.unconfirmedIds.delete(id);
    player.requestFrame();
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
    for (const { id, state, round, text } of all) {
      if (state === "waiting" || !this.own.has(id)) continue;
      player.stopAwaiting(this.own.get(id) ?? null);
      this.own.delete(id);
      if (state !== "written") this.unconfirmedIds.add(id);
      else if (round) this.showWritten(round, text);
      else notice.show(`“${text}” is written.`, 8000);
    }
    player.requestFrame();
  },

  /**
   * Highlight a message that this tab has sent, and play its round.
   * @param {number} round
   * @param {string} text
   */
  showWritten(round, text) {
    if (data.isCustom) return; // what such a node calls a round is not known to the page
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
