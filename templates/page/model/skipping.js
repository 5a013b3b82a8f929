// What a live page leaves out, since slow motion takes longer than the events that it shows.

import { run } from "./run.js";

/** @import { Scene } from "./data.js" */

const FAILURES = ["down", "paused", "fault"];
const RECOVERIES = ["up", "heal"];
const MIN_FAILURE_MS = 500; // a failure stays on the screen this long, even if the next one is waiting
const MAX_FAILURE_AGE_US = 1.5e6; // a failure that is this much older than the newest one gets no scene of its own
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
 * A failure interrupts everything, a recovery interrupts a round, and any other moment interrupts a failed PreVote.
 * @param {Scene} current
 * @param {number} ms
 * @param {Scene[]} waiting
 */
export function findUrgentScene(current, ms, waiting) {
  if (FAILURES.includes(current.kind) && ms < MIN_FAILURE_MS) return undefined;
  const failures = waiting.filter(({ kind }) => FAILURES.includes(kind));
  const newest = failures.at(-1);
  if (newest) return failures.find(({ start }) => newest.start - start <= MAX_FAILURE_AGE_US);
  const next = waiting.find((scene) => isImportantMoment(scene) && !isFailedPreVote(scene));
  const interruptsRound = current.kind === "round" && waiting.some(({ kind }) => RECOVERIES.includes(kind));
  return interruptsRound || isFailedPreVote(current) ? next : undefined;
}
