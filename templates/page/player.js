// The player: which scene is shown, and how far it has been played.
const MAX_BEHIND_MS = 12000; // the page counts as live while it is less than this behind the cluster
const MAX_FRAME_MS = 100;
const FOLLOWER_DELAY_MS = 800; // a guest waits this long after a scene, so that the presenter's choice of the next comes first
const QUIET_MS = 1500; // after this time without new rounds, a live page skips to the last scene

const player = {
  scene: null,
  ms: 0, // the position in the animation of the scene
  shownTime: -Infinity, // the latest time of the run that was drawn; only the viewer can go back from there
  isPresent: false, // a live page has played all scenes
  playing: true,
  speed: 1,
  view: "ring",
  snapshot: null, // what was drawn last
  drawnScene: null,
  connectionProblem: "", // between this page and the server
  problem: "", // between the server and the cluster
  noticeUntil: 0,
  isFrameRequested: false,
  lastFrameAt: 0,
  lastRound: 0, // the newest round of the run
  lastRoundAt: 0, // when it arrived
  countedScene: null, // the last round scene that the status line has counted
  previousRound: null, // the number of the round that was shown before that
  ownMessage: null, // the round and the text of the last message that this tab sent
  wantedRound: null, // its round, until that has been shown
  awaited: null, // after an action: the start of the last moment before it, to recognize its effect

  requestFrame() {
    if (this.isFrameRequested) return;
    this.isFrameRequested = true;
    requestAnimationFrame((now) => this.onFrame(now));
  },
  show(scene, ms = 0, earliest = -Infinity) {
    this.scene = scene;
    this.ms = ms;
    this.shownTime = earliest;
    if (scene?.kind === "round" && scene.number === this.wantedRound) this.wantedRound = null;
    presenter.announce();
    this.requestFrame();
  },
  // Show the present of a live page. A recorded run begins when all nodes have started.
  start() {
    const last = run.scenes.at(-1);
    const isKnown = (scene) => Object.values(states.at(scene.end).nodes).every((node) => node.process !== "unknown");
    if (!data.live) this.show(run.scenes.slice(0, 50).find(isKnown) ?? run.scenes[0]);
    else if (last) this.show(last, animationOf(last).length);
  },
  onFrame(now) {
    this.isFrameRequested = false;
    const elapsed = clamp(now - this.lastFrameAt, 0, MAX_FRAME_MS);
    this.lastFrameAt = now;
    if (!this.scene) {
      const placeholder = data.live ? "Reading the logs …" : "This run has nothing to show.";
      setText("say", this.problem || placeholder);
      return;
    }
    const animation = animationOf(this.scene);
    if (this.playing) {
      this.ms += elapsed * this.speed;
      this.requestFrame();
    }
    const delay = presenter.isFollowed && presenter.view ? FOLLOWER_DELAY_MS : 0;
    const endMs = animation.length + delay;
    lesson.onFrame(this.scene, this.ms >= animation.length);
    if (this.playing && this.ms >= endMs) {
      const hasAdvanced = this.advance(animation);
      if (!hasAdvanced) this.ms = endMs;
    }
    this.draw(now);
  },
  // Go to where the run would be by now without slow motion. Only rounds are skipped. Return false if there is no next scene.
  advance(animation) {
    const later = this.listLaterScenes();
    const target = this.scene.start + animation.length * 1000;
    const isQuiet = !data.live || this.isPresent || performance.now() - this.lastRoundAt > QUIET_MS;
    // Custom nodes show the effect of a fault only in their next exchange.
    const skipsNothing = data.isCustom && (!data.live || this.scene.kind !== "round");
    const isNeeded = (scene) =>
      skipsNothing || scene.kind !== "round" || scene.start >= target || scene.number === this.wantedRound;
    const next = later.find(isNeeded) ?? (isQuiet ? later.at(-1) : undefined);
    if (next) this.show(next, 0, data.isCustom && next.kind === "round" ? next.start : this.shownTime);
    else if (!data.live) this.setPlaying(false);
    return Boolean(next);
  },
  listLaterScenes() {
    return run.scenes.slice(run.scenes.indexOf(this.scene) + 1).filter((scene) => this.isAhead(scene));
  },
  // Return whether a scene can be played without going back in time. One whose log was read very late cannot.
  isAhead(scene) {
    if (data.isCustom && scene.kind === "round") return true; // it may lie between the steps in which a partition begins
    if (scene.kind === "round") return Math.min(scene.end, run.lastTimeOf(scene)) >= this.shownTime;
    return run.lastTimeOf(scene) >= this.shownTime;
  },
  // Handle a change of the scenes: find the current one among them, and jump to what the viewer is waiting for.
  refresh() {
    const lastRound = run.rounds.at(-1)?.number ?? 0;
    if (lastRound !== this.lastRound) {
      this.lastRound = lastRound;
      this.lastRoundAt = performance.now();
    }
    seekBar.histogram = null;
    filePanel.drawnKey = "";
    if (!this.scene) this.start();
    else if (!run.scenes.includes(this.scene)) this.replaceScene(run.findScene(this.scene));
    this.jumpToEffect();
    this.jumpToWantedRound();
    this.requestFrame();
  },
  // Continue in the new version of the scene, from the time that is shown.
  replaceScene(scene) {
    const afterEnd = this.ms - animationOf(this.scene).finishedAt;
    const hasGrown = scene.kind !== "round" && scene.end > this.scene.end;
    if (afterEnd >= 0 && hasGrown) this.ms = animationOf(scene).positionOf(this.shownTime);
    else if (afterEnd >= 0) this.ms = animationOf(scene).finishedAt + afterEnd;
    this.scene = scene;
  },
  jumpToEffect() {
    const effect = this.awaited && run.moments.find(({ start }) => start > this.awaited.after);
    if (!effect) return;
    this.awaited = null;
    if (effect.start > this.scene.start && this.isAhead(effect)) this.show(effect, 0, this.shownTime);
    if (this.view === "lanes") lanes.showScene(this.scene);
    this.setPlaying(true);
  },
  // Go to the round of the viewer's own message, unless that would skip something other than rounds.
  jumpToWantedRound() {
    if (!this.wantedRound || this.awaited) return;
    const round = run.findRound(this.wantedRound);
    if (!round) return;
    const isShowingMoment = this.scene.kind !== "round" && this.ms < animationOf(this.scene).length;
    const wouldSkip = run.moments.some(({ start }) => this.scene.start < start && start < round.start);
    if (this.playing && round.start > this.scene.start && (isShowingMoment || wouldSkip)) return;
    this.goTo(round);
    this.setPlaying(true);
  },
  draw(now) {
    const { scene } = this;
    const animation = animationOf(scene);
    const ms = Math.min(this.ms, animation.length);
    const isOver = ms >= animation.length && this.listLaterScenes().length === 0;
    const isPresent = Boolean(data.live) && this.playing && isOver;
    this.isPresent = isPresent;
    this.shownTime = Math.max(this.shownTime, animation.timeAt(ms), isPresent ? run.end : -Infinity);
    const snapshot = animation.snapshotAt(ms, this.shownTime);
    this.snapshot = snapshot;
    if (this.view === "ring") {
      ring.draw(scene, ms, snapshot, this.isLive(animation));
      if (data.isCustom) stepList.draw(scene, snapshot.started);
      else logs.draw(snapshot);
    } else {
      if (this.playing && lanes.followsPlayer && this.drawnScene !== scene) lanes.showScene(scene);
      lanes.draw(scene, snapshot.t);
    }
    seekBar.draw(snapshot.t);
    filePanel.draw(scene, animation, ms);
    if (scene !== this.drawnScene && scene.kind !== "round" && data.live) this.noticeUntil = 0;
    this.drawnScene = scene;
    if (now > this.noticeUntil) {
      const describe = isPresent ? describePresent : describeScene;
      setText("say", this.problem || describe(scene, snapshot));
    }
    this.drawPace(animation);
    setText("about", data.isCustom ? "Click one to see its content." : snapshot.summary);
    if (data.live) this.drawLiveButton(animation);
    const progress = { scene: scene.kind, round: scene.number ?? "", ms: Math.round(ms), present: isPresent };
    Object.assign(document.body.dataset, { ready: "yes", ...progress });
  },
  isLive(animation) {
    const behindMs = (run.end - this.scene.start) / 1000 - animation.length;
    return this.playing && (behindMs < MAX_BEHIND_MS || this.scene === run.scenes.at(-1));
  },
  // Show how much slower than real time the scene is, and how many rounds were skipped before it.
  drawPace(animation) {
    const { scene } = this;
    const isRound = scene.kind === "round";
    const step = isRound && this.previousRound ? scene.number - this.previousRound : 1;
    if (isRound && this.countedScene !== scene) {
      const previous = this.countedScene ?? run.rounds[indexAfter(run.rounds, scene.start) - 2];
      this.previousRound = previous?.number;
      this.countedScene = scene;
    }
    const parts = [];
    if (animation.slowdown > 1) parts.push(`${animation.slowdown.toLocaleString("en")}× slower`);
    if (this.playing && step > 1 && step < 1e6)
      parts.push(`1 ${data.isCustom ? "exchange" : "round"} in ${step.toLocaleString("en")}`);
    $("slow").textContent = parts.join(", ");
  },
  drawLiveButton(animation) {
    const show = (className, text) => {
      $("now").hidden = false;
      $("now").className = className;
      setText("now", text);
    };
    if (this.connectionProblem) show("lost", this.connectionProblem);
    else if (this.problem) show("lost", "no contact");
    else if (states.at(run.end).isDown) show("lost", "cluster down");
    else if (this.isLive(animation)) show("", "live");
    else show("behind", "go live");
  },
  // Show a text in place of the caption for a while.
  showNotice(text, duration = 4000) {
    this.noticeUntil = performance.now() + duration;
    setText("say", text);
    setTimeout(() => this.requestFrame(), duration + 100);
  },
  setSpeed(speed) {
    this.speed = speed;
    $("speed").value = speed;
    presenter.announce();
  },
  setPlaying(playing) {
    this.playing = playing;
    $("play").textContent = playing ? "❚❚" : "▶";
    if (playing) tooltip.hide();
    this.lastFrameAt = performance.now();
    presenter.announce();
    this.requestFrame();
  },
  togglePlaying() {
    this.setPlaying(!this.playing);
  },
  // Show a scene, and pause.
  goTo(scene, ms = 0) {
    this.awaited = null;
    this.show(scene, ms);
    if (this.view === "lanes") lanes.showScene(scene);
    this.setPlaying(false);
  },
  goLive() {
    if (!data.live) return;
    this.start();
    this.setPlaying(true);
  },
  seek(t) {
    if (run.scenes.length) this.show(run.sceneAt(t));
  },
  // Go one message forward (1) or back (-1). At the end of a scene, go to the neighboring scene.
  step(direction) {
    if (!this.scene) return;
    this.setPlaying(false);
    const { steps } = animationOf(this.scene);
    const next = direction > 0 ? steps.find((ms) => ms > this.ms + 1) : steps.findLast((ms) => ms < this.ms - 1);
    const neighbor = run.scenes[run.scenes.indexOf(this.scene) + direction];
    if (next !== undefined) this.show(this.scene, next);
    else if (neighbor) this.show(neighbor, direction > 0 ? 0 : animationOf(neighbor).steps.at(-1));
  },
  nextViolation() {
    const current = this.scene?.kind === "violation" ? this.scene.start : -Infinity;
    const next = run.violations.find(({ start }) => start > current) ?? run.violations[0];
    if (next) this.goTo(next);
  },
  // Call this before an action, to show its effect as soon as it is logged without playing what came before.
  awaitEffect() {
    this.awaited = { after: run.moments.at(-1)?.start ?? -1 };
    this.setPlaying(true);
    return this.awaited;
  },
  // Return whether the effect was still awaited.
  stopAwaiting(awaited) {
    if (this.awaited !== awaited) return false;
    this.awaited = null;
    return true;
  },
  // Highlight a message that this tab has sent, and play its round.
  showOwnMessage(round, text) {
    if (data.isCustom) return; // what such a node calls a round is not known to the page
    this.ownMessage = { round, text };
    const isPresenterPaused = presenter.isFollowed && presenter.view && !presenter.view.playing;
    if (isPresenterPaused) {
      this.showNotice(`The message is written, in round ${round}.`);
      return;
    }
    this.wantedRound = round;
    this.refresh();
  },
};
