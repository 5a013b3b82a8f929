// The state of the cluster at any time. Python computes it from the vote logs; this module only looks it up.

import { indexAfter } from "./numbers.js";

/** @import { Frame, NodeFrame, StateUpdate, Terms, Timer } from "./data.js" */

/**
 * A node, with the last round of its log, and the time that is left of its election timeout if its log tells that.
 * @typedef {NodeFrame & { last: number | null, timer: number | null }} NodeState
 */
/** @typedef {Omit<Frame, "nodes"> & { nodes: Record<number, NodeState>, decided: number }} ClusterState */

const DECIDED = -1; // in place of a node: the last round that is known to be decided
const MAX_POINTS = 100000; // a page that stays open for days forgets the older half
/** @type {NodeFrame} */
const UNKNOWN_NODE = {
  process: "unknown",
  hasFinished: false,
  role: null,
  isPreCandidate: false,
  term: null,
  leader: null,
  votedFor: null,
  timeout: null,
  timerStart: null,
  terms: [],
  followers: null,
  fault: "",
};
/** @type {Frame} */
const UNKNOWN_FRAME = {
  nodes: {},
  members: [],
  voters: [],
  leaders: [],
  held: [],
  decidedTerms: [],
  links: {},
  faults: [],
  sides: [],
  heartbeats: [],
  hasMajority: null,
  canDecide: false,
  isDown: false,
  summary: "",
  caption: "",
  headline: "",
  namedRounds: [],
  outlook: "",
};

/**
 * A value that changes over time.
 * @template Value
 */
class TimeSeries {
  /** @type {{ start: number, value: Value }[]} */
  points = [];

  /**
   * @param {number} start
   * @param {Value} value
   */
  add(start, value) {
    this.dropFrom(start);
    this.points.push({ start, value });
    if (this.points.length > MAX_POINTS) this.points.splice(0, MAX_POINTS / 2);
  }

  /** @param {number} t */
  dropFrom(t) {
    this.points.length = indexAfter(this.points, t - 1);
  }

  /**
   * @param {number} t
   * @returns {Value | undefined}
   */
  at(t) {
    return this.points[indexAfter(this.points, t) - 1]?.value;
  }
}

/**
 * Return the series of a node, which is created if there is none.
 * @template Value
 * @param {Map<number, TimeSeries<Value>>} byNode
 * @param {number} node
 */
function seriesOf(byNode, node) {
  const series = byNode.get(node) ?? new TimeSeries();
  byNode.set(node, series);
  return series;
}

/**
 * Return the term of a round in a log.
 * @param {Terms} terms
 * @param {number} round
 */
export function termAt(terms, round) {
  return terms.findLast(({ firstRound }) => firstRound <= round)?.term ?? null;
}

/**
 * Return a leader's next and match index for a follower, or null if they are unknown. The leader logs them only for the
 * followers that do not keep up. The others have been sent the whole log, and have confirmed the decided rounds that they have.
 * @param {number | null} leaderId
 * @param {number} followerId
 * @param {ClusterState} state
 */
export function indexesOf(leaderId, followerId, state) {
  const leader = leaderId === null ? undefined : state.nodes[leaderId];
  if (!leader?.followers || leader.last === null || leaderId === followerId) return null;
  const logged = leader.followers[followerId];
  if (logged) return { next: logged.next ?? leader.last + 1, match: logged.match };
  const { last } = state.nodes[followerId];
  return last === null ? null : { next: leader.last + 1, match: Math.min(last, state.decided) };
}

export const states = {
  /** @type {TimeSeries<Frame>} */
  frames: new TimeSeries(),
  /** @type {Map<number, TimeSeries<number>>} */
  progress: new Map(),
  /** @type {Map<number, TimeSeries<Timer>>} */
  timers: new Map(),
  /** @type {number[]} */
  defaultMembers: [],

  /**
   * Add an update, which replaces everything from `since` on.
   * @param {StateUpdate} update
   */
  add({ since, frames, progress, timers }) {
    for (const series of [this.frames, ...this.progress.values(), ...this.timers.values()]) series.dropFrom(since);
    for (const { t, frame } of frames) this.frames.add(t, frame);
    for (const { t, node, round } of progress) seriesOf(this.progress, node).add(t, round);
    for (const timer of timers) seriesOf(this.timers, timer.node).add(timer.start, timer);
  },

  /**
   * @param {number} t
   * @returns {ClusterState}
   */
  at(t) {
    const frame = this.frames.at(Math.max(0, t)) ?? UNKNOWN_FRAME;
    const members = frame.members.length ? frame.members : this.defaultMembers;
    /** @type {Record<number, NodeState>} */
    const nodes = {};
    for (const id of members) {
      const node = frame.nodes[id] ?? UNKNOWN_NODE;
      const timer = node.process === "running" && !frame.held.includes(id) ? this.timeLeft(id, node, t) : null;
      nodes[id] = { ...node, last: this.roundAt(id, t), timer };
    }
    return { ...frame, members, nodes, decided: this.roundAt(DECIDED, t) ?? 0 };
  },

  /**
   * @param {number} node
   * @param {number} t
   */
  roundAt(node, t) {
    const round = this.progress.get(node)?.at(Math.max(0, t)) ?? -1;
    return round < 0 ? null : round;
  },

  /**
   * Return the time until a node's election timer runs out, or null while it hears its leader or its log does not tell.
   * @param {number} id
   * @param {NodeFrame} node
   * @param {number} t
   */
  timeLeft(id, { timeout, timerStart }, t) {
    const silence = this.timers.get(id)?.at(t);
    if (silence && t < silence.end) return Math.max(0, silence.start + silence.timeout - t);
    if (timeout === null || timerStart === null || t > timerStart + timeout) return null;
    return timerStart + timeout - t;
  },

  /**
   * Return the time that a full circle around a node stands for. It is the same for all, so the shortest arc ends first.
   * @param {ClusterState & { t: number }} state
   */
  longestTimeout({ members, nodes, t }) {
    return Math.max(1, ...members.map((id) => nodes[id].timeout ?? this.timers.get(id)?.at(t)?.timeout ?? 0));
  },
};
