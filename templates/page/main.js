// The player: which scene is shown, how far it is, and the controls.
function setText(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}
const MAX_BEHIND_MS = 12000; // behind the cluster, the page still calls itself live
const player = {
  scene: null,
  ms: 0,
  playing: true,
  speed: 1,
  look: null,
  lost: "",
  problem: "",
  noticeUntil: 0,
  view: "ring",
  isAsked: false,
  last: 0,
  ask() {
    if (!this.isAsked) {
      this.isAsked = true;
      requestAnimationFrame((now) => this.frame(now));
    }
  },
  show(scene, ms = 0) {
    Object.assign(this, { scene, ms });
    if (scene?.kind === "round" && scene.number === this.wanted) this.wanted = null;
    presenter.announce();
    this.ask();
  },
  start() {
    this.show(data.live ? run.scenes.at(-1) : run.scenes[0]);
  },
  frame(now) {
    this.isAsked = false;
    const passed = Math.max(0, Math.min(100, now - this.last));
    this.last = now;
    if (!this.scene) {
      setText("say", this.problem || (data.live ? "Reading the vote logs …" : "This run has no votes."));
      return;
    }
    const film = filmOf(this.scene);
    if (this.playing) {
      this.ms += passed * this.speed;
      this.ask();
    }
    const patience = presenter.isFollowed && presenter.view ? 800 : 0; // the presenter's choice of the next scene comes first
    lesson.watch(this.scene, this.ms >= film.length);
    if (this.playing && this.ms >= film.length + patience && !this.advance(film)) this.ms = film.length + patience;
    this.draw(now);
  },
  // Where the run would be by now had it not been slowed down. Rounds in between are left out, but nothing else.
  advance(film) {
    const place = run.scenes.indexOf(this.scene),
      target = this.scene.start + film.length * 1000;
    const isNeeded = (scene) => scene.kind !== "round" || scene.start >= target || scene.number === this.wanted;
    let next = run.scenes.findIndex((scene, i) => i > place && isNeeded(scene));
    if (next < 0 && place < run.scenes.length - 1 && (!data.live || performance.now() - this.lastRoundAt > 1500))
      next = run.scenes.length - 1;
    if (next < 0) {
      if (!data.live) this.toggle(false);
      return false;
    }
    this.show(run.scenes[next]);
    return true;
  },
  lastRound: 0,
  lastRoundAt: 0, // when it arrived
  // The scenes have changed: find the one that is shown among them.
  refresh() {
    const lastRound = run.rounds.at(-1)?.number ?? 0;
    if (lastRound !== this.lastRound) Object.assign(this, { lastRound, lastRoundAt: performance.now() });
    bar.backdrop = null;
    filePanel.was = "";
    const { scene } = this;
    if (!scene) this.start();
    else if (!run.scenes.includes(scene)) this.scene = run.findScene(scene);
    const effect =
      this.before &&
      run.moments.find((moment) => moment.start >= this.before.end - 1e6 && !this.before.starts.has(moment.start));
    if (effect) {
      this.noticeUntil = 0;
      this.goTo(effect);
      this.toggle(true);
    }
    this.jumpToWanted();
    this.ask();
  },
  // Go to the round of the viewer's own message, unless that would skip something other than rounds.
  jumpToWanted() {
    const round = this.wanted && run.rounds.find(({ number }) => number === this.wanted);
    if (!round || this.before) return;
    const isShowingMoment = this.scene.kind !== "round" && this.ms < filmOf(this.scene).length;
    const wouldSkip = run.moments.some(({ start }) => this.scene.start < start && start < round.start);
    if (this.playing && round.start > this.scene.start && (isShowingMoment || wouldSkip)) return;
    this.goTo(round);
    this.toggle(true);
  },
  draw(now) {
    const { scene } = this;
    const film = filmOf(scene);
    const ms = Math.min(this.ms, film.length);
    const isLast = scene === run.scenes.at(-1);
    const isPresent = Boolean(data.live) && this.playing && isLast && ms >= film.length;
    const look = isPresent ? film.look(ms, run.end) : film.look(ms);
    this.look = look;
    if (this.view === "ring") {
      ring.draw(scene, ms, look, this.isLive(film));
      logs.draw(look);
    } else {
      if (this.playing && lanes.follows && this.shownScene !== scene) lanes.around(scene);
      lanes.draw(scene, look.t);
    }
    this.shownScene = scene;
    bar.draw(look.t);
    filePanel.draw(scene, film, ms);
    if (now > this.noticeUntil) setText("say", this.problem || (isPresent ? describePresent : describeScene)(scene, look));
    this.status(film);
    const progress = { scene: scene.kind, round: scene.number ?? "", ms: Math.round(ms), present: isPresent };
    Object.assign(document.body.dataset, { ready: "yes", ...progress });
  },
  isLive(film) {
    const behind = (run.end - this.scene.start) / 1000 - film.length;
    return this.playing && (behind < MAX_BEHIND_MS || this.scene === run.scenes.at(-1));
  },
  status(film) {
    const place = this.scene.kind === "round" ? after(run.rounds, this.scene.start) - 1 : -1,
      before = run.rounds[place - 1],
      every = this.shownBefore && this.scene.kind === "round" ? this.scene.number - this.shownBefore : 1;
    if (this.scene.kind === "round" && this.countedScene !== this.scene) {
      this.shownBefore = this.countedScene?.kind === "round" ? this.countedScene.number : before?.number;
      this.countedScene = this.scene;
    }
    $("slow").textContent = [
      film.slower > 1 ? `${film.slower.toLocaleString("en")}× slower` : "",
      this.playing && every > 1 && every < 1e6 ? `1 round in ${every.toLocaleString("en")}` : "",
    ]
      .filter(Boolean)
      .join(", ");
    setText("about", this.look.summary);
    if (!data.live) return;
    const trouble = this.lost || (this.problem && "no contact") || (states.at(run.end).isDown && "cluster down");
    const position = this.isLive(film) ? "" : "behind";
    $("now").hidden = false;
    $("now").className = trouble ? "lost" : position;
    setText("now", trouble || (position ? "go live" : "live"));
  },
  notice(text, duration = 4000) {
    this.noticeUntil = performance.now() + duration;
    setText("say", text);
    setTimeout(() => this.ask(), duration + 100);
  },
  setSpeed(speed) {
    this.speed = speed;
    $("speed").value = speed;
    presenter.announce();
  },
  toggle(playing = !this.playing) {
    this.playing = playing;
    $("play").textContent = playing ? "❚❚" : "▶";
    if (playing) tip.hide();
    this.last = performance.now();
    presenter.announce();
    this.ask();
  },
  goTo(scene, ms = 0) {
    this.before = null;
    this.show(scene, ms);
    if (this.view === "lanes") lanes.around(scene);
    this.toggle(false);
  },
  goLive() {
    if (!data.live) return;
    this.start();
    this.toggle(true);
  },
  seek(t) {
    if (run.scenes.length) this.show(run.sceneAt(t));
  },
  step(by) {
    // one message, into the scene before or after where there is none
    if (!this.scene) return;
    this.toggle(false);
    const film = filmOf(this.scene),
      neighbour = run.scenes[run.scenes.indexOf(this.scene) + by];
    const next = by > 0 ? film.steps.find((ms) => ms > this.ms + 1) : film.steps.findLast((ms) => ms < this.ms - 1);
    if (next !== undefined) this.show(this.scene, next);
    else if (neighbour) this.show(neighbour, by > 0 ? 0 : filmOf(neighbour).steps.at(-1));
  },
  nextViolation() {
    const next =
      run.violations.find((one) => one.start > (this.scene?.kind === "violation" ? this.scene.start : -Infinity)) ??
      run.violations[0];
    if (next) this.goTo(next);
  },
  // Somebody acts: show the effect as soon as it is logged, without playing out what came before.
  awaitEffect() {
    this.before = { end: run.end, starts: new Set(run.moments.map((moment) => moment.start)) };
    this.toggle(true);
    return this.before;
  },
  // Returns whether the effect was still awaited.
  stopAwaiting(awaited) {
    if (this.before !== awaited) return false;
    this.before = null;
    return true;
  },
  follow(round, text) {
    acts.followed = { round, text };
    if (presenter.isFollowed && presenter.view && !presenter.view.playing) return this.notice(`Written, in round ${round}.`);
    this.wanted = round;
    this.refresh();
  },
};

