// The run: its rounds, and what happened between them. A scene is anything that the player can show: a round or a moment.

import { data, Moment } from "./data.js";
import { indexAfter } from "./numbers.js";
import { states } from "./states.js";

/** @import { Band, FaultPeriod, LoggedEvent, Repair, Round, Scene, StateUpdate, Update } from "./data.js" */

const MAX_ROUNDS = 20000; // a page that stays open for days drops every second round of the older half
// The only scene of running custom nodes that have done nothing lately, as in a deadlock.
const QUIET = new Moment([0, 0, "quiet", [], 0, "", []]);

export const run = {
  /** @type {number[]} */
  nodeIds: [],
  /** @type {string[]} */
  lanes: [],
  began: 0, // in Unix seconds
  /** @type {Round[]} */
  rounds: [],
  /** @type {Moment[]} */
  moments: [],
  /** @type {LoggedEvent[]} */
  events: [],
  /** @type {Band[]} */
  bands: [],
  /** @type {FaultPeriod[]} */
  faults: [],
  /** @type {Repair[]} */
  repairs: [],
  /** @type {Moment[]} */
  violations: [],
  /** @type {Scene[]} */
  scenes: [],
  end: 1,

  /** @param {Update} update */
  update(update) {
    if (update.axis) {
      Object.assign(this, update.axis);
      states.defaultMembers = this.nodeIds;
    }
    if (update.states) {
      states.add(update.states);
      this.addMoments(update.states);
    }
    for (const round of update.rounds) this.addRound(round);
    if (this.rounds.length > MAX_ROUNDS) {
      this.rounds = this.rounds.filter((_, index) => index > MAX_ROUNDS / 2 || index % 2 === 1);
    }
    if (update.between) {
      Object.assign(this, update.between);
    }
    this.violations = update.violations ?? this.violations;
    this.scenes = [...this.rounds, ...this.moments, ...this.violations].sort((a, b) => a.start - b.start);
    if (data.live && data.isCustom && !this.scenes.length && states.at(0).members.length) this.scenes = [QUIET];
    this.end = Math.max(this.end, update.end);
  },

  /**
   * Replace the moments from `since` on. The first of the new ones may have begun earlier.
   * @param {StateUpdate} update
   */
  addMoments({ since, moments }) {
    const replaced = this.moments.splice(indexAfter(this.moments, Math.min(since, moments[0]?.start ?? since) - 1));
    for (const moment of moments) this.moments.push(replaced.find(({ key }) => key === moment.key) ?? moment);
  },

  /** @param {Round} round */
  addRound(round) {
    // An older round has got more events, was sent again after the connection was lost, or was fetched for a message.
    const index = this.rounds.findLastIndex(({ number }) => number <= round.number);
    const known = this.rounds[index];
    if (known?.number !== round.number) {
      this.rounds.splice(index + 1, 0, round);
      return;
    }
    if (known.lines.length > round.lines.length) round.lines = known.lines;
    if (round.events.length >= known.events.length) this.rounds[index] = round;
    else known.lines = round.lines;
  },

  /** @param {number} number */
  findRound(number) {
    return this.rounds.find((round) => round.number === number);
  },

  /**
   * Return the scene that shows a round of the file.
   * @param {number} number
   */
  findFileRound(number) {
    if (!data.isCustom) return this.findRound(number);
    return this.rounds.find(({ lines }) => lines.some(({ fileRound }) => fileRound === number));
  },

  /**
   * Find a scene again after an update. Its kind may have changed, for instance from a tie to an election.
   * @param {{ kind: string, start: number, number?: number }} scene
   */
  findScene({ kind, start, number }) {
    const round = number === undefined ? undefined : this.findRound(number);
    if (round) return round;
    const candidates = this.scenes.filter((scene) => scene.start === start);
    return candidates.find((scene) => scene.kind === kind) ?? candidates[0] ?? this.sceneAt(start);
  },

  /**
   * Return the last time at which a scene is still the newest thing that has happened.
   * @param {Scene} scene
   */
  lastTimeOf(scene) {
    return (this.moments[indexAfter(this.moments, scene.start)]?.start ?? Infinity) - 1;
  },

  /** @param {number} t */
  sceneAt(t) {
    return this.scenes[Math.max(0, indexAfter(this.scenes, t) - 1)];
  },

  /** Return the newest state of the cluster that the page knows. */
  presentState() {
    return states.at(this.end);
  },
};
