// Starts the page, and passes each picture of the player to the views.
//
// Imports run one way: views/ (the DOM) may use control/ (the player and the server), and both may use model/ (the run).

import { lesson } from "./control/lesson.js";
import { messages } from "./control/messages.js";
import { notice } from "./control/notice.js";
import { player } from "./control/player.js";
import { presenter } from "./control/presenter.js";
import { server } from "./control/server.js";
import { lastLinesReceived, listenToServer, ownLinesReceived, verdictReceived } from "./control/stream.js";
import { welcome } from "./control/welcome.js";
import { animationOf } from "./model/animation.js";
import { data, decodeEmbeddedRun, decodeInvitation } from "./model/data.js";
import { fillsLanes, seesPeerMessages } from "./model/exchanges.js";
import { run } from "./model/run.js";
import { states } from "./model/states.js";
import { caption } from "./views/caption.js";
import { closeDetail } from "./views/detail.js";
import { $, setAttributes, setText } from "./views/dom.js";
import { faultList } from "./views/fault-list.js";
import { filePanel } from "./views/file-panel.js";
import { footer } from "./views/footer.js";
import { header, showActions, showShareButton } from "./views/header.js";
import { setUpKeyboard } from "./views/keyboard.js";
import { lanes } from "./views/lanes.js";
import { setUpLanesInput } from "./views/lanes-input.js";
import { showLastLines } from "./views/last-lines.js";
import { legend } from "./views/legend.js";
import { logs } from "./views/logs.js";
import { messageForm } from "./views/message-form.js";
import { setUpPopups } from "./views/popups.js";
import { ring } from "./views/ring.js";
import { setUpRingInput } from "./views/ring-input.js";
import { seekBar } from "./views/seekbar.js";
import { stepList } from "./views/step-list.js";
import { drawRepairs, showVerdict } from "./views/verdict.js";

/** @import { Picture } from "./control/player.js" */
/** @import { Live } from "./model/data.js" */

/** Set the attributes by which the style sheet chooses the layout. */
function chooseLayout() {
  const focus = lesson.step?.focus;
  let mode = welcome.isShown ? "welcome" : "free";
  let subject = "ring";
  if (focus) mode = "lesson";
  if (focus?.text) subject = "file";
  if (focus?.cells.length) subject = "logs";
  setAttributes(document.body, { "data-mode": mode, "data-subject": subject });
  if (document.body.dataset.view === player.view) return;
  document.body.dataset.view = player.view;
  resizeStage();
  if (player.view === "lanes" && player.scene) lanes.showScene(player.scene);
}

function resizeStage() {
  if (player.view === "ring") ring.resize();
  else lanes.resize();
  player.requestFrame();
}

/** @param {Picture} picture */
function drawPicture(picture) {
  const { scene, snapshot } = picture;
  const marks = lesson.findMarks(snapshot);
  if (player.view === "ring") {
    ring.draw(picture, marks);
    if (data.isCustom) stepList.draw(scene, snapshot.started);
    else logs.draw(picture, marks);
    legend.draw(picture);
  } else {
    lanes.draw(scene, snapshot.t);
  }
  setText($("about"), data.isCustom ? "Click one to see its content." : snapshot.summary);
  $("about").classList.toggle("lost", !data.isCustom && snapshot.hasMajority === false);
  faultList.draw(picture);
  filePanel.draw(picture, marks);
  seekBar.draw(snapshot.t);
  footer.draw(picture);
  setAttributes(document.body, {
    "data-ready": "yes",
    "data-scene": scene.kind,
    "data-round": scene.kind === "round" ? scene.number : "",
    "data-ms": Math.round(picture.ms),
    "data-present": String(picture.isPresent),
  });
}

/** @param {Picture | null} picture */
function drawPage(picture) {
  chooseLayout();
  if (picture) {
    notice.expire(picture);
    lesson.checkProgress(picture);
    messages.checkProgress(picture);
    drawPicture(picture);
  }
  header.draw(picture);
  caption.draw(picture);
  drawRepairs();
  if (data.live) messageForm.draw();
}

function setUpViews() {
  for (const view of [header, footer, caption, legend, filePanel, messageForm, stepList, seekBar]) view.setUp();
  setUpPopups();
  setUpRingInput();
  setUpLanesInput();
  setUpKeyboard();
  $("close-detail").onclick = closeDetail;
  new ResizeObserver(resizeStage).observe($("stage"));
  if (data.isCustom) {
    document.body.classList.add("custom");
    $("raft").setAttribute("aria-label", "What the nodes do");
    $("raft-title").textContent = seesPeerMessages() ? "Messages" : "What the nodes print";
    document.body.classList.toggle("no-links", !seesPeerMessages());
    $("guide-title").textContent = "Your nodes, in slow motion";
    showLastLines(data.lastLines);
  }
}

/** Choose what the page shows first. */
function showFirstScene() {
  welcome.begin();
  player.start();
  if (data.notes.length) notice.show(data.notes.join(" "));
  if (data.verdict) showVerdict(data.verdict);
  if (data.isCustom && run.violations.length) {
    player.goTo(run.violations[0]);
    if (fillsLanes()) player.setView("lanes"); // they show what led to it
  }
  const roundInUrl = /^#round=(\d+)$/.exec(location.hash);
  const round = roundInUrl && run.findFileRound(Number(roundInUrl[1]));
  if (round) {
    welcome.end();
    player.goTo(round);
  }
  player.requestFrame();
}

/** @param {Live} live */
async function connect(live) {
  // A new server has a new key, and a browser loads nothing for an address that differs only in that.
  addEventListener("hashchange", () => location.hash.startsWith("#key=") && location.reload());
  const reply = await server.greet();
  if (server.isPresenter) showActions(live);
  if (reply?.guests) {
    showShareButton(decodeInvitation(reply));
    presenter.isSharing = true;
  }
  presenter.follow(!server.isPresenter);
  player.changed.listen(() => presenter.announce());
  verdictReceived.listen(showVerdict);
  ownLinesReceived.listen((lines) => filePanel.showOwnLines(lines));
  lastLinesReceived.listen(showLastLines);
  listenToServer(live.cursor);
  setInterval(() => player.requestFrame(), 1000); // a paused page falls further behind, and says so
}

run.update(decodeEmbeddedRun());
setUpViews();
player.changed.listen(chooseLayout);
player.drawn.listen(drawPage);
showFirstScene();
if (data.live) connect(data.live);
Object.assign(window, { votesync: { run, states, player, lanes, ring, notice, messages, animationOf, showVerdict } }); // for tests
