// Messages that are typed on the page, from their sending to their outcome.

import { data } from "../model/data.js";
import { run } from "../model/run.js";
import { player } from "./player.js";
import { presenter } from "./presenter.js";
import { server } from "./server.js";
import { welcome } from "./welcome.js";

/** @import { AwaitedEffect, Picture } from "./player.js" */

/** @typedef {{ text: string, node: number | null }} Draft */
/** @typedef {Draft & { id: string, state: string, round: number | null, timestamp: number, reason: string }} PageMessage */

const STORAGE_KEY = "votesync-messages";

/** @returns {string[]} the ids that this tab had in `own` before it was reloaded */
function readOwnIds() {
  return data.live ? JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "[]") : [];
}

/**
 * Return the round that has written a message, once the page has it.
 * @param {PageMessage} message
 */
function findRoundOf({ round, timestamp }) {
  if (round && !data.isCustom) return run.findRound(round);
  return run.rounds.findLast(({ lines }) => lines.some((line) => line.timestamp === String(timestamp)));
}

export const messages = {
  /** @type {PageMessage[]} */
  all: [],
  /**
   * This tab's messages by id, until they are written or their outcome is closed. They outlast a reload.
   * @type {Map<string, AwaitedEffect | null>}
   */
  own: new Map(readOwnIds().map((id) => [id, null])),
  /**
   * The ids of the messages that this tab has seen waiting, until the list of the file has shown them.
   * @type {Set<string>}
   */
  seen: new Set(),
  /**
   * Those to which the server has not answered yet.
   * @type {Draft[]}
   */
  unsent: [],
  /**
   * The last message of this tab that was written.
   * @type {PageMessage | null}
   */
  lastWritten: null,

  /** The messages whose outcome this tab shows. Other viewers do not see it. */
  get unconfirmed() {
    return this.all.filter(({ id, reason }) => reason && this.own.has(id));
  },

  /** The messages that are in the file, but not yet in its list on the page, which plays the past first. */
  get unlisted() {
    return this.all.filter(({ id, state, reason }) => state === "written" && !reason && this.seen.has(id));
  },

  /** @param {string} id */
  dismiss(id) {
    this.own.delete(id);
    this.seen.delete(id);
    this.update(this.all);
  },

  /**
   * Drop the messages whose lines the list of the file has in this picture.
   * @param {Picture} picture
   */
  checkProgress({ scene, animation, ms }) {
    const listsAllLines = data.isCustom && scene.kind === "violation";
    for (const message of this.unlisted) {
      const round = findRoundOf(message);
      if (!round || round.number === player.wantedRound) continue;
      const isListed = round === scene ? ms >= animation.finishedAt : round.start <= scene.start;
      if (isListed || listsAllLines) this.dismiss(message.id);
    }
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
    for (const message of all) {
      const { id, state, reason } = message;
      if (state === "waiting" || this.own.has(id)) this.seen.add(id);
      if (state === "waiting" || !this.own.has(id)) continue;
      player.stopAwaiting(this.own.get(id) ?? null);
      this.own.set(id, null);
      if (state !== "written" || reason) continue;
      this.own.delete(id);
      this.showWritten(message);
    }
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify([...this.own.keys()]));
    player.requestFrame();
  },

  /**
   * Highlight a message that this tab has sent, and play its round.
   * @param {PageMessage} message
   */
  showWritten(message) {
    this.lastWritten = message;
    const isPresenterPaused = presenter.isFollowed && presenter.view && !presenter.view.playing;
    if (isPresenterPaused || data.isCustom) return; // what a custom node calls a round is not known to the page
    player.wantedRound = message.round;
    player.refresh();
  },
};
