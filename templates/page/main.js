// Connects the buttons and the keys to the player, and starts the page.

// Return a click handler that first stops following the presenter.
const asViewerAction = (action) => () => {
  presenter.stopFollowing();
  action();
};
$("play").onclick = asViewerAction(() => player.togglePlaying());
$("back").onclick = asViewerAction(() => player.step(-1));
$("next").onclick = asViewerAction(() => player.step(1));
$("now").onclick = asViewerAction(() => player.goLive());
$("speed").onchange = asViewerAction(() => player.setSpeed(Number($("speed").value)));
$("help").onclick = () => $("guide").showModal();

function showView(name) {
  player.view = name;
  document.body.dataset.view = name;
  presenter.announce();
  $("ring").style.display = name === "ring" ? "" : "none";
  $("lanes").hidden = name !== "lanes";
  $("as-ring").setAttribute("aria-pressed", String(name === "ring"));
  $("as-lanes").setAttribute("aria-pressed", String(name === "lanes"));
  onResize();
  if (name === "lanes" && player.scene) lanes.showScene(player.scene);
}
$("as-ring").onclick = asViewerAction(() => showView("ring"));
$("as-lanes").onclick = asViewerAction(() => showView("lanes"));

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
function setTheme(isDark) {
  document.documentElement.dataset.theme = isDark ? "dark" : "light";
  readColors();
  player.requestFrame();
}
$("theme").onclick = () => setTheme(document.documentElement.dataset.theme !== "dark");
prefersDark.addEventListener("change", () => setTheme(prefersDark.matches));

function onResize() {
  if (player.view === "ring") ring.resize();
  else lanes.resize();
  seekBar.resize();
  filePanel.redraw();
}
new ResizeObserver(onResize).observe($("stage"));

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.closest("dialog")) return;
  if (event.target.closest("input, select, #menu") && event.key !== "Escape") return;
  const isOnLanes = event.target === lanes.canvas;
  const actions = {
    " ": () => player.togglePlaying(),
    ArrowLeft: () => (isOnLanes ? lanes.pan(-0.15) : player.step(-1)),
    ArrowRight: () => (isOnLanes ? lanes.pan(0.15) : player.step(1)),
    "+": () => lanes.zoom(0.5),
    "-": () => lanes.zoom(2),
    r: () => showView("ring"),
    l: () => showView("lanes"),
    v: () => player.nextViolation(),
    End: () => player.goLive(),
    Home: () => player.seek(0),
    Escape: () => {
      menu.close();
      tooltip.hide();
    },
  };
  const action = actions[event.key];
  if (!action) return;
  event.preventDefault();
  if (event.key !== "Escape") presenter.stopFollowing();
  action();
});
// Space always pauses. It must not also press the button that was clicked last, which Firefox does when the key comes up.
document.addEventListener("keyup", (event) => {
  if (event.key === " " && !event.target.closest("input, select, dialog, #menu")) event.preventDefault();
});

// --- start ---
document.title = data.title;
$("title").textContent = data.title;
setTheme(prefersDark.matches);
lanes.resize();
seekBar.resize();
if (data.path) $("path").textContent = data.path;
if (!data.live && !run.rounds.some((round) => round.lines.length)) {
  $("path").textContent = data.isCustom ? "No entry is in the file" : "The file is not in this page";
}
if (data.notes.length) player.showNotice(data.notes.join(" "));
if (data.isCustom) {
  document.body.classList.add("custom");
  $("raft").setAttribute("aria-label", "The messages between the nodes");
  $("raft").querySelector("h2").firstChild.textContent = "Messages ";
  $("guide").querySelector("h2").textContent = "Your nodes, in slow motion";
}
player.start();
showVerdict(data.proof);
if (data.isCustom && run.violations.length) {
  player.goTo(run.violations[0]);
  showView("lanes"); // they show what led to it
}
const roundInUrl = /^#round=(\d+)$/.exec(location.hash);
if (roundInUrl) {
  const round = run.findFileRound(Number(roundInUrl[1]));
  if (round) player.goTo(round);
}
if (data.live) connect(data.live);
window.votesync = { run, states, player, lanes, ring, animationOf, showVerdict }; // for scripts, and for tests
