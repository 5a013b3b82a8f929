// Heartbeats, and the election timers that they reset. Nodes do not log heartbeats, so they are computed from the configured
// interval. Who sends them, which links delay or lose them, and each follower's timeout come from the logged state.

import { data } from "./data.js";

/** @import { HeartbeatRoute } from "./data.js" */
/** @import { ClusterState } from "./states.js" */

/**
 * @typedef {object} Heartbeats
 * @property {{ from: number, to: number, progress: number, isLost: boolean }[]} inFlight
 * @property {Map<number, number>} timers the time that each follower has left of its election timeout
 */

const HEARTBEAT_PERIOD_MS = 1600; // on the screen
const TRAVEL_PERIODS = 0.5; // on a link without a delay
const MAX_TRAVEL_PERIODS = 8; // with a longer delay, the link would be full of heartbeats

/**
 * Return whether a fault drops a heartbeat. The answer looks random, and is the same in every frame.
 * @param {HeartbeatRoute} route
 * @param {number} beat
 */
function isLost({ from, to, loss }, beat) {
  const scattered = Math.abs(Math.sin(beat * 12.9898 + from * 78.233 + to * 37.719)) * 1000;
  return scattered % 1 < loss;
}

/**
 * Return the heartbeats at a time of the screen's clock, or null if the intervals of the nodes are unknown.
 * @param {ClusterState} state
 * @param {number} clockMs
 * @returns {Heartbeats | null}
 */
export function heartbeatsAt(state, clockMs) {
  const timing = data.live?.timing;
  if (!timing) return null;
  const now = clockMs / HEARTBEAT_PERIOD_MS; // heartbeat number n leaves at n
  const periodUs = timing.heartbeatMs * 1000;
  /** @type {Heartbeats} */
  const heartbeats = { inFlight: [], timers: new Map() };
  for (const route of state.heartbeats) {
    const { from, to } = route;
    const receiver = state.nodes[to];
    if (!receiver) continue;
    const isCut = route.loss >= 1;
    const delay = isCut ? 0 : route.delayMs / timing.heartbeatMs;
    const travel = Math.min(MAX_TRAVEL_PERIODS, TRAVEL_PERIODS + delay);
    const isUnheard = receiver.timer !== null; // its log says that no heartbeat came in this time
    let beat = Math.floor(now);
    for (; now - beat < travel; beat--) {
      heartbeats.inFlight.push({ from, to, progress: (now - beat) / travel, isLost: isUnheard || isLost(route, beat) });
    }
    if (receiver.process !== "running" || receiver.leader !== from || isCut || receiver.timeout === null) continue;
    const periodsPerTimeout = receiver.timeout / periodUs;
    while (isLost(route, beat) && now - beat - travel < periodsPerTimeout) beat--;
    const silence = state.held.includes(to) ? 0 : now - beat - travel;
    heartbeats.timers.set(to, Math.max(0, periodsPerTimeout - silence) * periodUs);
  }
  return heartbeats;
}
