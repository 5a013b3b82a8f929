// The player: which scene is shown, and how far it has been played. It draws nothing itself; the views listen to it.

import { animationOf } from "../model/animation.js";
import { data } from "../model/data.js";
import { fillsLanes } from "../model/exchanges.js";
import { heartbeatsAt } from "../model/heartbeats.js";
import { clamp } from "../model/numbers.js";
import { run } from "../model/run.js";
import { findUnseenWin, findUrgentScene, isImportantMoment } from "../model/skipping.js";
import { states } from "../model/states.js";
import { Signal } from "./signal.js";

/** @import { SceneAnimation, Snapshot } from "../model/animation.js" */
/** @import { Round, Scene } from "../model/data.js" */
/** @import { Heartbeats } from "../model/heartbeats.js" */

/**
 * All that the views draw in one frame.
 * @typedef {object} Picture
 * @property {Scene} scene
 * @property {SceneAnimation} animation
 * @property {number} ms the position in the animation
 * @property {Snapshot} snapshot
 * @property {Heartbeats | null} heartbeats null while other messages are played
 * @property {boolean} isPresent whether a live page has played all scenes
 * @property {number} behindMs how far it is behind the cluster
 */
/** @typedef {{ after: number }} AwaitedEffect the start of the last moment before an action */

const MAX_LIVE_ROUND_MS = 10000; // this much slow motion of a round is no delay, if only rounds have followed it
const MAX_FRAME_MS = 100;