// --- the controls ---
const byViewer = (act) => () => {
  presenter.stopFollowing();
  act();
};
$("play").onclick = byViewer(() => player.toggle());
$("back").onclick = byViewer(() => player.step(-1));
$("next").onclick = byViewer(() => player.step(1));
$("now").onclick = byViewer(() => player.goLive());
$("speed").onchange = byViewer(() => player.setSpeed(Number($("speed").value)));
$("help").onclick = () => $("guide").showModal();
function showView(name) {
  player.view = name;
  document.body.dataset.view = name;
  presenter.announce();
  $("ring").style.display = name === "ring" ? "" : "none";
  $("lanes").hidden = name !== "lanes";
  $("as-ring").setAttribute("aria-pressed", String(name === "ring"));
  $("as-lanes").setAttribute("aria-pressed", String(name === "lanes"));
  resized();
  if (name === "lanes" && player.scene) lanes.around(player.scene);
}
$("as-ring").onclick = byViewer(() => showView("ring"));
$("as-lanes").onclick = byViewer(() => showView("lanes"));
const prefers = matchMedia("(prefers-color-scheme: dark)");
function theme(name) {
  document.documentElement.dataset.theme = name;
  lanes.readInk();
  player.ask();
}
$("theme").onclick = () => theme(document.documentElement.dataset.theme === "dark" ? "light" : "dark");
prefers.addEventListener("change", () => theme(prefers.matches ? "dark" : "light"));
function resized() {
  if (player.view === "ring") ring.measure();
  else lanes.size();
  bar.size();
  filePanel.redraw();
}
new ResizeObserver(resized).observe($("stage"));
document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.closest("dialog")) return;
  if (event.target.closest("input, select, #menu") && event.key !== "Escape") return;
  const isOnLanes = event.target === lanes.canvas;
  const act = {
    " ": () => player.toggle(),
    ArrowLeft: () => (isOnLanes ? lanes.move(-0.15) : player.step(-1)),
    ArrowRight: () => (isOnLanes ? lanes.move(0.15) : player.step(1)),
    "+": () => lanes.zoom(0.5),
    "-": () => lanes.zoom(2),
    r: () => showView("ring"),
    l: () => showView("lanes"),
    v: () => player.nextViolation(),
    End: () => player.goLive(),
    Home: () => player.seek(0),
    Escape: () => {
      menu.close();
      tip.hide();
    },
  }[event.key];
  if (!act) return;
  event.preventDefault();
  if (event.key !== "Escape") presenter.stopFollowing();
  act();
});
// Space always pauses. It must not also press the button that was clicked last, which Firefox does when the key comes up.
document.addEventListener("keyup", (event) => {
  if (event.key === " " && !event.target.closest("input, select, dialog, #menu")) event.preventDefault();
});

$("title").textContent = document.title = data.title;
theme(prefers.matches ? "dark" : "light");
lanes.size();
bar.size();
if (data.path) $("path").textContent = data.path;
if (!run.rounds.some((round) => round.lines.length) && !data.live) $("path").textContent = "The file is not in this page";
if (data.notes.length) player.notice(data.notes.join(" "));
const wanted = /^#round=(\d+)$/.exec(location.hash);
player.start();
showProof(data.proof);
if (wanted) {
  const round = run.rounds.find((one) => one.number === Number(wanted[1]));
  if (round) player.goTo(round);
}
if (data.live) connect(data.live);
window.votesync = { run, states, player, lanes, ring, filmOf }; // for scripts, and for tests
