// What a live page leaves out, since slow motion takes longer than the events that it shows.

import { animationOf } from "./animation.js";
import { run } from "./run.js";

/** @import { Scene } from "./data.js" */

const CHANGES = ["down", "paused", "up", "fault", "heal"]; // of a process or a fault
const MIN_CHANGE_MS = 500; // a change stays on the screen this long, even if the next one is waiting
const MIN_WIN_MS = 1000; // the same for the winner of an election
const MAX_CHANGE_AGE_US = 1.5e6; // a change that is this much older than the newest one gets no scene of its own
const MAX_MOMENT_AGE_US = 10e6; // the same for any moment

/** @param {Scene} scene */
function isFailedPreVote({ kind, arrows }) {
  return kind === "tie" && arrows.length > 0 && arrows.every(({ isPreVote }) => isPreVote);
}

/**
 * Return whether a scene is a moment that is still played, although later ones may be waiting.
 * @param {Scene} scene
 */
export function isImportantMoment(scene) {
  const age = (run.moments.at(-1)?.start ?? 0) - scene.end;
  return scene.kind !== "round" && age <= (isFailedPreVote(scene) ? 0 : MAX_MOMENT_AGE_US);
}

/**
 * Return the scene that cannot wait for the end of the current one, which has been played for `ms`.
 * A change of a process or a fault interrupts everything, and any other moment interrupts a failed PreVote.
 * @param {Scene} current
 * @param {number} ms
 * @param {Scene[]} waiting
 * @param {boolean} awaitsElection then a heal waits for its turn
 */
export function findUrgentScene(current, ms, waiting, awaitsElection) {
  if (CHANGES.includes(current.kind) && ms < MIN_CHANGE_MS) return undefined;
  const changes = waiting.filter(({ kind }) => CHANGES.includes(kind) && !(awaitsElection && kind === "heal"));
  const newest = changes.at(-1);
  if (newest) return changes.find(({ start }) => newest.start - start <= MAX_CHANGE_AGE_US);
  return isFailedPreVote(current) ? waiting.find((scene) => isImportantMoment(scene) && !isFailedPreVote(scene)) : undefined;
}

/**
 * Return the newest election before `target` whose winner has not been on the screen long enough, if there is one.
 * A node that hangs before it dies is reported as down only after its successor is elected, which must not go unseen.
 * @param {Scene} target
 * @param {Scene[]} scenes the current one, and those that wait
 * @param {number} ms the position in the current one
 * @param {number} speed
 */
export function findUnseenWin(target, scenes, ms, speed) {
  const election = scenes.findLast(({ kind, start }) => kind === "election" && start < target.start);
  if (!election) return undefined;
  const { decidedAt } = animationOf(election);
  const isSeen = election === scenes[0] && ms >= decidedAt + MIN_WIN_MS * speed;
  return isSeen || decidedAt === Infinity ? undefined : election;
}