export const player = {
  /** @type {Scene | null} */
  scene: null,
  ms: 0, // the position in the animation of the scene
  clockMs: 0, // all the time that was played
  shownTime: -Infinity, // the latest time of the run that was drawn; only the viewer can go back from there
  replayUntil: -Infinity, // the scenes up to this time are played in full, because the viewer has paused or gone back
  lastUpdate: { end: 0, at: 0 }, // the end of the run, and when the page learned of it
  playing: true,
  hasContact: true, // with the cluster; without it, nothing is known of the present
  speed: 1,
  view: "ring",
  endDelayMs: 0, // an additional wait after each scene
  /** @type {Picture | null} */
  picture: null,
  isFrameRequested: false,
  lastFrameAt: 0,
  /**
   * If this is set, only the rounds that it accepts are played, and the others appear in the file at once.
   * @type {((round: Round) => boolean) | null}
   */
  roundFilter: null,
  pausesAtStages: false, // of elections
  awaitsElectionAfter: Infinity, // the viewer has asked for an election, which the end of its cause must not interrupt
  /**
   * The round of the viewer's own message, until it has been shown from its beginning.
   * @type {number | null}
   */
  wantedRound: null,
  /** @type {AwaitedEffect | null} */
  awaited: null,
  /**
   * Emitted for each frame, with null as long as there is no scene.
   * @type {Signal<Picture | null>}
   */
  drawn: new Signal(),
  /**
   * Emitted when the scene, the speed or the view was changed, or playing began or ended.
   * @type {Signal<void>}
   */
  changed: new Signal(),
  /**
   * Emitted when the viewer is taken to a scene.
   * @type {Signal<Scene>}
   */
  jumped: new Signal(),

  /** Whether scenes are left out in order to stay close to the cluster. A lesson has a `roundFilter`. */
  get keepsUp() {
    return Boolean(data.live) && this.playing && this.speed >= 1 && !this.roundFilter;
  },

  requestFrame() {
    if (this.isFrameRequested) return;
    this.isFrameRequested = true;
    requestAnimationFrame((now) => this.onFrame(now));
  },

  /**
   * @param {Scene} scene
   * @param {number} [ms]
   * @param {number} [earliest] only if the player goes on by itself
   */
  show(scene, ms = 0, earliest = -Infinity) {
    if (this.scene?.kind === "election" && this.scene.start > this.awaitsElectionAfter) this.awaitsElectionAfter = Infinity;
    this.scene = scene;
    this.ms = ms;
    this.shownTime = earliest;
    if (earliest === -Infinity) this.replayKnownScenes();
    if (scene.kind === "round" && scene.number === this.wantedRound && ms === 0) this.wantedRound = null;
    this.changed.emit();
    this.requestFrame();
  },

  replayKnownScenes() {
    this.replayUntil = run.scenes.at(-1)?.start ?? -Infinity;
  },

  /** Show the present of a live page. A recorded run begins when all nodes have started. */
  start() {
    const last = run.scenes.at(-1);
    if (!last) return;
    if (data.live) this.show(last, animationOf(last).length);
    else this.show(run.scenes.slice(0, 50).find(knowsAllNodes) ?? run.scenes[0]);
  },

  /** @param {number} now */
  onFrame(now) {
    this.isFrameRequested = false;
    const elapsed = clamp(now - this.lastFrameAt, 0, MAX_FRAME_MS);
    this.lastFrameAt = now;
    if (this.scene && this.keepsUp) this.jumpToUrgentScene(this.scene);
    if (this.scene && this.playing) {
      const stage = this.findPause(this.scene, this.ms + elapsed * this.speed);
      this.ms = stage ?? this.ms + elapsed * this.speed;
      if (stage !== undefined) this.setPlaying(false);
      this.clockMs += elapsed * this.speed;
      this.requestFrame();
      const endMs = animationOf(this.scene).length + this.endDelayMs;
      if (this.ms >= endMs && !this.advance(this.scene)) this.ms = endMs;
    }
    this.draw();
  },

  /** @param {Scene} current */
  jumpToUrgentScene(current) {
    const awaitsElection = this.awaitsElectionAfter < Infinity;
    const urgent = findUrgentScene(current, this.ms / this.speed, this.listWaitingScenes(current), awaitsElection);
    if (!urgent) return;
    const wanted = this.wantedRound && run.findRound(this.wantedRound);
    if (wanted && wanted.start < urgent.start) this.wantedRound = null; // or else the player would go back to it
    this.skipTo(urgent, current);
  },

  /**
   * Skip to a later scene. If that would hide who has won an election, show the winner, and skip in a later frame.
   * @param {Scene} target
   * @param {Scene} current
   */
  skipTo(target, current) {
    const election = this.keepsUp && findUnseenWin(target, [current, ...this.listWaitingScenes(current)], this.ms, this.speed);
    if (!election) {
      this.show(target, 0, this.shownTime);
      return;
    }
    const { decidedAt } = animationOf(election);
    if (election !== current || this.ms < decidedAt) this.show(election, decidedAt, this.shownTime);
  },

  /**
   * Return the later scenes that the viewer has not asked to see again.
   * @param {Scene} current
   */
  listWaitingScenes(current) {
    return this.listLaterScenes(current).filter(({ start }) => start > this.replayUntil);
  },

  /**
   * Return the position at which to pause on the way to `ms`, if there is one.
   * @param {Scene} scene
   * @param {number} ms
   */
  findPause(scene, ms) {
    const animation = animationOf(scene);
    if (!this.pausesAtStages || !animation.isElection) return undefined;
    return animation.stages.find((stage) => this.ms < stage && stage <= ms);
  },

  /**
   * Go to the next scene that is needed, or else to the newest one. Return false if there is no later scene.
   * @param {Scene} current
   */
  advance(current) {
    const later = this.listLaterScenes(current);
    const newest = later.at(-1);
    if (!newest) {
      if (!data.live) this.setPlaying(false);
      return false;
    }
    const needed = later.find((scene) => this.isNeeded(scene, current));
    const next = needed ?? newest;
    const ms = !needed && this.roundFilter ? animationOf(next).length : 0;
    this.show(next, ms, data.isCustom && next.kind === "round" ? next.start : this.shownTime);
    return true;
  },

  /**
   * Return whether a scene must not be skipped after the current one.
   * @param {Scene} scene
   * @param {Scene} current
   */
  isNeeded(scene, current) {
    const isCatchingUp = this.keepsUp && scene.start > this.replayUntil;
    if (scene.kind !== "round") return !isCatchingUp || isImportantMoment(scene);
    if (scene.number === this.wantedRound) return true;
    if (this.roundFilter) return this.roundFilter(scene);
    // Custom nodes show the effect of a fault only in their next exchange.
    if (data.isCustom && (!data.live || current.kind !== "round")) return true;
    // A replay goes to where the run would be by now without slow motion.
    return !isCatchingUp && scene.start >= current.start + animationOf(current).length * 1000;
  },

  /** @param {Scene} current */
  listLaterScenes(current) {
    return run.scenes.slice(run.scenes.indexOf(current) + 1).filter((scene) => this.isAhead(scene));
  },

  /**
   * Return whether a scene can be played without going back in time. One whose log was read very late cannot.
   * @param {Scene} scene
   */
  isAhead(scene) {
    if (data.isCustom && scene.kind === "round") return true; // it may lie between the steps in which a partition begins
    if (scene.kind === "round") return Math.min(scene.end, run.lastTimeOf(scene)) >= this.shownTime;
    return run.lastTimeOf(scene) >= this.shownTime;
  },

  /** Handle a change of the scenes: find the current one among them, and jump to what the viewer is waiting for. */
  refresh() {
    if (run.end > this.lastUpdate.end) this.lastUpdate = { end: run.end, at: performance.now() };
    if (!this.scene || this.scene.kind === "quiet") this.start();
    else if (!run.scenes.includes(this.scene)) this.replaceScene(this.scene, run.findScene(this.scene));
    this.jumpToEffect();
    this.jumpToWantedRound();
    this.requestFrame();
  },

  /**
   * Continue in the new version of the scene, from the time that is shown.
   * @param {Scene} old
   * @param {Scene} scene
   */
  replaceScene(old, scene) {
    const afterEnd = this.ms - animationOf(old).finishedAt;
    const hasGrown = scene.kind !== "round" && scene.end > old.end;
    if (afterEnd >= 0 && hasGrown) this.ms = animationOf(scene).positionOf(this.shownTime);
    else if (afterEnd >= 0) this.ms = animationOf(scene).finishedAt + afterEnd;
    this.scene = scene;
  },

  jumpToEffect() {
    const { awaited } = this;
    const effect = awaited && run.moments.find(({ start }) => start > awaited.after);
    if (!effect || !this.scene) return;
    this.awaited = null;
    if (effect.start > this.scene.start && this.isAhead(effect)) this.skipTo(effect, this.scene);
    this.jumped.emit(this.scene);
    this.setPlaying(true);
  },

  /** Go to the round of the viewer's own message, unless that would skip something other than rounds. */
  jumpToWantedRound() {
    const { scene } = this;
    if (!scene || !this.wantedRound || this.awaited) return;
    const round = run.findRound(this.wantedRound);
    if (!round) return;
    const isShowingMoment = scene.kind !== "round" && this.ms < animationOf(scene).length;
    const wouldSkip = run.moments.some(({ start }) => scene.start < start && start < round.start);
    if (this.playing && round.start > scene.start && (isShowingMoment || wouldSkip)) return;
    this.goTo(round);
    this.setPlaying(true);
  },

  draw() {
    this.picture = this.scene && this.takePicture(this.scene);
    this.drawn.emit(this.picture);
  },

  /**
   * @param {Scene} scene
   * @returns {Picture}
   */
  takePicture(scene) {
    const animation = animationOf(scene);
    const ms = Math.min(this.ms, animation.length);
    const isOver = ms >= animation.length;
    const later = data.live ? this.listLaterScenes(scene) : [];
    const isPresent = Boolean(data.live) && this.playing && isOver && later.length === 0;
    this.shownTime = Math.max(this.shownTime, animation.timeAt(ms), isPresent ? run.end : -Infinity);
    const snapshot = animation.snapshotAt(ms, this.shownTime);
    const isIdle = scene.kind === "round" ? isOver : snapshot.isFinished;
    const heartbeats = isIdle && (this.hasContact || later.length) ? heartbeatsAt(snapshot, this.clockMs) : null;
    const hasOnlyRounds =
      this.keepsUp && scene.start > this.replayUntil && [scene, ...later].every(({ kind }) => kind === "round");
    const firstUnshown = snapshot.isFinished ? (later[0]?.start ?? Infinity) : snapshot.t;
    const behindMs = Math.max(0, this.measureAge(firstUnshown) - (hasOnlyRounds ? Math.min(ms, MAX_LIVE_ROUND_MS) : 0));
    return { scene, animation, ms, snapshot, heartbeats, isPresent, behindMs };
  },

  /**
   * Return how many milliseconds ago a time of the run was. The end of an idle run stands still, but its age grows.
   * @param {number} t
   */
  measureAge(t) {
    return (run.end - t) / 1000 + performance.now() - this.lastUpdate.at;
  },

  /** @param {number} speed */
  setSpeed(speed) {
    this.speed = speed;
    this.changed.emit();
  },

  /** @param {string} view */
  setView(view) {
    this.view = !data.live || fillsLanes() ? view : "ring";
    this.changed.emit();
    this.requestFrame();
  },

  /** @param {boolean} playing */
  setPlaying(playing) {
    if (!this.playing) this.replayKnownScenes();
    this.playing = playing;
    this.lastFrameAt = performance.now();
    this.changed.emit();
    this.requestFrame();
  },

  togglePlaying() {
    this.setPlaying(!this.playing);
  },

  /**
   * Show a scene, and pause.
   * @param {Scene} scene
   * @param {number} [ms]
   */
  goTo(scene, ms = 0) {
    this.awaited = null;
    this.show(scene, ms);
    this.jumped.emit(scene);
    this.setPlaying(false);
  },

  goLive() {
    if (!data.live) return;
    this.start();
    this.setPlaying(true);
  },

  /** @param {number} t */
  seek(t) {
    if (run.scenes.length) this.show(run.sceneAt(t));
  },

  /**
   * Go one message forward (1) or back (-1). At the end of a scene, go to the neighboring scene.
   * @param {number} direction
   */
  step(direction) {
    if (!this.scene) return;
    this.setPlaying(false);
    const { steps } = animationOf(this.scene);
    const next = direction > 0 ? steps.find((ms) => ms > this.ms + 1) : steps.findLast((ms) => ms < this.ms - 1);
    const neighbor = run.scenes[run.scenes.indexOf(this.scene) + direction];
    if (next !== undefined) this.show(this.scene, next);
    else if (neighbor) this.show(neighbor, direction > 0 ? 0 : animationOf(neighbor).steps.at(-1));
  },

  /**
   * Go to the next (1) or the previous (-1) stage, and pause. After the last one comes the present.
   * @param {number} direction
   */
  goToStage(direction) {
    const { scene: current } = this;
    if (!current) return;
    // The end of a scene looks like its last stage, so going back begins before that.
    const position = Math.min(this.ms, direction < 0 ? (animationOf(current).stages.at(-1) ?? 0) : Infinity);
    for (let index = run.scenes.indexOf(current); index in run.scenes; index += direction) {
      const scene = run.scenes[index];
      if (scene.kind === "round" && this.roundFilter?.(scene) === false) continue;
      const stages = animationOf(scene).stages.filter((ms) => scene !== current || (ms - position) * direction > 0);
      if (!stages.length) continue;
      this.goTo(scene, stages.at(direction > 0 ? 0 : -1));
      return;
    }
    if (direction > 0) this.goLive();
  },

  nextViolation() {
    const current = this.scene?.kind === "violation" ? this.scene.start : -Infinity;
    const next = run.violations.find(({ start }) => start > current) ?? run.violations[0];
    if (next) this.goTo(next);
  },

  /** Call this before an action, to show its effect as soon as it is logged without playing what came before. */
  awaitEffect() {
    const awaited = { after: run.moments.at(-1)?.start ?? -1 };
    this.awaited = awaited;
    this.setPlaying(true);
    return awaited;
  },

  /**
   * Return whether the effect was still awaited.
   * @param {AwaitedEffect | null} awaited
   */
  stopAwaiting(awaited) {
    if (this.awaited !== awaited) return false;
    this.awaited = null;
    return true;
  },
};

/** @param {Scene} scene */
function knowsAllNodes(scene) {
  return Object.values(states.at(scene.end).nodes).every((node) => node.process !== "unknown");
}
