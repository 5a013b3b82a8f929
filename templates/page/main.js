// The player: which scene is shown, how far it is, and the controls.
function setText(id, text) {
  if ($(id).textContent !== text) $(id).textContent = text;
}
const player = {
  scene: null,
  ms: 0,
  playing: true,
  speed: 1,
  look: null,
  lost: "",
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
    this.ask();
  },
  start() {
    this.show(data.live ? run.scenes.at(-1) : run.scenes[0]);
  },
  frame(now) {
    this.isAsked = false;
    const passed = Math.min(100, now - this.last);
    this.last = now;
    if (!this.scene) {
      setText("say", run.nodes ? "Nothing has happened yet." : "This run has no votes.");
      return;
    }
    const film = filmOf(this.scene);
    if (this.playing) {
      this.ms += passed * this.speed;
      if (this.ms >= film.length && !this.advance(film)) this.ms = film.length;
      this.ask();
    }
    this.draw(now);
  },
  // Where the run would be by now had it not been slowed down. Rounds in between are left out, but nothing else.
  advance(film) {
    const place = run.scenes.indexOf(this.scene),
      target = this.scene.start + film.length * 1000;
    let next = run.scenes.findIndex((scene, i) => i > place && (scene.kind !== "round" || scene.start >= target));
    if (next < 0 && place < run.scenes.length - 1 && (!data.live || performance.now() - this.heard > 1500))
      next = run.scenes.length - 1;
    if (next < 0) {
      if (!data.live) this.toggle(false);
      return false;
    }
    this.show(run.scenes[next]);
    return true;
  },
  heard: 0,
  refresh() {
    // the scenes were arranged anew: find the one that is shown among them
    this.heard = performance.now();
    bar.backdrop = null;
    filePanel.was = "";
    const { scene } = this;
    if (!scene) this.start();
    else if (!run.scenes.includes(scene)) {
      this.scene =
        run.scenes.find((one) => one.kind === scene.kind && one.start === scene.start && one.term === scene.term) ??
        run.sceneAt(scene.start);
    }
    const effect =
      this.before &&
      run.moments.find(
        (moment) => moment.start >= this.before.end - 1e6 && !this.before.moments.has(moment.kind + moment.start),
      );
    if (effect) {
      this.noticeUntil = 0;
      this.goTo(effect);
      this.toggle(true);
    }
    const followed = this.wanted && run.rounds.find((round) => round.number >= this.wanted);
    if (followed) {
      this.wanted = null;
      this.goTo(followed);
      this.toggle(true);
    }
    this.ask();
  },
  draw(now) {
    const { scene } = this,
      film = filmOf(scene),
      ms = Math.min(this.ms, film.length),
      look = (this.look = film.look(ms)),
      t = scene.start + this.timeAt(film, ms);
    if (this.view === "ring") ring.draw(scene, film, ms, look);
    else {
      if (this.playing && lanes.follows && this.shownScene !== scene) lanes.around(scene);
      lanes.draw(scene, t);
    }
    this.shownScene = scene;
    bar.draw(t);
    filePanel.draw(scene, film, ms);
    const isIdle = data.live && this.playing && ms >= film.length && scene === run.scenes.at(-1);
    const canVote = run.nodes - look.off.size > run.nodes >> 1 && (look.leader !== null || data.live?.isForeign),
      idle = `Nothing to vote on. ${acts.can ? "Write a message, or break something." : "Waiting for the next message."}`;
    if (now > this.noticeUntil) setText("say", isIdle && canVote ? idle : sentence(scene, look));
    this.status(film);
    Object.assign(document.body.dataset, { ready: "yes", scene: scene.kind, round: scene.number ?? "", ms: Math.round(ms) });
  },
  timeAt(film, ms) {
    const share = film.finish > film.from ? Math.max(0, Math.min(1, (ms - film.from) / (film.finish - film.from))) : 0;
    return share * (film.scene.end - film.scene.start);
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
    const about = `${run.nodes} node${run.nodes === 1 ? "" : "s"}${data.live?.isForeign && this.look.leader === null ? " of your own" : this.look.leader === null ? ", no leader" : `, node ${this.look.leader} leads term ${this.look.term}`}`;
    setText("about", about);
    if (!data.live) return;
    const behind = Math.max(0, run.end - this.scene.start - film.length * 1000) / 1e6,
      button = $("now"),
      isLive = behind < 12 && this.playing;
    button.hidden = false;
    button.className = this.lost ? "lost" : isLive ? "" : "behind";
    setText("now", this.lost || (isLive ? "live" : "go live"));
  },
  notice(text) {
    this.noticeUntil = performance.now() + 3500;
    setText("say", text);
    setTimeout(() => this.ask(), 3600);
  },
  toggle(playing = !this.playing) {
    this.playing = playing;
    $("play").textContent = playing ? "❚❚" : "▶";
    this.last = performance.now();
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
    this.before = { end: run.end, moments: new Set(run.moments.map((moment) => moment.kind + moment.start)) };
    this.toggle(true);
  },
  follow(round, text) {
    acts.followed = { round, text };
    this.wanted = round;
    this.refresh();
  },
};

// --- the controls ---
$("play").onclick = () => player.toggle();
$("back").onclick = () => player.step(-1);
$("next").onclick = () => player.step(1);
$("now").onclick = () => player.goLive();
$("speed").onchange = () => {
  player.speed = Number($("speed").value);
};
function showView(name) {
  player.view = name;
  $("ring").style.display = name === "ring" ? "" : "none";
  $("lanes").hidden = name !== "lanes";
  $("as-ring").setAttribute("aria-pressed", String(name === "ring"));
  $("as-lanes").setAttribute("aria-pressed", String(name === "lanes"));
  resized();
  if (name === "lanes" && player.scene) lanes.around(player.scene);
}
$("as-ring").onclick = () => showView("ring");
$("as-lanes").onclick = () => showView("lanes");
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
  if (event.target.closest("input, select, dialog, #menu") && event.key !== "Escape") return;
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
  if (act && !(event.key === " " && event.target.closest("button"))) {
    event.preventDefault();
    act();
  }
});

$("title").textContent = document.title = data.title;
theme(prefers.matches ? "dark" : "light");
ring.build();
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
window.votesync = { run, player, lanes, ring, filmOf }; // for scripts, and for tests
